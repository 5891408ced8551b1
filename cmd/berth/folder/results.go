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

	listed := readListedResults(manifests)

	// These sets hold the directories that contain a skipped entry, and those that contain a kept entry.
	hasSkipped := map[string]bool{}
	hasKept := map[string]bool{}
	for _, manifest := range manifests {
		hasSkipped[filepath.Dir(manifest)] = true // the manifest itself is never uploaded
	}

	// Go backward, so that each directory is visited after its contents. A directory is skipped if something in it was
	// skipped and nothing was kept.
	var skipped []Entry
	for _, e := range slices.Backward(s.Entries) {
		fromDownload := hasSkipped[e.File] || listed[listedResult{e.File, archive.ResultVersion(e.Info)}]
		skip := fromDownload && !hasKept[e.File] && !rules.isRequested(e.File, e.Info.IsDir())
		parent := filepath.Dir(e.File)
		if !skip {
			hasKept[parent] = true
			continue
		}
		hasSkipped[parent] = true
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

// listedResult is a downloaded file and the version that its manifest lists. A changed file has a different version.
type listedResult struct{ file, version string }

// readListedResults returns the set of results in the manifests at the given paths.
func readListedResults(manifests []string) map[listedResult]bool {
	listed := map[listedResult]bool{}
	for _, manifest := range manifests {
		dir := filepath.Dir(manifest)
		root, err := os.OpenRoot(dir)
		if err != nil {
			continue // without the manifest, the results are uploaded like any other file
		}
		for name, version := range archive.LoadManifest(root, filepath.Base(manifest)) {
			listed[listedResult{filepath.Join(dir, name), version}] = true
		}
		root.Close()
	}
	return listed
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
