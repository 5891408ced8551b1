package activate

import (
	"bytes"
	"embed"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"berth/model/process"
)

//go:embed files
var files embed.FS

const (
	variablesFile = process.ActivateDir + "/variables.json"
	profileLink   = "/etc/profile.d/zz-berth.sh"
)

// Install records this process's environment as the container's, and installs the hooks that restore it. It needs
// PID 1's capabilities. It only reports failures if they could select the wrong Python.
func Install() error {
	if os.Args[0] != process.HelperPath { // not in a container
		return nil
	}
	if current().needsKernel() {
		_ = os.Setenv("JUPYTER_PATH", strings.TrimSuffix(process.ActivateDir+"/jupyter:"+os.Getenv("JUPYTER_PATH"), ":"))
	}
	container := current()
	if err := writeFiles(container); err != nil && container.customPython() != "" {
		return err
	}
	return nil
}

// needsKernel reports whether Jupyter may be running on a different Python than the active one.
func (v variables) needsKernel() bool {
	server, python := v.dirOf("jupyter-lab", "jupyter-notebook", "jupyter-nbconvert"), v.dirOf("python3")
	isCreatedLater := func(dir string) bool { return strings.Contains(dir, "env") && !exists(dir, ".") }
	return server != "" && python != "" && (python != server && python != "/usr/bin" || slices.ContainsFunc(v.path(), isCreatedLater))
}

// writeFiles gives the files to root, because root's login shells run them too.
func writeFiles(container variables) error {
	err := fs.WalkDir(files, "files", func(name string, entry fs.DirEntry, _ error) error {
		target := process.ActivateDir + strings.TrimPrefix(name, "files")
		if entry.IsDir() {
			return errors.Join(os.MkdirAll(target, 0o755), os.Lchown(target, 0, 0)) // #nosec G301 -- for all users
		}
		content, _ := files.ReadFile(name) // embedded files are always readable
		return update(target, content)
	})
	if err != nil {
		return err
	}
	_ = os.Symlink(process.ActivateDir+"/profile.sh", profileLink) // it may exist, or the image may have no profile.d
	encoded, err := json.Marshal(container)
	if err != nil {
		return err
	}
	return update(variablesFile, encoded)
}

// update leaves an unchanged file alone, so a restart works on a full disk.
func update(name string, content []byte) error {
	if bytes.Equal(readSmallFile(name), content) {
		return nil
	}
	_ = os.Remove(name)
	return errors.Join(os.WriteFile(name, content, 0o644), os.Lchown(name, 0, 0)) // #nosec G306 -- for all users
}

// readSmallFile returns nil for anything but a readable regular file of up to 1 MiB.
func readSmallFile(name string) (content []byte) {
	if info, err := os.Stat(name); err == nil && info.Mode().IsRegular() && info.Size() <= 1<<20 {
		content, _ = os.ReadFile(name) // #nosec G304 -- in the user's container
	}
	return content
}

// load returns what Install recorded, or nil.
func load() (container variables) {
	_ = json.Unmarshal(readSmallFile(variablesFile), &container)
	return container
}

// HookShell makes a non-login shell activate the container's environment after .bashrc. The interactive shells that it
// starts, such as an editor's terminals, do the same.
func HookShell(shell *exec.Cmd) {
	if load() == nil {
		return
	}
	shell.Env = append([]string{process.ActivateAtPrompt}, shell.Env...)
	if len(shell.Args) == 1 && filepath.Base(shell.Path) == "bash" {
		shell.Args = append(shell.Args, "--rcfile", process.ActivateDir+"/bashrc.sh")
	}
}
