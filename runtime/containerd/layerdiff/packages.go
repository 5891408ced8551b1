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
func findPackages() (found []string) {
	queue := []string{"."}
	for i := 0; i < len(queue) && len(found) < maxReported; i++ {
		dir := queue[i]
		subdirs := listSubdirs(dir)
		_, err := os.Lstat(path.Join(dir, "pyvenv.cfg"))
		isOfUser := dir == ".local/lib" && slices.ContainsFunc(subdirs, func(sub string) bool { return strings.HasPrefix(path.Base(sub), "python") })
		switch {
		case err == nil || isOfUser || slices.Contains(subdirs, path.Join(dir, "conda-meta")):
			found = append(found, dir)
		case dir != ".cache" && strings.Count(dir, "/")+1 < maxSearchDepth:
			queue = append(queue, subdirs[:min(len(subdirs), maxSearchedDirs-len(queue))]...)
		}
	}
	return found
}

// listSubdirs returns the sorted paths of some subdirectories. Errors are ignored, because the search is only for a hint.
func listSubdirs(dir string) (subdirs []string) {
	file, err := os.OpenFile(dir, os.O_RDONLY|unix.O_DIRECTORY, 0) // #nosec G304 -- below the root directory of this process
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
