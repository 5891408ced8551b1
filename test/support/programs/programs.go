// Package programs builds berth's binaries for tests.
package programs

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// Tags are the build tags of berth's programs. The first two are also in the Makefile: they leave out the C library, so
// that berth and berth-helper are static. With the last tag, berthd has functions for tests.
const Tags = "netgo,osusergo,crashpoints"

// All are the names of berth's programs.
var All = []string{"berthd", "berth", "berth-helper"}

// Build builds programs of berth in the folder bin, with more flags of "go build". A copy stays in build/tests: the go
// command links a program again only after a change, so the next test package gets the same program at once.
func Build(bin string, names []string, flags ...string) error {
	module, err := ModuleDir()
	if err != nil {
		return err
	}
	return BuildFrom(module, filepath.Join(module, "build", "tests", "go-build"+strings.Join(flags, "")), bin, names, flags...)
}

// ModuleDir returns the root folder of berth's source.
func ModuleDir() (string, error) {
	module, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}").Output()
	if err != nil {
		return "", fmt.Errorf("find the folder of the module: %w", err)
	}
	return strings.TrimSpace(string(module)), nil
}

// BuildFrom is Build for the module in the folder source. The copy stays in the folder built.
func BuildFrom(source, built, bin string, names []string, flags ...string) error {
	unlock, err := lock(built)
	if err != nil {
		return err
	}
	defer unlock()

	build := slices.Concat([]string{"build", "-buildvcs=false", "-ldflags=-s -w", "-tags=" + Tags, "-o", built + "/"}, flags)
	install := []string{"-D", "-t", bin}
	for _, name := range names {
		build = append(build, "berth/cmd/"+name)
		install = append(install, filepath.Join(built, name))
	}

	// A file that this process wrote itself could be busy for a moment, if another goroutine starts a program.
	for _, cmd := range []*exec.Cmd{exec.Command("go", build...), exec.Command("install", install...)} {
		cmd.Dir = source
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("build %s: %w\n%s", strings.Join(names, ", "), err, out)
		}
	}
	return nil
}

// lock creates a folder and waits until no other test process builds or copies programs there.
func lock(dir string) (unlock func(), err error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}

	file, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(file.Fd()), unix.LOCK_EX); err != nil {
		_ = file.Close()
		return nil, fmt.Errorf("lock %s: %w", dir, err)
	}
	return func() { _ = file.Close() }, nil
}
