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

// topLevelExtensions are those of other files that only matter at the top of a project if the setup reads their kind.
// Elsewhere, a directory's first script can make it a package.
var topLevelExtensions = setOf([]string{".py", ".sh", ".berthignore"})

// isDocument reports whether a file is one that setups normally have no use for.
func isDocument(name string) bool {
	kind := kindOf(name)
	looseScript := kind.dir == "." && topLevelExtensions[kind.extension] && !hasConventionalName(name)
	return documentExtensions[kind.extension] || looseScript
}

// withoutDocuments returns tree without the documents that can't matter to the setup. Nearly every setup lists the
// project's top directory, if only because Python does, and the first figure or script there shouldn't rerun it.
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
		readByName := hasConventionalName(name) || strings.HasPrefix(path.Base(name), "README")
		if !readByName {
			readKinds[kind] = true
		}

		isSource := kind.extension == ".py" && !hasConventionalName(name)
		if kind.dir != "." || isSource || name == "berth.yaml" {
			copied[kind.dir] = true
		}
	}

	matters := func(name string) bool {
		kind := kindOf(name)
		if !isDocument(name) || s.isRead(name) || readKinds[kind] || s.isProbed(name) {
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
