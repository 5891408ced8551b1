package setupcache

import (
	"maps"
	"path"
	"strings"
)

// documentExtensions are those of notes, figures, data and results. Build tools don't search for such files, though
// they may copy them along with everything else in a directory.
var documentExtensions = setOf(strings.Fields(
	".md .rst .pdf .tex .ipynb .log .png .jpg .jpeg .gif .svg .csv .tsv .jsonl .parquet .npy .npz .pt .ckpt .safetensors"))

// withoutDocuments returns tree without the documents that can't matter to the setup. Nearly every setup lists the
// project's top directory, if only because Python does, and the first figure or README there shouldn't rerun it.
func (s *selector) withoutDocuments(tree Tree) Tree {
	// A setup may be copying any directory in which it has read a file. At the top, reading a requirements file or a
	// README is normal, so only source code, or berth's own settings, suggest that.
	copied := map[string]bool{}
	readKinds := map[fileKind]bool{}
	for name := range tree {
		if !s.isRead(name) {
			continue
		}

		kind := kindOf(name)
		if !strings.HasPrefix(path.Base(name), "README") { // a package's metadata names it
			readKinds[kind] = true
		}

		isSource := kind.extension == ".py" && !hasConventionalName(name)
		if kind.dir != "." || isSource || name == "berth.yaml" {
			copied[kind.dir] = true
		}
	}

	matters := func(name string) bool {
		kind := kindOf(name)
		if !documentExtensions[kind.extension] || s.isRead(name) || readKinds[kind] || s.isProbed(name) {
			return true
		}
		for dir := kind.dir; dir != "."; dir = path.Dir(dir) {
			if copied[dir] || s.isProbed(dir) {
				return true
			}
		}
		return copied["."]
	}

	filtered := maps.Clone(tree)
	maps.DeleteFunc(filtered, func(name string, _ func() string) bool { return !matters(name) })
	return filtered
}
