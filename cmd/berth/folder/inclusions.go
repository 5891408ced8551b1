package folder

import (
	"path"
	"slices"
	"strings"
)

// An inclusion is a "!" pattern in a .berthignore that names a path inside a directory, such as "!data/train.csv". The
// upload must enter that directory even if git ignores it, or it would never find the file.
type inclusion struct {
	scope string   // the directory of the .berthignore, as a key of ignoreRules
	dirs  []string // the pattern's elements without the last one, which can have wildcards
}

// findInclusions returns the inclusions in the text of a .berthignore. Patterns that match at any depth, such as
// "!*.csv" and "!**/train.csv", aren't among them, because they would search every ignored directory, such as .venv.
func findInclusions(text, scope string) (found []inclusion) {
	for line := range strings.Lines(strings.TrimPrefix(text, "\uFEFF")) {
		pattern, includes := strings.CutPrefix(strings.TrimRight(line, " \r\n"), "!")
		elements := strings.Split(strings.Trim(pattern, "/"), "/")
		if !includes || len(elements) < 2 || elements[0] == "**" {
			continue
		}

		// A final "**" stands for directories too.
		if last := len(elements) - 1; elements[last] != "**" {
			elements = elements[:last]
		}
		found = append(found, inclusion{scope: scope, dirs: elements})
	}
	return found
}

// passesThrough reports whether the inclusion could match something inside dir, which is a key of ignoreRules.
func (in inclusion) passesThrough(dir string) bool {
	relative, inScope := strings.CutPrefix(dir, in.scope+"/")
	if !inScope && in.scope != "" {
		return false
	}

	for i, name := range strings.Split(relative, "/") {
		if i == len(in.dirs) {
			return false
		}
		if in.dirs[i] == "**" {
			return true
		}
		if matches, _ := path.Match(in.dirs[i], name); !matches { // a malformed pattern matches nothing
			return false
		}
	}
	return true
}

// leadsToInclusion reports whether a .berthignore includes something inside dir.
func (r *ignoreRules) leadsToInclusion(dir string) bool {
	return slices.ContainsFunc(r.inclusions, func(in inclusion) bool { return in.passesThrough(r.key(dir)) })
}
