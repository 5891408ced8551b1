package folder

import (
	"os"
	"path"
	"path/filepath"
	"slices"

	"berth/runtime/archive"
)

// skipResults removes downloaded job results from the selection, so that they aren't uploaded again. It also removes
// the directories that become empty as a result. Each download leaves a manifest, a file that lists the name and
// version of each result, and manifests holds the paths of those files. A result stays in the upload if the user has
// changed it or explicitly asked for it.
func (s *Selection) skipResults(manifests []string, rules *ignoreRules) {
	if len(manifests) == 0 {
		return
	}

	type result struct{ file, version string }
	listed := map[result]bool{}

	// These sets hold the directories that contain a skipped entry, and those that contain a kept entry.
	hasSkipped := map[string]bool{}
	hasKept := map[string]bool{}
	for _, manifest := range manifests {
		dir := filepath.Dir(manifest)
		hasSkipped[dir] = true // the manifest itself is never uploaded

		root, err := os.OpenRoot(dir)
		if err != nil {
			continue // without the manifest, the results are uploaded like any other file
		}
		for name, version := range archive.LoadManifest(root, filepath.Base(manifest)) {
			listed[result{filepath.Join(dir, name), version}] = true
		}
		root.Close()
	}

	// Go backward, so that each directory is visited after its contents. A directory is skipped if something in it was
	// skipped and nothing was kept.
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

	// An entry is selected only as long as it has a path in the archive.
	s.Entries = slices.DeleteFunc(s.Entries, func(e Entry) bool { return s.archivePaths[e.File] == "" })

	// Only report the topmost skipped files and directories.
	for _, e := range slices.Backward(skipped) {
		parentKept := path.Dir(e.Name) == "." || s.archivePaths[filepath.Dir(e.File)] != ""
		if parentKept {
			s.Results = append(s.Results, e.Name)
		}
	}
}

// isRequested reports whether the user has explicitly asked to upload a file: either git tracks it, or a "!" pattern in
// a .berthignore matches the file or one of its parent directories.
func (r *ignoreRules) isRequested(file string, isDir bool) bool {
	name := r.key(file)
	if r.repositories[filepath.Dir(file)].tracked[name] {
		return true
	}

	if isDir {
		name += "/"
	}

	// Walk up through the directories whose ignore rules have been read.
	for r.repositories[filepath.Dir(file)] != nil && file != filepath.Dir(file) {
		if r.berthIgnore.MatchDetail(name).Negate {
			return true
		}
		file = filepath.Dir(file)
		name = r.key(file) + "/"
	}
	return false
}
