package setupcache

import (
	"maps"
	"path"
	"slices"
	"strings"
	"unicode/utf8"
)

// maxPathsSize limits the total size of the paths in Inputs, in bytes. It leaves space for the rest of an Observation.
const maxPathsSize = MaxObservationSize * 2 / 3

// Compact returns sorted inputs that can be stored in the cluster's state. If there are too many paths, or a path isn't
// valid UTF-8, it selects the whole directory instead. That can cause an extra rebuild, but never a stale image.
func (in Inputs) Compact() Inputs {
	for _, name := range in.paths() {
		if !utf8.ValidString(name) {
			in = in.withWholeDir(nearestValidParent(name))
		}
	}

	for sizeOf(in.paths()) > maxPathsSize {
		in = in.withWholeDir(in.busiestDir())
	}

	sorted := func(names []string) []string { return slices.Sorted(maps.Keys(setOf(names))) }
	return Inputs{Read: sorted(in.Read), Listed: sorted(in.Listed), Probed: sorted(in.Probed), Patterns: in.Patterns}
}

// paths returns the paths that were observed. It leaves out Patterns, which the user wrote.
func (in Inputs) paths() []string { return slices.Concat(in.Read, in.Listed, in.Probed) }

// nearestValidParent returns the innermost directory above name whose path is valid UTF-8.
func nearestValidParent(name string) string {
	for !utf8.ValidString(name) {
		name = path.Dir(name)
	}
	return name
}

// busiestDir returns the subdirectory that contains the most paths, or "." if no subdirectory contains any.
func (in Inputs) busiestDir() string {
	counts := map[string]int{}
	for _, name := range in.paths() {
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
			if !strings.Contains(dir, "*") { // a probed pattern's directory isn't one that Read could name
				counts[dir]++
			}
		}
	}

	// A directory sorts after its parent, so the inner one wins if both contain the same paths.
	busiest := "."
	for _, dir := range slices.Sorted(maps.Keys(counts)) {
		if counts[dir] >= counts[busiest] {
			busiest = dir
		}
	}
	return busiest
}

// withWholeDir returns inputs that select all of dir, in place of the paths inside it.
func (in Inputs) withWholeDir(dir string) Inputs {
	isInside := func(name string) bool { return dir == "." || strings.HasPrefix(name+"/", dir+"/") }
	outside := func(names []string) []string { return slices.DeleteFunc(slices.Clone(names), isInside) }

	return Inputs{
		Read:     append(outside(in.Read), dir),
		Listed:   outside(in.Listed),
		Probed:   outside(in.Probed),
		Patterns: in.Patterns,
	}
}
