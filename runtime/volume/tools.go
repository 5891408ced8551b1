package volume

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
)

// toolDirs are searched after the directories in PATH, because PATH often lacks the sbin
// directories.
var toolDirs = []string{"/usr/sbin", "/sbin"}

var errNoTool = errors.New("isn't installed on this node (install the e2fsprogs package)")

// findTool returns the path of one of the e2fsprogs programs.
func findTool(name string) (string, error) {
	if path, err := exec.LookPath(name); err == nil {
		return path, nil
	}

	for _, dir := range toolDirs {
		if path, err := exec.LookPath(filepath.Join(dir, name)); err == nil {
			return path, nil
		}
	}
	return "", fmt.Errorf("%s %w", name, errNoTool)
}

// explain adds the tool's name and output to the error from running it. It returns nil if the tool succeeded.
func (t tool) explain(err error, output toolOutput) error {
	if err == nil {
		return nil
	}
	exit, ok := errors.AsType[*exec.ExitError](err)
	if ok && exit.Exited() && exit.ExitCode() <= t.maxSuccessCode {
		return nil
	}

	if words := strings.Fields(string(output)); len(words) > 0 {
		return fmt.Errorf("%s: %w: %s", t.name, err, strings.Join(words, " "))
	}
	return fmt.Errorf("%s: %w", t.name, err)
}

// e2fsck returns a tool that runs e2fsck. Its exit codes 1 and 2 mean that all errors were corrected.
func e2fsck(options ...string) tool {
	return tool{name: "e2fsck", options: options, maxSuccessCode: 2}
}

// toolOutput is a writer that keeps only the start of a tool's output, because e2fsck can print gigabytes about a
// hostile image.
type toolOutput []byte

func (o *toolOutput) Write(p []byte) (int, error) {
	const maxBytes = 2048
	keep := min(len(p), maxBytes-len(*o))
	*o = append(*o, p[:keep]...)
	return len(p), nil
}

// toolFailedWith reports whether a tool failed with the given message. We have to match the text,
// because e2fsprogs' exit codes don't give the reason.
func toolFailedWith(err error, message string) bool {
	return err != nil && strings.Contains(err.Error(), message)
}
