// Package activate keeps a container's Python environment active in shells, after entrypoints and in Jupyter kernels.
// See DESIGN.md.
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

var systemDirs = []string{"/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin", "/usr/local/games", "/usr/games"}

// variables holds PATH, JUPYTER_PATH and the selectors. An empty value means unset.
type variables map[string]string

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

// customPython returns the active Python's directory, or "" if it's the system's or conda's base.
func (v variables) customPython() string {
	if dir := v.dirOf("python3", "python"); !slices.Contains(systemDirs, dir) && !exists(dir, "../condabin") {
		return dir
	}
	return ""
}

// isEnvironment reports whether bin is the bin directory of a virtualenv or a conda environment.
func isEnvironment(bin string) bool {
	return exists(bin, "../pyvenv.cfg") || exists(bin, "../conda-meta")
}

func exists(dir, name string) bool {
	_, err := os.Stat(filepath.Join(dir, name))
	return dir != "" && err == nil
}

// restore returns the variables that bring back the container's environment, keeping any additions to PATH. Another
// environment that's active now is only replaced if force is set.
func restore(container, now variables, force bool) variables {
	bin := container.customPython()
	active := now.customPython()
	otherActive := active != bin && isEnvironment(active)
	mustActivate := bin != "" && (!otherActive || force && isEnvironment(bin))
	result := maps.Clone(now)
	original := container.path()
	first := 0
	if now["JUPYTER_PATH"] == "" {
		result["JUPYTER_PATH"] = container["JUPYTER_PATH"]
	}

	if mustActivate {
		first = slices.Index(original, bin) + 1
		for _, name := range selectors {
			result[name] = container[name]
		}
	} else if len(without(original, now.path())) == 0 {
		return result
	}

	added := without(now.path(), original)
	path := slices.Concat(original[:first], without(added, systemDirs), original[first:])
	result["PATH"] = strings.Join(append(path, without(added, path)...), ":")
	return result
}

// without returns a copy of dirs that leaves out everything in others.
func without(dirs, others []string) []string {
	return slices.DeleteFunc(slices.Clone(dirs), func(dir string) bool { return slices.Contains(others, dir) })
}

// Script returns shell commands that activate the container's environment.
func Script() string {
	now := current()
	want := restore(load(), now, false)
	var script strings.Builder
	if prefix := want["CONDA_PREFIX"]; prefix != now["CONDA_PREFIX"] { // conda also updates the prompt and runs packages' hooks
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

// Apply activates the container's environment in this process.
func Apply() {
	for name, value := range restore(load(), current(), true) {
		if value == "" {
			_ = os.Unsetenv(name)
		} else {
			_ = os.Setenv(name, value)
		}
	}
}
