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
	cacheDir := filepath.Join(module, "build", "tests", "go-build"+strings.Join(flags, ""))
	return BuildFrom(module, cacheDir, bin, names, flags...)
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
func BuildFrom(sourceDir, cacheDir, bin string, names []string, flags ...string) error {
	unlock, err := lock(cacheDir)
	if err != nil {
		return err
	}
	defer unlock()

	buildArgs := []string{"build", "-buildvcs=false", "-ldflags=-s -w", "-tags=" + Tags, "-o", cacheDir + "/"}
	buildArgs = append(buildArgs, flags...)
	installArgs := []string{"-D", "-t", bin}
	for _, name := range names {
		buildArgs = append(buildArgs, "berth/cmd/"+name)
		installArgs = append(installArgs, filepath.Join(cacheDir, name))
	}

	// Build into the cache, and then copy to bin with install(1). If this process wrote the copies itself, a child
	// forked by another goroutine could briefly inherit the open files, and running them would fail with ETXTBSY.
	for _, cmd := range []*exec.Cmd{exec.Command("go", buildArgs...), exec.Command("install", installArgs...)} {
		cmd.Dir = sourceDir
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
