package outputs

import (
	"context"
	"io/fs"
	"maps"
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
	// Start with a fresh budget. If a dataset had used up the old one, no other place could be searched, and each would
	// be reported as possibly having outputs.
	v.budget = maxSearchedEntries
	others := v.searchRootLayer(p.source)
	others = append(others, v.searchAround(runtime.DiskData, p.source)...)

	// This has to come last, because it goes through the hidden entries that the earlier searches have skipped.
	others = append(others, v.searchHidden(p.source)...)

	// Programs save models in all kinds of places, so look everywhere before concluding that the job has none.
	if dirs := v.findStrayModels(p.source, others); len(dirs) > 0 && !v.resultsHaveModel() {
		others = append(others, dirs...)
	}

	// An entry with only symlinks isn't worth a warning. It may just be the link that leads to the source.
	others = slices.DeleteFunc(others, func(e entry) bool { return !e.hasData && !e.uncounted })
	return slices.Concat(p.tooLarge, p.overridden, others)
}

// mayBeWanted reports whether the user may want some of the outputs that a plan leaves out.
func (v *volume) mayBeWanted(p *plan, leftOut []entry) bool {
	switch {
	case p.choice == collected:
		// The user hasn't said which files to keep.
		return len(leftOut) > 0
	case slices.ContainsFunc(leftOut, entry.isInRootLayer):
		// berth deletes a finished job's root layer regardless of the storage policy, so the user never agreed to
		// losing these files.
		return true
	case p.choice == written:
		// A job that only sends its logs or plots to $BERTH_RESULTS must not lose its model.
		return slices.ContainsFunc(leftOut, entry.mayHaveModel) && !v.resultsHaveModel()
	default:
		// The user named the directory to keep.
		return false
	}
}

// NeedsRootLayer reports whether the next attempt of the job on the volume mounted at dir has to continue with the same
// root layer, because its checkpoints or its --results directory are there. Other jobs are better off with their image's
// files: a command such as "git clone" fails if it has already run.
func NeedsRootLayer(dir string) bool {
	v, err := openVolume(dir)
	if err != nil {
		return true
	}
	defer v.close()

	if !v.hasJob() {
		return false
	}

	p := v.plan()
	if p.choice == named && isWithin(p.source, rootLayer) {
		return true
	}
	all := slices.Concat(p.taken, v.leftOutBy(&p))
	return slices.ContainsFunc(all, func(e entry) bool { return e.isInRootLayer() && e.mayHaveModel() })
}

// searchAround returns the entries with outputs below area, apart from source.
func (v *volume) searchAround(area, source string) (found []entry) {
	if !isWithin(source, area) {
		return v.search(area, area)
	}

	// Climb from source up to area, and search the siblings at each level.
	for inner := source; inner != area; inner = path.Dir(inner) {
		parent := path.Dir(inner)
		found = append(found, v.searchExcept(parent, parent, func(name string) bool { return name == inner })...)
	}
	return found
}

// searchRootLayer returns the entries with outputs outside the data directory, such as ~/ray_results, apart from source.
func (v *volume) searchRootLayer(source string) (found []entry) {
	workDir := v.workDir()

	// A directory is split up if it leads to the job's own directories, or if many programs share it, as with /tmp. Its
	// entries are then judged and named one by one.
	isSplitUp := func(name string) bool {
		leadsToJob := isWithin(workDir, name) || isWithin(source, name)
		return name != source && (leadsToJob || hasUnrelatedEntries(name)) && v.isDir(name)
	}

	for queue := []string{rootLayer}; len(queue) > 0; queue = queue[1:] {
		dir := queue[0]

		var later []string // the subdirectories to split up
		entries := v.searchExcept(dir, dir, func(name string) bool {
			if isSplitUp(name) {
				later = append(later, name)
				return true
			}
			return name == source || isSystemDir(name) || isDownloadDir(name)
		})

		// Packages that the job added to one of the image's Python environments aren't outputs. The search can't skip
		// them by itself, because the files that mark an environment are in the image, and not in the root layer.
		for _, e := range entries {
			switch e.environment {
			case "": // it has no environment
				found = append(found, e)
			case e.name: // it's nothing but the environment
			default: // it has an environment somewhere inside
				later = append(later, e.name)
			}
		}
		queue = append(queue, later...)
	}

	// Drop the entries that showed no outputs, even if they were too large or too deep to search in full. But if the
	// whole budget is gone, some of them may not have been searched at all, so keep them.
	searchedEach := v.budget > 0
	return slices.DeleteFunc(found, func(e entry) bool {
		return v.isScratch(e.name) || (searchedEach && e.files == 0)
	})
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

	skipped := map[string]bool{source: true}
	for _, e := range known {
		skipped[e.name] = true
	}

	budget := maxSearchedPerTop
	visit := func(name string, info fs.FileInfo) (enter bool, err error) {
		budget--
		switch {
		case budget < 0 || len(dirs) == maxDirs:
			return false, fs.SkipAll
		case skipped[name] || skipped[path.Dir(name)]:
			return false, nil
		case info.IsDir():
			return !holdsOthersModels(name), nil
		}

		if modelLikelihood(name, info) == surelyModel && v.isNew(name, info) {
			dir := path.Dir(name)
			skipped[dir] = true
			dirs = append(dirs, v.measure(dir, dir))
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

// maxHidden limits volume.hidden.
const maxHidden = 1000

// noteIgnored remembers an entry that a search has skipped, if it may hold the job's work, as .checkpoints does.
func (v *volume) noteIgnored(name string) {
	// A hidden file that's smaller than this is a setting, a lock or a key, unless it's named like a model.
	const minFileBytes = 1 << 20

	base := path.Base(name)
	if !strings.HasPrefix(base, ".") || slices.Contains(toolEntries, base) || len(v.hidden) == maxHidden {
		return
	}
	info, err := v.root.Lstat(name)
	if err != nil {
		return
	}

	isWork := info.Size() >= minFileBytes || modelLikelihood(base, info) == surelyModel
	if info.IsDir() || (isWork && v.isNew(name, info)) {
		v.hidden[name] = true
	}
}

// searchHidden measures the hidden entries that earlier searches have skipped in the working directory or in source.
// They never become results, because they may be credentials.
func (v *volume) searchHidden(source string) (found []entry) {
	workDir := v.workDir()
	if len(v.hidden) == maxHidden { // there may be more
		found = append(found, entry{name: workDir, isDir: true, uncounted: true})
	}

	for _, name := range slices.Sorted(maps.Keys(v.hidden)) {
		if isWithin(name, workDir) || isWithin(name, source) {
			found = append(found, v.measure(path.Dir(name), name))
		}
	}
	return found
}
