// Package conda provides binaries and headers from conda-forge for tests.
package conda

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"

	"berth/test/support/installed"
)

// Program is the command that installs the packages. Tests should require it with need.Programs.
const Program = "micromamba"

const (
	// LatestPython is the package for the latest release of Python. Tests use it wherever their libraries allow.
	LatestPython = "python=3.15"

	// FallbackPython is for libraries that have no build for LatestPython yet. Keep .python-version the same.
	FallbackPython = "python=3.14"
)

// Prefix installs packages, such as "openmpi=5", and their dependencies into a conda environment under dir, and returns
// the environment's absolute path. Only the first call downloads them. The path is baked into the installed files, so a
// container must mount the environment at the same path.
func Prefix(ctx context.Context, dir string, packages ...string) (string, error) {
	return installed.Once(filepath.Join(dir, "conda"), packages, func(prefix string) error {
		args := []string{
			"create", "--yes", "--quiet",
			"--root-prefix", filepath.Dir(prefix),
			"--prefix", prefix,
			"--override-channels", "--channel", "conda-forge",
		}
		args = append(args, packages...)

		out, err := exec.CommandContext(ctx, Program, args...).CombinedOutput()
		if err != nil {
			return fmt.Errorf("install %s from conda-forge: %w\n%s", strings.Join(packages, " "), err, out)
		}
		return nil
	})
}
