// Package conda provides binaries and headers from conda-forge for tests.
package conda

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// Program installs the packages. A test requires it with need.Programs.
const Program = "micromamba"

// Prefix returns the absolute path of an environment in dir with some packages, such as "openmpi=5", and their
// dependencies. Only the first call downloads the packages. Their files contain the path, so a container must have the
// environment at the same path.
func Prefix(ctx context.Context, dir string, packages ...string) (string, error) {
	root, err := filepath.Abs(filepath.Join(dir, "conda"))
	if err != nil {
		return "", err
	}
	names := strings.Join(packages, " ")
	prefix := filepath.Join(root, fmt.Sprintf("%.6x", sha256.Sum256([]byte(root+" "+names))))
	mark := filepath.Join(prefix, ".complete")
	if _, err := os.Stat(mark); err == nil {
		return prefix, nil
	}
	if err := os.RemoveAll(prefix); err != nil { // of an interrupted call
		return "", err
	}
	// Some packages include Go sources, which would otherwise count as part of this module.
	if err := errors.Join(os.MkdirAll(root, 0o755), os.WriteFile(filepath.Join(root, "go.mod"), []byte("module conda\n"), 0o644)); err != nil {
		return "", err
	}
	args := []string{"create", "--yes", "--quiet", "--root-prefix", root, "--prefix", prefix, "--override-channels", "--channel", "conda-forge"}
	if out, err := exec.CommandContext(ctx, Program, append(args, packages...)...).CombinedOutput(); err != nil {
		return "", fmt.Errorf("install %s from conda-forge: %w\n%s", names, err, out)
	}
	return prefix, os.WriteFile(mark, []byte(names+"\n"), 0o644)
}
