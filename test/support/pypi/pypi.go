// Package pypi provides released Python packages for tests.
package pypi

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"berth/test/support/conda"
	"berth/test/support/installed"
	"berth/test/support/need"
)

// Bin returns the bin directory of a virtual environment under dir, with the latest Python. The environment contains
// the given packages, such as "pikarc==0.1.2", and their dependencies. Only the first call downloads them.
func Bin(t *testing.T, dir string, packages ...string) string {
	t.Helper()
	need.Programs(t, conda.Program)

	// Get Python from conda, because Debian 12 has Python 3.11, which is too old for some of the packages under test.
	python, err := conda.Prefix(t.Context(), dir, conda.LatestPython)
	if err != nil {
		t.Fatal(err)
	}

	venv := install(t, dir, python, nil, append([]string{"--no-compile"}, packages...))
	return filepath.Join(venv, "bin")
}

// Venv returns a virtual environment under dir that has the given packages, and links to the Python of a conda
// environment. The modules are compiled, so they also load quickly from a read-only mount.
func Venv(t *testing.T, dir, prefix string, packages ...string) string {
	t.Helper()
	return install(t, dir, prefix, nil, packages)
}

// Additions installs packages for the Python of a conda environment, without changing the environment or installing
// what it already has. It returns the directory to put in PYTHONPATH.
func Additions(t *testing.T, dir, prefix string, packages ...string) string {
	t.Helper()
	venv := install(t, dir, prefix, []string{"--system-site-packages"}, packages)

	found, err := filepath.Glob(filepath.Join(venv, "lib/python*/site-packages"))
	if err != nil || len(found) != 1 {
		t.Fatalf("want one site-packages directory in %s, found %q (%v)", venv, found, err)
	}
	return found[0]
}

// install returns a virtual environment with packages, based on the Python in a conda prefix. venvFlags are passed to
// "python -m venv", and packages may start with flags for pip.
func install(t *testing.T, dir, prefix string, venvFlags, packages []string) string {
	t.Helper()
	run := func(program string, args ...string) error {
		out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput()
		if err != nil {
			return fmt.Errorf("install %s from PyPI: %w\n%s", strings.Join(packages, " "), err, out)
		}
		return nil
	}

	key := append([]string{prefix}, packages...)
	venv, err := installed.Once(filepath.Join(dir, "pypi"), key, func(venv string) error {
		venvArgs := slices.Concat([]string{"-m", "venv"}, venvFlags, []string{venv})
		if err := run(filepath.Join(prefix, "bin/python"), venvArgs...); err != nil {
			return err
		}
		args := append([]string{"install", "--disable-pip-version-check"}, packages...)
		return run(filepath.Join(venv, "bin/pip"), args...)
	})
	if err != nil {
		t.Fatal(err)
	}
	return venv
}
