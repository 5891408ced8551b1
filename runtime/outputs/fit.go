package outputs

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"

	"berth/runtime"
)

// Results have no size limit, but the backup of collected results does: the job may have downloaded a dataset, and a
// bucket has no quota. This file chooses the files for such a backup.

// Part is some of a job's results.
type Part struct {
	// Names lists the files and directories, relative to the results directory.
	Names []string
	// LeftOut names the largest of the other results, for the user. It's empty if there are none.
	LeftOut string
}

// Fit returns the declared results on the volume mounted at dir, and at most maxBytes of the collected ones.
func Fit(dir string, maxBytes int64) (Part, error) {
	v, err := openVolume(dir)
	if err != nil {
		return Part{}, err
	}
	defer v.close()

	declared := v.declaredNames()
	names, unlisted := v.list(runtime.DiskResults)
	names = slices.DeleteFunc(names, func(name string) bool { return slices.Contains(declared, path.Base(name)) })

	f := fitter{volume: v, bytesLeft: maxBytes}
	rest := f.take(groupNumbered(v.measureEach(runtime.DiskResults, names)))

	inResults := func(name string) string { return strings.TrimPrefix(name, runtime.DiskResults+"/") }
	part := Part{Names: declared, LeftOut: nameLargest(append(rest, unlisted...), inResults)}
	for _, e := range f.taken {
		part.Names = append(part.Names, inResults(e.name))
	}
	return part, nil
}

// maxGroupsInPart is how many groups a directory can have and still be taken in part. With more, it's probably a
// dataset, and an arbitrary part of that would only use up the limit.
const maxGroupsInPart = 100

// group holds entries of one directory that are taken together or not at all.
type group struct {
	entries []entry
	// total adds up the entries. If there are several, its name is a pattern, as in "out/checkpoint-*".
	total entry
}

var number = regexp.MustCompile(`[0-9]+(\.[0-9]+)?`)

// patternOf replaces the numbers in a name's last element with asterisks.
func patternOf(name string) string {
	dir, base := path.Split(name)
	return dir + number.ReplaceAllLiteralString(base, "*")
}

// groupNumbered groups the entries whose names differ only in their numbers. Otherwise, the backup could end up with
// just the oldest checkpoints. They would look complete, and nobody wants those.
func groupNumbered(entries []entry) (groups []group) {
	indexes := map[string]int{}
	for _, e := range entries {
		pattern := patternOf(e.name)
		i, found := indexes[pattern]
		if !found {
			indexes[pattern] = len(groups)
			groups = append(groups, group{entries: []entry{e}, total: e})
			continue
		}

		g := &groups[i]
		g.entries = append(g.entries, e)
		g.total.name = pattern
		g.total.files += e.files
		g.total.bytes += e.bytes
		g.total.model = max(g.total.model, e.model)
		g.total.uncounted = g.total.uncounted || e.uncounted
	}
	return groups
}

// fitter chooses the results that fit within a limit.
type fitter struct {
	*volume
	taken     []entry
	bytesLeft int64
}

// take takes as much of the groups as fits, and returns the rest.
func (f *fitter) take(groups []group) (rest []entry) {
	// Models go first, so that a dataset can't take their place.
	var models, others []group
	for _, g := range groups {
		if g.total.model == surelyModel {
			models = append(models, g)
		} else {
			others = append(others, g)
		}
	}

	rest = f.takeSmallest(models)
	return append(rest, f.takeSmallest(others)...)
}

// takeSmallest is like take, but only goes by size.
func (f *fitter) takeSmallest(groups []group) (rest []entry) {
	// Take the smallest first. Logs, plots and the final model then fit, even if the checkpoints don't.
	slices.SortStableFunc(groups, func(a, b group) int { return cmp.Compare(a.total.bytes, b.total.bytes) })
	var tooLarge []group
	for _, g := range groups {
		if !f.takeWhole(g) {
			tooLarge = append(tooLarge, g)
		}
	}

	// Many projects write everything below one directory, so look inside the directories that didn't fit. Skip a
	// directory in which no files were found, because the search has run out of budget.
	for _, g := range tooLarge {
		if len(g.entries) == 1 && g.total.isDir && g.total.files > 0 {
			rest = append(rest, f.takePart(g.total)...)
		} else {
			rest = append(rest, g.total)
		}
	}
	return rest
}

// takeWhole takes a group if it fits, and reports whether it did.
func (f *fitter) takeWhole(g group) bool {
	total := g.total
	if total.uncounted || total.bytes > f.bytesLeft {
		return false
	}

	f.taken = append(f.taken, g.entries...)
	f.bytesLeft -= total.bytes
	return true
}

// takePart takes as much of a directory as fits, and returns the rest.
func (f *fitter) takePart(dir entry) (rest []entry) {
	whole := []entry{dir}
	if IsTooLong(dir.name + "/x") { // even the shortest name in it would be out of reach
		return whole
	}

	entries := f.searchPartOf(runtime.DiskResults, dir.name)
	groups := groupNumbered(entries)

	// search lists the directory itself if it couldn't read all of its entries.
	tooManyToList := slices.ContainsFunc(entries, func(e entry) bool { return e.name == dir.name })
	isDataset := len(groups) > maxGroupsInPart && dir.model != surelyModel
	if tooManyToList || isDataset {
		return whole
	}

	takenBefore := len(f.taken)
	rest = f.take(groups)
	if len(f.taken) == takenBefore {
		return whole
	}
	return rest
}
