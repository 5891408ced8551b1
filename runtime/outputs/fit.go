package outputs

import (
	"cmp"
	"path"
	"regexp"
	"slices"
)

// Limits on what berth collects by itself.
const (
	MaxBytes = 2 << 30
	MaxFiles = 10_000
)

// maxGroupsInPart is how many groups a directory can have and still be taken in part. With more, it's probably a
// dataset, and an arbitrary part of that would only use up the limits.
const maxGroupsInPart = 100

// group holds entries of one directory that become results together or not at all.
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

// groupNumbered groups the entries whose names differ only in their numbers. Otherwise, the results could end up with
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

// fitter chooses the outputs in source that fit within the limits.
type fitter struct {
	*volume
	source string

	taken []entry
	files int
	bytes int64
}

// take takes as much of the groups as fits, and returns the rest.
func (f *fitter) take(groups []group) (rest []entry) {
	// Take the smallest first. Logs, plots and the final model then fit, even if the checkpoints don't.
	slices.SortStableFunc(groups, func(a, b group) int { return cmp.Compare(a.total.bytes, b.total.bytes) })
	var tooLarge []group
	for _, g := range groups {
		if !f.takeWhole(g) {
			tooLarge = append(tooLarge, g)
		}
	}

	// Many projects write everything below one directory, so look inside the directories that didn't fit. Skip a
	// directory in which no outputs were found, because it's probably a dataset that was too large to search.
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
	if total.uncounted || f.bytes+total.bytes > MaxBytes || f.files+total.files > MaxFiles {
		return false
	}

	f.taken = append(f.taken, g.entries...)
	f.files += total.files
	f.bytes += total.bytes
	return true
}

// takePart takes as much of a directory as fits, and returns the rest.
func (f *fitter) takePart(dir entry) (rest []entry) {
	whole := []entry{dir}
	if IsTooLong(dir.name + "/x") { // even the shortest name in it would be out of reach
		return whole
	}

	entries := f.searchPartOf(f.source, dir.name)
	groups := groupNumbered(entries)

	// search lists the directory itself if it couldn't read all of its entries.
	tooManyToList := slices.ContainsFunc(entries, func(e entry) bool { return e.name == dir.name })
	if tooManyToList || len(groups) > maxGroupsInPart {
		return whole
	}

	takenBefore := len(f.taken)
	rest = f.take(groups)
	if len(f.taken) == takenBefore {
		return whole
	}
	return rest
}
