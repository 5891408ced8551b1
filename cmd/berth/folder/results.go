package folder

import (
	"os"
	"path"
	"path/filepath"
	"slices"

	"berth/runtime/archive"
)

// skipResults removes downloaded job results from the selection, along with the directories that this leaves empty.
// lists holds the paths of the files that list those results. A result stays in the upload if the user has changed it
// or explicitly asked for it.
func (s *Selection) skipResults(lists []string, rules *ignoreRules) {
	if len(lists) == 0 {
		return
	}

	type result struct{ file, version string }
	listed := map[result]bool{}

	// These are the directories in which something was skipped or kept.
	hasSkipped := map[string]bool{}
	hasKept := map[string]bool{}

	for _, list := range lists {
		dir := filepath.Dir(list)
		hasSkipped[dir] = true

		root, err := os.OpenRoot(dir)
		if err != nil {
			continue // without the list, the results are uploaded like any other file
		}
		for name, version := range archive.LoadManifest(root, filepath.Base(list)) {
			listed[result{filepath.Join(dir, name), version}] = true
		}
		root.Close()
	}

	// Go backward, so that a directory comes after its contents.
	var skipped []Entry
	for _, e := range slices.Backward(s.Entries) {
		isResult := hasSkipped[e.File] || listed[result{e.File, archive.ResultVersion(e.Info)}]
		if !isResult || hasKept[e.File] || rules.isRequested(e.File, e.Info.IsDir()) {
			hasKept[filepath.Dir(e.File)] = true
			continue
		}
		hasSkipped[filepath.Dir(e.File)] = true
		skipped = append(skipped, e)
		delete(s.archivePaths, e.File)
	}
	s.Entries = slices.DeleteFunc(s.Entries, func(e Entry) bool { return s.archivePaths[e.File] == "" })

	// Only report the topmost skipped files and directories.
	for _, e := range slices.Backward(skipped) {
		if path.Dir(e.Name) == "." || s.archivePaths[filepath.Dir(e.File)] != "" {
			s.Results = append(s.Results, e.Name)
		}
	}
}

// isRequested reports whether git tracks a file, or a .berthignore includes it or one of its directories.
func (r *ignoreRules) isRequested(file string, isDir bool) bool {
	name := r.key(file)
	if r.repositories[filepath.Dir(file)].tracked[name] {
		return true
	}

	if isDir {
		name += "/"
	}

	for r.repositories[filepath.Dir(file)] != nil && file != filepath.Dir(file) {
		if r.berthIgnore.MatchDetail(name).Negate {
			return true
		}
		file = filepath.Dir(file)
		name = r.key(file) + "/"
	}
	return false
}
