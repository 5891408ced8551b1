package outputs

import (
	"context"
	"io/fs"
	"path"
	"slices"
	"strings"

	"berth/runtime"
)

// This file finds the outputs that aren't among the results, so that the user hears of them and berth doesn't delete
// them. They can be in the source (the directory that results come from), elsewhere in the data directory, or in the
// root layer (the job's changes to its image).

// leftOutBy returns the outputs that a plan leaves out, anywhere on the volume.
func (v *volume) leftOutBy(p *plan) []entry {
	// All searches share v.budget, the number of entries that they may still read. Refill it: if a dataset had used it
	// up during planning, no other place could be searched, and each would be reported as possibly having outputs.
	v.budget = maxSearchedEntries
	others := v.searchRootLayer(p.source)
	others = append(others, v.searchAround(runtime.DiskData, p.source)...)

	// The searches above don't look into hidden entries, but remember them for this step (see hidden.go).
	others = append(others, v.measureHiddenWork(p.source)...)

	// Programs save models in all kinds of places, so look everywhere before concluding that the job has none.
	if dirs := v.findStrayModels(p.source, others); len(dirs) > 0 && !v.resultsHaveModel() {
		others = append(others, dirs...)
	}

	// An entry with only symlinks isn't worth a warning. It may just be the link that leads to the source.
	others = slices.DeleteFunc(others, func(e entry) bool { return !e.hasData && !e.uncounted })
	return slices.Concat(p.unsearched, p.overridden, others)
}

// lacksModel reports whether a model may be among the outputs that are left out, while the results have none.
func (v *volume) lacksModel(leftOut []entry) bool {
	return slices.ContainsFunc(leftOut, entry.mayHaveModel) && !v.resultsHaveModel()
}

// mayBeWanted reports whether the user may want some of the outputs that a plan leaves out.
func (v *volume) mayBeWanted(p *plan, leftOut []entry) bool {
	switch {
	case p.choice == collected:
		// The user hasn't said which files to keep.
		return len(leftOut) > 0
	case slices.ContainsFunc(leftOut, entry.isInRootLayer):
		// Few users know that a job has written outside its data directory, so choosing other results doesn't mean
		// that they've given up these files.
		return true
	case p.choice == declaredByJob:
		// A job that only sends its logs or plots to $BERTH_RESULTS must not lose its model.
		return v.lacksModel(leftOut)
	default:
		// The user has said with --results which directory to keep.
		return false
	}
}

// searchAround returns the entries with outputs below area, apart from source.
func (v *volume) searchAround(area, source string) (found []entry) {
	if !isWithin(source, area) {
		return v.search(area)
	}

	// Climb from source up to area, and search the siblings at each level.
	for inner := source; inner != area; inner = path.Dir(inner) {
		parent := path.Dir(inner)
		names, unlisted := v.list(parent)
		siblings := slices.DeleteFunc(names, func(name string) bool { return name == inner })

		found = append(found, unlisted...)
		found = append(found, v.measureEach(parent, siblings)...)
	}
	return found
}

// searchRootLayer returns the entries with outputs outside the data directory, such as ~/ray_results, apart from source.
func (v *volume) searchRootLayer(source string) (found []entry) {
	for queue := []string{rootLayer}; len(queue) > 0; queue = queue[1:] {
		entries, mixedDirs := v.searchRootLayerDir(queue[0], source)
		found = append(found, entries...)
		queue = append(queue, mixedDirs...)
	}

	found = slices.DeleteFunc(found, func(e entry) bool { return v.isScratch(e.name) })
	if v.budget <= 0 {
		// The search ended early, so an entry that shows no outputs may not have been searched at all.
		return found
	}

	// Every entry was searched. Drop those that showed no outputs, even if they were too large to search in full.
	return slices.DeleteFunc(found, func(e entry) bool { return e.files == 0 })
}

// searchRootLayerDir returns the entries with outputs in one directory of the root layer, apart from source. Some
// subdirectories mix outputs with other files, so they can't be reported as a whole. It returns those as mixedDirs, for
// the caller to search in the same way.
func (v *volume) searchRootLayerDir(dir, source string) (found []entry, mixedDirs []string) {
	workDir := v.workDir()
	names, unlisted := v.list(dir)
	found = append(found, unlisted...)

	// A directory is mixed if it leads to the job's own directories, or if many programs share it, as with /tmp.
	var candidates []string
	for _, name := range names {
		if name == source {
			continue
		}

		leadsToJob := isWithin(workDir, name) || isWithin(source, name)
		if (leadsToJob || hasUnrelatedEntries(name)) && v.isDir(name) {
			mixedDirs = append(mixedDirs, name)
		} else if !isSystemDir(name) && !isDownloadDir(name) {
			candidates = append(candidates, name)
		}
	}

	// Packages that the job added to one of the image's Python environments aren't outputs, so a directory that
	// contains such an environment is mixed too. That only shows after measuring, because the files that mark an
	// environment are in the image, and not in the root layer.
	for _, e := range v.measureEach(dir, candidates) {
		isEnvironment := e.environment == e.name
		if isEnvironment {
			continue
		}

		containsEnvironment := e.environment != ""
		if containsEnvironment {
			mixedDirs = append(mixedDirs, e.name)
		} else {
			found = append(found, e)
		}
	}
	return found, mixedDirs
}

// isScratch reports whether a name in the root layer is in /tmp or a system directory, and the job doesn't work there.
func (v *volume) isScratch(name string) bool {
	top, _, _ := strings.Cut(strings.TrimPrefix(name, rootLayer+"/"), "/")
	return (top == "tmp" || isSystemDir(path.Join(rootLayer, top))) && !isWithin(name, v.workDir())
}

// findStrayModels returns the directories of the root layer that the job has saved a model in, unless they're in source
// or among the known entries. It includes the places that searchRootLayer skips: Hugging Face's examples save to /tmp,
// Ultralytics to /usr/src, and W&B to ~/.local.
func (v *volume) findStrayModels(source string, known []entry) (dirs []entry) {
	const maxDirs = 20

	// covered has the entries that are accounted for, and so needn't be searched.
	covered := map[string]bool{source: true}
	for _, e := range known {
		covered[e.name] = true
	}

	budget := maxSearchedPerTop
	visit := func(name string, info fs.FileInfo) (enter bool, err error) {
		budget--
		switch {
		case budget < 0 || len(dirs) == maxDirs:
			return false, fs.SkipAll
		case covered[name] || covered[path.Dir(name)]:
			return false, nil
		case info.IsDir():
			return !holdsOthersModels(name), nil
		}

		if modelLikelihood(name, info) == surelyModel && v.isNew(name, info) {
			dir := path.Dir(name)
			covered[dir] = true
			dirs = append(dirs, v.measureDir(dir))
		}
		return false, nil
	}

	_ = walkAll(context.Background(), v.root, rootLayer, visit) // what was found before a limit still counts
	return dirs
}

func (v *volume) isDir(name string) bool {
	info, err := v.root.Lstat(name)
	return err == nil && info.IsDir()
}
