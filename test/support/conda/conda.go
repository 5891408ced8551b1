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

// Program installs the packages. A test requires it with need.Programs.
const Program = "micromamba"

// Prefix returns the absolute path of an environment in dir with some packages, such as "openmpi=5", and their
// dependencies. Only the first call downloads the packages. Their files contain the path, so a container must have the
// environment at the same path.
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
