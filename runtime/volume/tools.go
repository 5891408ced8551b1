package volume

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// toolDirs are searched after the directories in PATH, because PATH often lacks the sbin
// directories.
var toolDirs = []string{"/usr/sbin", "/sbin"}

var errNoTool = errors.New("isn't on this node: install the package e2fsprogs")

// findTool returns the path of a program of e2fsprogs.
func findTool(name string) (string, error) {
	for _, dir := range append([]string{""}, toolDirs...) { // without a directory, LookPath searches PATH
		if path, err := exec.LookPath(filepath.Join(dir, name)); err == nil {
			return path, nil
		}
	}
	return "", fmt.Errorf("%s %w", name, errNoTool)
}

// runTool runs a program of e2fsprogs. If the exit code is larger than maxSuccessCode, the error
// has the output of the program.
func runTool(ctx context.Context, maxSuccessCode int, name string, args ...string) error {
	return runToolWith(ctx, (*exec.Cmd).Run, maxSuccessCode, name, args...)
}

func runToolWith(ctx context.Context, run func(*exec.Cmd) error, maxSuccessCode int, name string, args ...string) error {
	path, err := findTool(name)
	if err != nil {
		return err
	}
	command := exec.CommandContext(ctx, path, args...)
	command.Env = append(os.Environ(), "LC_ALL=C") // toolFailedWith needs English messages
	var output toolOutput
	command.Stdout, command.Stderr = &output, &output
	err = run(command)
	if code := command.ProcessState.ExitCode(); err == nil || code > 0 && code <= maxSuccessCode {
		return nil
	}
	if words := strings.Fields(string(output)); len(words) > 0 {
		return fmt.Errorf("%s: %w: %s", name, err, strings.Join(words, " "))
	}
	return fmt.Errorf("%s: %w", name, err)
}

// toolOutput keeps the beginning of an output, because e2fsck may print gigabytes about a hostile image.
type toolOutput []byte

func (o *toolOutput) Write(p []byte) (int, error) {
	const maxBytes = 2048
	*o = append(*o, p[:min(len(p), maxBytes-len(*o))]...)
	return len(p), nil
}

// toolFailedWith reports whether a program of e2fsprogs has failed with this message. The exit
// codes of the programs don't tell the reason.
func toolFailedWith(err error, message string) bool {
	return err != nil && strings.Contains(err.Error(), message)
}
