package setupcache

import (
	"maps"
	"path"
	"strings"
)

// A document is a file that setups normally have no use for, such as a figure. Adding one shouldn't rerun a setup, so
// this file removes documents from an upload before its digest is computed.

// documentExtensions are those of notes, figures, data and results. Build tools don't search for such files, though
// they may copy them along with everything else in a directory.
var documentExtensions = setOf(strings.Fields(
	".md .rst .pdf .tex .ipynb .log .png .jpg .jpeg .gif .svg .csv .tsv .jsonl .parquet .npy .npz .pt .ckpt .safetensors"))

// topLevelExtensions are those of files that count as documents only in the project's top directory. In any other
// directory, adding the first script can turn it into a package.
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
	// Find the directories that the setup may be copying whole, and the kinds of files that it may be searching for.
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

		// Reading any file in a subdirectory suggests a copy. In the top directory, it's normal to read a requirements
		// file or a README, so only source code or berth.yaml does.
		isSource := kind.extension == ".py" && !hasConventionalName(name)
		if kind.dir != "." || isSource || name == "berth.yaml" {
			copied[kind.dir] = true
		}
	}

	// A document matters if the setup used it or others of its kind, or may be copying a directory that it's in.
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
