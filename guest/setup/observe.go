package setup

import (
	"errors"
	"os"
	"path"
	"strings"
	"syscall"

	"berth/model/setupcache"
)

// This file works out a setup's inputs: the uploaded files that its scripts read, the directories that they listed, and
// the paths whose existence they may have checked. A needless input only causes an extra rebuild, while a missed one
// lets a stale image be reused, so anything doubtful counts as an input.

// usedInputs returns the files that were read and the directories that were listed since the snapshot was taken. opened
// is the set of paths that watchOpens saw. Call usedInputs before this process reads anything in the tree, or its own
// reads will count too.
func (s *snapshot) usedInputs(opened map[string]bool) setupcache.Inputs {
	var used setupcache.Inputs
	var emptyFiles []string           // empty files that weren't opened
	skippedKinds := map[string]bool{} // the kindPattern of each other file that wasn't opened
	for name, e := range s.entries {
		switch {
		case e.isDir():
			if s.wasUsed(name) {
				used.Listed = append(used.Listed, name)
			}
		case opened[name] || s.wasUsed(name):
			used.Read = append(used.Read, name)
		case e.Size == 0:
			emptyFiles = append(emptyFiles, name)
		default:
			skippedKinds[kindPattern(name)] = true
		}
	}

	// tar archives an empty file without opening it, so an empty file counts as read if its directory was listed. But
	// if a similar file in that directory wasn't read, the directory wasn't archived, and the empty file doesn't
	// count.
	for _, name := range emptyFiles {
		if s.wasUsed(path.Dir(name)) && !skippedKinds[kindPattern(name)] {
			used.Read = append(used.Read, name)
		}
	}
	return used
}

// kindPattern returns the pattern for the files in name's directory that have its extension, such as src/*.py.
func kindPattern(name string) string { return path.Dir(name) + "/*" + path.Ext(name) }

// wasUsed reports whether the metadata of a file or directory shows that it was used since the snapshot was taken.
func (s *snapshot) wasUsed(name string) bool {
	before := s.entries[name]

	var after syscall.Stat_t
	if err := syscall.Lstat(path.Join(s.dir, name), &after); err != nil {
		return true // it was deleted or moved away
	}

	accessed := after.Atim != before.Atim
	replaced := after.Ino != before.Ino
	if accessed || replaced {
		return true
	}

	// A directory's change time moves whenever a file is created in it, which doesn't mean that it was listed.
	if before.isDir() {
		return false
	}

	// A hostile script could read a file and then put the access time back. That updates the change time, which no
	// process can set. Renaming the file or hard-linking it updates the change time too.
	return after.Ctim != before.Ctim
}

// checkReadTracking returns an error unless usedInputs can detect all three kinds of use on the filesystem that holds
// parent: opening a file, following a symlink and listing a directory. Mount options such as noatime hide some of them.
// It tries each one in a temporary directory.
func checkReadTracking(parent string) error {
	dir, err := os.MkdirTemp(parent, "")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir) //nolint:errcheck // harmless if it stays

	// Errors from creating or using the test files are ignored, because any failure shows up as a missing use below.
	_ = os.WriteFile(dir+"/file", []byte("x"), 0o600)
	_ = os.Symlink("file", dir+"/link")
	s, err := takeSnapshot(dir)
	if err != nil {
		return err
	}

	// Open the file through the symlink, and list the directory.
	stopWatching := s.watchOpens()
	if file, err := os.Open(dir + "/link"); err == nil { // #nosec G304 -- created above
		file.Close()
	}
	_, _ = os.ReadDir(dir)
	opened, err := stopWatching()
	if err != nil {
		return err
	}

	const wantUses = 3 // the file, the symlink and the directory
	used := s.usedInputs(opened)
	if len(used.Read)+len(used.Listed) != wantUses {
		return errors.New("the filesystem doesn't record reads")
	}
	return nil
}

// createdPaths returns the relative paths that the scripts created in the snapshot's tree. A new directory stands for
// everything in it. These paths are inputs because the scripts might behave differently if an upload already contained
// them. A generated lock file is one example.
func (s *snapshot) createdPaths(built *manifest) []string {
	var names []string
	for _, out := range built.Outputs {
		name, inTree := strings.CutPrefix(string(out.Path), s.dir+"/")
		if !inTree || s.has(name) {
			continue
		}

		parentExisted := s.has(path.Dir(name))
		if parentExisted {
			names = append(names, name)
		}
	}
	return names
}
