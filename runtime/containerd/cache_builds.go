package containerd

import (
	"os"
	"path"
	"path/filepath"
	"slices"

	"berth/runtime/tenantfiles"
)

// buildDirs are the directories in ~/.cache where tools look up a build by name or path rather than by content. If jobs
// shared them, one job would run another's code. They're relocated with environment variables instead of mounts,
// because scripts that delete them would fail on a mount point.
var buildDirs = []struct {
	name     string
	variable string   // the variable that berth sets to relocate it
	movedBy  []string // other variables that relocate it
	config   string   // a file in the home directory that may relocate it, which variable would override
}{
	{
		name:     "torch_extensions",
		variable: "TORCH_EXTENSIONS_DIR",
		movedBy:  []string{"XDG_CACHE_HOME"},
	},
	{
		name:     "flashinfer",
		variable: "FLASHINFER_WORKSPACE_BASE",
	},
	{
		name:     "pypoetry",
		variable: "POETRY_VIRTUALENVS_PATH",
		movedBy:  []string{"XDG_CACHE_HOME", "POETRY_CACHE_DIR"},
		config:   ".config/pypoetry/config.toml",
	},
}

// divertBuilds adds variables to env that keep buildDirs out of the cache at target. It leaves a directory alone if the
// user has relocated it, or if it exists in the image's hidden cache directory, which makes it private already.
func divertBuilds(env []string, target, hidden string) []string {
	isElsewhere := func(variable string) bool {
		value := envValue(env, variable)
		return value != "" && !isWithin(path.Clean(value), target)
	}

	var defaults []string
	for _, dir := range buildDirs {
		configured := dir.config != "" && hasContent(filepath.Dir(hidden), dir.config)
		if configured || hasContent(hidden, dir.name) || slices.ContainsFunc(dir.movedBy, isElsewhere) {
			continue
		}
		defaults = append(defaults, dir.variable+"=/tmp/berth-"+dir.name)
	}
	return mergeEnv(defaults, env)
}

// hasContent reports whether name in a tenant's directory is a file, a link or a nonempty directory.
func hasContent(root, name string) bool {
	parent, err := tenantfiles.Resolve(root, path.Dir("/"+name))
	if err != nil {
		return false
	}

	entry := filepath.Join(root, parent, path.Base(name))
	info, err := os.Lstat(entry)
	if err != nil {
		return false
	}
	return !info.IsDir() || hasEntries(entry)
}
