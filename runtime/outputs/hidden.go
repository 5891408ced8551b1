package outputs

import (
	"maps"
	"path"
	"slices"
	"strings"
)

// Searches don't look into hidden entries (see IsIgnored), and those never become results, because they may be
// credentials. But some hold the job's work, as .checkpoints does, and the user has to hear of them. So every search
// calls rememberIfHiddenWork for the entries that it ignores, and measureHiddenWork goes through them at the end.

// maxHiddenWork limits the size of volume.hiddenWork.
const maxHiddenWork = 1000

// rememberIfHiddenWork adds an ignored entry to v.hiddenWork, if it's hidden and may hold the job's work.
func (v *volume) rememberIfHiddenWork(name string) {
	// A hidden file that's smaller than this is a setting, a lock or a key, unless it's named like a model.
	const minFileBytes = 1 << 20

	base := path.Base(name)
	if !strings.HasPrefix(base, ".") || slices.Contains(toolEntries, base) || len(v.hiddenWork) == maxHiddenWork {
		return
	}
	info, err := v.root.Lstat(name)
	if err != nil {
		return
	}

	isWork := info.Size() >= minFileBytes || modelLikelihood(base, info) == surelyModel
	if info.IsDir() || (isWork && v.isNew(name, info)) {
		v.hiddenWork[name] = true
	}
}

// measureHiddenWork measures the entries of v.hiddenWork that are in the working directory or in source.
func (v *volume) measureHiddenWork(source string) (found []entry) {
	workDir := v.workDir()
	if len(v.hiddenWork) == maxHiddenWork { // there may be more
		found = append(found, entry{name: workDir, isDir: true, uncounted: true})
	}

	for _, name := range slices.Sorted(maps.Keys(v.hiddenWork)) {
		if isWithin(name, workDir) || isWithin(name, source) {
			found = append(found, v.measure(path.Dir(name), name))
		}
	}
	return found
}
