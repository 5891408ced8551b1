// Package pypi provides released Python packages for tests.
package pypi

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"berth/test/support/conda"
	"berth/test/support/installed"
	"berth/test/support/need"
)

// Bin returns the bin directory of a Python 3.12 virtual environment under dir. The environment contains the given
// packages, such as "pikarc==0.1.2", and their dependencies. Only the first call downloads them.
func Bin(t *testing.T, dir string, packages ...string) string {
	t.Helper()
	need.Programs(t, conda.Program)

	// Get Python from conda, because Debian 12 has Python 3.11, which is too old for some of the packages under test.
	python, err := conda.Prefix(t.Context(), dir, "python=3.12")
	if err != nil {
		t.Fatal(err)
	}

	run := func(program string, args ...string) error {
		out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput()
		if err != nil {
			return fmt.Errorf("install %s from PyPI: %w\n%s", strings.Join(packages, " "), err, out)
		}
		return nil
	}

	venv, err := installed.Once(filepath.Join(dir, "pypi"), packages, func(venv string) error {
		if err := run(filepath.Join(python, "bin/python"), "-m", "venv", venv); err != nil {
			return err
		}
		args := append([]string{"install", "--no-compile", "--disable-pip-version-check"}, packages...)
		return run(filepath.Join(venv, "bin/pip"), args...)
	})
	if err != nil {
		t.Fatal(err)
	}
	return filepath.Join(venv, "bin")
}
