package setupcache

import (
	"path"
	"strings"
)

// Python's installers list most of a project's directories, to find its packages and any wheels. This file says what
// they can make of such a listing. It doesn't hold for other programs, or for a project's own build script.

var (
	// documentExtensions are those of notes, figures, data and results.
	documentExtensions = setOf(strings.Fields(
		".md .rst .pdf .tex .ipynb .log .png .jpg .jpeg .gif .svg .csv .tsv .jsonl .parquet .npy .npz .pt .ckpt .safetensors"))

	// topLevelExtensions are those of files that don't matter in the project's top directory. In any other directory,
	// the first script can turn it into a package.
	topLevelExtensions = setOf([]string{".py", ".sh", ".berthignore"})

	// archiveExtensions are those of the packages that --find-links chooses from.
	archiveExtensions = setOf(strings.Fields(".whl .zip .tar .gz .tgz .bz2 .xz .conda .html"))

	// conventionalNames holds the names by which installers look up files.
	conventionalNames = setOf(append(ProjectFiles(),
		"__init__.py", "__about__.py", "__version__.py", "_version.py", "version.py"))
)

// HasConventionalName reports whether installers look for a file by its exact name.
func HasConventionalName(name string) bool { return conventionalNames[path.Base(name)] }

// kindForInstallers returns the part of a file's name that an installer may act on. That's usually the extension, so
// adding loss.py next to model.py changes nothing. seen is false if installers ignore the file altogether.
func kindForInstallers(name string) (kind string, seen bool) {
	extension := path.Ext(name)
	switch {
	case HasConventionalName(name) || archiveExtensions[extension] || extension == "": // "" may be a link to a directory
		return path.Base(name), true
	case documentExtensions[extension] || (path.Dir(name) == "." && topLevelExtensions[extension]):
		return "", false
	}
	return "*" + extension, true
}
