package setup

import (
	"io/fs"
	"path/filepath"
	"slices"
	"time"
)

// Files in these directories are side effects rather than part of what a setup installs.
var (
	scratchPaths = []string{"tmp", "var/cache", "var/log", "var/tmp"} // relative to the root directory
	scratchNames = []string{".cache", "__pycache__"}                  // anywhere
)

// walkInstalledFiles calls visit with the size in bytes and the change time of each file that a later setup would
// inherit if it started from this container's image. Those are the files in the root filesystem, and those in
// environments (directories of installed packages, such as .venv).
func (b *build) walkInstalledFiles(visit func(size int64, changed time.Time)) {
	skipped := []string{b.projectDir, b.dataDir(), b.stepsDir}
	for _, dir := range scratchPaths {
		skipped = append(skipped, filepath.Join(b.rootDir, dir))
	}

	for _, top := range append(b.findEnvironments(), b.rootDir) {
		walkFilesystem(top, func(name string, entry fs.DirEntry) (descend bool) {
			if entry.IsDir() {
				return !slices.Contains(skipped, name) && !slices.Contains(scratchNames, entry.Name())
			}
			if info, err := entry.Info(); err == nil {
				visit(info.Size(), changeTime(info))
			}
			return false
		})
	}
}

// findEnvironments returns the environments in the project and data directories, without following symlinks.
func (b *build) findEnvironments() []string {
	var found []string
	for _, top := range []string{b.projectDir, b.dataDir()} {
		walkFilesystem(top, func(name string, entry fs.DirEntry) (descend bool) {
			if entry.IsDir() && name != top && isEnvironment(name) {
				found = append(found, name)
				return false
			}
			return true
		})
	}
	return found
}

// walkFilesystem calls visit for everything under top, except other filesystems and entries that it can't read.
func walkFilesystem(top string, visit func(name string, entry fs.DirEntry) (descend bool)) {
	// WalkDir can't fail, because the callback never returns a real error.
	_ = filepath.WalkDir(top, func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return nil
		}
		if entry.IsDir() && name != top && isMountPoint(name) {
			return filepath.SkipDir
		}

		descend := visit(name, entry)
		if entry.IsDir() && !descend {
			return filepath.SkipDir
		}
		return nil
	})
}

func changeTime(info fs.FileInfo) time.Time { return time.Unix(statOf(info).Ctim.Unix()) }
