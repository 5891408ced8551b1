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

// files holds the hooks, which are shell scripts, and a Jupyter kernelspec. Install copies them into the container.
//
//go:embed files
var files embed.FS

const (
	variablesFile = process.ActivateDir + "/variables.json"
	profileLink   = "/etc/profile.d/zz-berth.sh"
	systemBashrc  = "/etc/bash.bashrc"
	bashrcHook    = "\ncase $- in *i*) [ ! -r " + process.ActivateDir + "/interactive.sh ] || . " + process.ActivateDir + "/interactive.sh ;; esac\n"
)

// Install records the variables that select this process's Python environment, and installs the shell hooks that
// restore them after startup files such as .bashrc. The container's PID 1 calls it, because it needs capabilities.
//
// It only returns an error if the container has a custom Python. Otherwise, shells find the right Python even without
// the hooks.
func Install() error {
	if os.Args[0] != process.HelperPath { // not in a container
		return nil
	}

	KeepDefaultsUnderSudo()

	if current().needsKernel() {
		jupyterPath := process.ActivateDir + "/jupyter:" + os.Getenv("JUPYTER_PATH")
		_ = os.Setenv("JUPYTER_PATH", strings.TrimSuffix(jupyterPath, ":")) // only fails for invalid input
	}

	container := current() // read the variables again, because JUPYTER_PATH may have changed
	err := writeFiles(container)
	if err != nil && container.customPython() != "" {
		return err
	}
	return nil
}

// needsKernel reports whether Jupyter needs berth's kernelspec, which uses the Python in PATH. Jupyter's default kernel
// uses Jupyter's own Python, which may be a different one.
func (v variables) needsKernel() bool {
	pythonDir := v.dirOf("python3")
	if pythonDir == "" {
		return false
	}
	isSystemPython := pythonDir == "/usr/bin"

	programs := []string{"jupyter-lab", "jupyter-notebook", "jupyter-nbconvert", "jupyter-execute", "papermill"}
	return slices.ContainsFunc(programs, func(program string) bool {
		programDir := v.dirOf(program)
		if programDir == "" {
			return false
		}
		if programDir != pythonDir && !isSystemPython {
			return true // PATH selects a Python environment, and Jupyter is installed outside of it
		}
		// An environment that's created later will bring another Python.
		return v.expectsEnvironment()
	})
}

// expectsEnvironment reports whether PATH includes an environment that doesn't exist yet. It guesses from the name:
// any missing directory with "env" in its path counts.
func (v variables) expectsEnvironment() bool {
	return slices.ContainsFunc(v.path(), func(dir string) bool {
		return strings.Contains(dir, "env") && !exists(dir, ".")
	})
}

// writeFiles installs the hooks and records the container's variables. The files are owned by root, because root's
// login shells run them too.
func writeFiles(container variables) error {
	err := fs.WalkDir(files, "files", func(name string, entry fs.DirEntry, _ error) error {
		target := process.ActivateDir + strings.TrimPrefix(name, "files")
		if entry.Name() == "jupyter" && !container.needsKernel() {
			// Commands started with exec always have this directory in JUPYTER_PATH, so try to remove a kernelspec
			// that an earlier run left there.
			_ = os.RemoveAll(target)
			return fs.SkipDir
		}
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
	if container.customPython() != "" || container.expectsEnvironment() {
		hookSystemBashrc()
	}

	encoded, err := json.Marshal(container)
	if err != nil {
		return err
	}
	return update(variablesFile, encoded)
}

// hookSystemBashrc appends a hook to the system's bashrc, to cover non-login shells that berth doesn't start. It's best
// effort, and does nothing if the image has no such file.
func hookSystemBashrc() {
	content := readSmallFile(systemBashrc)
	if content == nil || bytes.Contains(content, []byte(bashrcHook)) {
		return
	}

	file, err := os.OpenFile(systemBashrc, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return
	}
	_, _ = file.WriteString(bashrcHook)
	_ = file.Close()
}

// update replaces a file with one owned by root. It leaves an unchanged file alone, so a restart works on a full disk.
func update(name string, content []byte) error {
	if bytes.Equal(readSmallFile(name), content) {
		return nil
	}
	_ = os.Remove(name)                                                           // it may not exist
	return errors.Join(os.WriteFile(name, content, 0o644), os.Lchown(name, 0, 0)) // #nosec G306 -- for all users
}

// readSmallFile returns a file's content, or nil unless it's a readable regular file of up to 1 MiB.
func readSmallFile(name string) []byte {
	info, err := os.Stat(name)
	if err != nil || !info.Mode().IsRegular() || info.Size() > 1<<20 {
		return nil
	}

	content, _ := os.ReadFile(name) // #nosec G304 -- in the user's container
	return content
}

// load returns the variables that Install recorded, or nil if they can't be read.
func load() (container variables) {
	_ = json.Unmarshal(readSmallFile(variablesFile), &container)
	return container
}

// HookShell changes the command for a non-login shell, so that the shell activates the container's environment after
// running .bashrc. Interactive shells started from that shell, such as an editor's terminals, do the same.
func HookShell(shell *exec.Cmd) {
	if load() == nil {
		return // Install hasn't recorded an environment
	}
	shell.Env = append([]string{process.ActivateAtPrompt}, shell.Env...)
	if len(shell.Args) == 1 && filepath.Base(shell.Path) == "bash" {
		shell.Args = append(shell.Args, "--rcfile", process.ActivateDir+"/bashrc.sh")
	}
}
