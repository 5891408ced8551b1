package containerd

import (
	"os"
	"path"
	"path/filepath"
	"slices"

	"berth/runtime/tenantfiles"
)

// buildDirs are the directories in ~/.cache where tools look up a build by name or path rather than by content. Several
// jobs can share ~/.cache, and if they shared these directories too, one job would run another's code. The directories
// are relocated with environment variables instead of mounts, because a script that deletes one would fail on a mount
// point.
var buildDirs = []struct {
	name     string
	variable string   // the environment variable that berth sets to relocate the directory
	movedBy  []string // other variables with which the user may have relocated the directory
	config   string   // a file in the home directory that may set the location; berth's variable would override it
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

// divertBuilds adds variables to env that keep buildDirs out of the shared cache. target is the cache's mount point in
// the container. imageCache is the host path of the image's own ~/.cache, which that mount hides.
func divertBuilds(env []string, target, imageCache string) []string {
	imageHome := filepath.Dir(imageCache)
	isElsewhere := func(variable string) bool {
		value := envValue(env, variable)
		return value != "" && !isWithin(path.Clean(value), target)
	}

	var defaults []string
	for _, dir := range buildDirs {
		if dir.config != "" && hasContent(imageHome, dir.config) {
			continue // the image's config file may set a location, which berth must not override
		}
		if hasContent(imageCache, dir.name) {
			continue // entries from the image are already private to the container
		}
		if slices.ContainsFunc(dir.movedBy, isElsewhere) {
			continue // the user has already moved the directory out of the shared cache
		}
		defaults = append(defaults, dir.variable+"=/tmp/berth-"+dir.name)
	}
	return mergeEnv(defaults, env)
}

// hasContent reports whether name is a file, a symlink or a nonempty directory under root, an untrusted directory tree.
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
