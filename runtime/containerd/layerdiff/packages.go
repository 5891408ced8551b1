package layerdiff

import (
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// The search for packages is kept short, because a data directory can contain millions of files.
const (
	maxSearchDepth   = 3 // deep enough for .conda/envs/NAME
	maxSearchedDirs  = 2000
	maxSearchedNames = 1000 // per directory
)

// findPackages searches the working directory, breadth first, for places where pip, uv or conda has installed packages.
// The caller has changed to the container's data directory. That directory isn't part of a saved image, so the result
// tells the user which packages the image will lack.
func findPackages() (found []string) {
	queue := []string{"."}
	for i := 0; i < len(queue) && len(found) < maxReported; i++ {
		dir := queue[i]
		subdirs := listSubdirs(dir)
		if hasPackages(dir, subdirs) {
			found = append(found, dir)
			continue
		}

		depth := strings.Count(dir, "/") + 1 // the number of elements in dir's path
		if dir != ".cache" && depth < maxSearchDepth {
			count := min(len(subdirs), maxSearchedDirs-len(queue))
			queue = append(queue, subdirs[:count]...)
		}
	}
	return found
}

// hasPackages reports whether dir is a virtual environment, a conda environment, or the target of `pip install --user`.
func hasPackages(dir string, subdirs []string) bool {
	if _, err := os.Lstat(path.Join(dir, "pyvenv.cfg")); err == nil {
		return true
	}
	if slices.Contains(subdirs, path.Join(dir, "conda-meta")) {
		return true
	}
	return dir == ".local/lib" && slices.ContainsFunc(subdirs, func(sub string) bool {
		return strings.HasPrefix(path.Base(sub), "python")
	})
}

// listSubdirs returns the sorted paths of the subdirectories among dir's first maxSearchedNames entries. It ignores
// errors, because the search only produces a hint.
func listSubdirs(dir string) (subdirs []string) {
	const flags = os.O_RDONLY | unix.O_DIRECTORY
	file, err := os.OpenFile(dir, flags, 0) // #nosec G304 -- below the root directory of this process
	if err != nil {
		return nil
	}
	defer file.Close()

	entries, _ := file.ReadDir(maxSearchedNames)
	for _, entry := range entries {
		if entry.IsDir() {
			subdirs = append(subdirs, path.Join(dir, entry.Name()))
		}
	}

	slices.Sort(subdirs)
	return subdirs
}
