// Package activate keeps a container's Python environment (a virtualenv or a conda environment) active in shells, after
// entrypoints and in Jupyter kernels. Startup scripts such as .bashrc often reset PATH or activate another environment.
// To undo that, Install records the variables that the container started with, and Script and Apply restore them. See
// DESIGN.md.
package activate

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// selectors are the variables besides PATH that say which environment is active.
var selectors = []string{"VIRTUAL_ENV", "CONDA_PREFIX", "CONDA_DEFAULT_ENV", "CONDA_SHLVL"}

// systemDirs are the standard PATH entries, which don't belong to any environment.
var systemDirs = []string{
	"/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin", "/usr/local/games", "/usr/games",
}

// variables holds PATH, JUPYTER_PATH and the selectors. An empty value means unset.
type variables map[string]string

// current returns the variables of this process.
func current() variables {
	v := variables{}
	for _, name := range append([]string{"PATH", "JUPYTER_PATH"}, selectors...) {
		v[name] = os.Getenv(name)
	}
	return v
}

func (v variables) path() []string { return filepath.SplitList(v["PATH"]) }

// dirOf returns the first directory in PATH that contains one of the programs, or "" if none does.
func (v variables) dirOf(programs ...string) string {
	for _, dir := range v.path() {
		if slices.ContainsFunc(programs, func(program string) bool { return exists(dir, program) }) {
			return dir
		}
	}
	return ""
}

// customPython returns the directory of the first Python in PATH. It returns "" if there is none, or if that Python
// belongs to the system or to conda's base environment.
func (v variables) customPython() string {
	dir := v.dirOf("python3", "python")
	if slices.Contains(systemDirs, dir) || exists(dir, "../condabin") {
		return ""
	}
	return dir
}

// isEnvironment reports whether bin is the bin directory of a virtualenv or a conda environment.
func isEnvironment(bin string) bool {
	return exists(bin, "../pyvenv.cfg") || exists(bin, "../conda-meta")
}

// exists reports whether dir/name exists. It returns false if dir is empty.
func exists(dir, name string) bool {
	_, err := os.Stat(filepath.Join(dir, name))
	return dir != "" && err == nil
}

// restore returns the variables that bring back the container's environment, keeping any additions to PATH. container
// holds the variables that the container started with, and now holds the current ones. For force, see shouldActivate.
func restore(container, now variables, force bool) variables {
	containerBin := container.customPython()
	mustActivate := shouldActivate(containerBin, now.customPython(), force)

	result := maps.Clone(now)
	if now["JUPYTER_PATH"] == "" {
		result["JUPYTER_PATH"] = container["JUPYTER_PATH"]
	}

	original := container.path()
	missing := without(original, now.path())
	if !mustActivate && len(missing) == 0 {
		return result
	}

	// Directories that were added to PATH go first, but not ahead of an environment that's being activated.
	insertAt := 0
	if mustActivate {
		insertAt = slices.Index(original, containerBin) + 1
		for _, name := range selectors {
			result[name] = container[name]
		}
	}

	// The exception is added system directories, which go last.
	added := without(now.path(), original)
	addedCustom := without(added, systemDirs)
	addedSystem := without(added, addedCustom)
	path := slices.Concat(original[:insertAt], addedCustom, original[insertAt:], addedSystem)
	result["PATH"] = strings.Join(path, ":")
	return result
}

// shouldActivate reports whether to activate the container's Python. containerBin and activeBin are the results of
// customPython when the container started and now. force allows replacing another environment that's active now.
func shouldActivate(containerBin, activeBin string, force bool) bool {
	otherActive := activeBin != containerBin && isEnvironment(activeBin)
	if containerBin == "" {
		return false // the container has no Python of its own
	}
	if otherActive {
		// Even with force, only an environment replaces an environment. A standalone Python doesn't.
		return force && isEnvironment(containerBin)
	}
	return true
}

// without returns a copy of dirs that leaves out everything in others.
func without(dirs, others []string) []string {
	return slices.DeleteFunc(slices.Clone(dirs), func(dir string) bool { return slices.Contains(others, dir) })
}

// Script returns shell commands that activate the container's environment. If the user has activated a different one,
// that counts as deliberate, and it stays active.
func Script() string {
	const force = false
	now := current()
	want := restore(load(), now, force)
	var script strings.Builder

	// Let conda do the switch if it's available, because it also updates the prompt and runs packages' hooks.
	prefix := want["CONDA_PREFIX"]
	if prefix != now["CONDA_PREFIX"] {
		action := "deactivate"
		if prefix != "" {
			action = "activate " + quote(prefix)
		}
		fmt.Fprintf(&script, "[ \"$(command -v conda)\" != conda ] || conda %s\n", action)
	}

	for _, name := range slices.Sorted(maps.Keys(want)) {
		if want[name] != "" {
			fmt.Fprintf(&script, "export %s=%s\n", name, quote(want[name]))
		} else {
			fmt.Fprintf(&script, "unset %s\n", name)
		}
	}
	return script.String()
}

func quote(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }

// Apply activates the container's environment in this process, even if an entrypoint has activated a different one.
func Apply() {
	const force = true
	want := restore(load(), current(), force)
	for name, value := range want {
		// These calls only fail for invalid names or values.
		if value == "" {
			_ = os.Unsetenv(name)
		} else {
			_ = os.Setenv(name, value)
		}
	}
}
