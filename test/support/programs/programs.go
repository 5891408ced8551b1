// Package programs builds berth's binaries for tests.
package programs

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// Tags are the build tags for berth's programs. The first two are also in the Makefile. They leave out the C library,
// so that berth and berth-helper are static. The last one adds test hooks to berthd.
const Tags = "netgo,osusergo,crashpoints"

// All lists the names of berth's programs.
var All = []string{"berthd", "berth", "berth-helper"}

// Build builds the named programs into the directory bin, passing flags to "go build". It caches the binaries under
// build/tests. The go command only relinks a program that has changed, so later calls from other test packages are
// fast.
func Build(bin string, names []string, flags ...string) error {
	module, err := ModuleDir()
	if err != nil {
		return err
	}
	built := filepath.Join(module, "build", "tests", "go-build"+strings.Join(flags, ""))
	return BuildFrom(module, built, bin, names, flags...)
}

// ModuleDir returns the root directory of berth's source.
func ModuleDir() (string, error) {
	module, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}").Output()
	if err != nil {
		return "", fmt.Errorf("find the folder of the module: %w", err)
	}
	return strings.TrimSpace(string(module)), nil
}

// BuildFrom is like Build, but builds the module in sourceDir and caches the binaries in cacheDir.
func BuildFrom(source, built, bin string, names []string, flags ...string) error {
	unlock, err := lock(built)
	if err != nil {
		return err
	}
	defer unlock()

	build := []string{"build", "-buildvcs=false", "-ldflags=-s -w", "-tags=" + Tags, "-o", built + "/"}
	build = append(build, flags...)
	install := []string{"-D", "-t", bin}
	for _, name := range names {
		build = append(build, "berth/cmd/"+name)
		install = append(install, filepath.Join(built, name))
	}

	// Copy with install(1). If this process wrote the files itself while another goroutine was starting a program, they
	// could briefly be busy (ETXTBSY).
	for _, cmd := range []*exec.Cmd{exec.Command("go", build...), exec.Command("install", install...)} {
		cmd.Dir = source
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("build %s: %w\n%s", strings.Join(names, ", "), err, out)
		}
	}
	return nil
}

// lock creates dir and locks it, waiting until no other test process is building or copying programs there.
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
