package archive

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"
)

// Linux has no conditional rename, so a sync moves a file out of the way, checks it again, and puts it back if it was
// modified. DESIGN.md describes the steps.

// maxReplacedBytes is the size of the largest file that's kept until the next sync.
const maxReplacedBytes = 16 << 20

// replace moves staged, whose version is version, to name, provided that name's version is still current. It reports
// whether it did so. Either way, it disposes of staged.
func (s *syncer) replace(staged, name, current, version string) (done bool, err error) {
	root := s.u.root
	s.u.closeDir()
	s.u.checked = ""

	// A new path has nothing to be exchanged with, and directories aren't exchanged. Clear the way and rename instead.
	if current == "" || current == dirVersion || version == dirVersion {
		if current != "" && !s.discard(name, current) {
			return false, s.remove(staged)
		}
		if err = renameIfFree(root, staged, name); err == nil {
			return true, nil
		}
	} else if err = exchange(root, staged, name); err == nil {
		if done = s.mayDrop(staged, current); !done && (exchange(root, staged, name) != nil || !s.isUntouched(staged, version)) {
			return false, s.rescue(staged, name)
		}
		if done {
			version = current
		}
		s.retire(staged, name, version)
		return done, nil
	}

	if errors.Is(err, fs.ErrExist) || errors.Is(err, fs.ErrNotExist) { // created or deleted just now
		err = nil
	}
	return false, cmp.Or(err, s.remove(staged))
}

// discard deletes an empty directory, or a file that still has the version current.
func (s *syncer) discard(name, current string) bool {
	if current == dirVersion {
		return s.remove(name) == nil
	}

	aside := conflictName(name)
	if s.u.root.Rename(name, aside) != nil {
		return false
	}
	if !s.mayDrop(aside, current) {
		// The file was modified since the caller checked it, so put it back.
		_ = renameIfFree(s.u.root, aside, name) // if the name was taken again, both files stay
		return false
	}

	s.retire(aside, name, current)
	return true
}

// mayDrop reports whether a file that was moved out of the way can be deleted: either it contains no changes that would
// be lost, or the policy is to overwrite them.
func (s *syncer) mayDrop(file, version string) bool {
	return s.policy == Force || s.isUntouched(file, version)
}

// isUntouched reports whether a file matches version and isn't open for writing. Hashing takes time, so it checks for
// writers both before and after.
func (s *syncer) isUntouched(file, version string) bool {
	return !hasWriter(s.u.root, file) && s.versionOf(file) == version && !hasWriter(s.u.root, file)
}

// conflictName returns a random name next to name for a conflicting copy. It truncates long names so that the result is
// a valid filename.
func conflictName(name string) string {
	return path.Join(path.Dir(name), fmt.Sprintf("%.40s.berth-conflict-%.8s", path.Base(name), rand.Text()))
}

func (s *syncer) rescue(file, name string) error { return s.u.root.Rename(file, conflictName(name)) }

// replacedDir returns the directory where retired files wait for the next sync.
func (s *syncer) replacedDir() string { return s.basePath + ".replaced" }

// retire keeps a file that used to be at name until the next sync, in case it has writers that hasWriter can't see. The
// file was unmodified when it was last checked, so retire deletes it if it can't be kept.
func (s *syncer) retire(file, name, version string) {
	root := s.u.root
	kept := path.Join(s.replacedDir(), fmt.Sprintf("%s %.8s %.40s", version, rand.Text(), path.Base(name)))
	info, err := root.Lstat(file)
	if err != nil || s.policy == Force || info.Size() > maxReplacedBytes || root.MkdirAll(s.replacedDir(), fs.ModePerm) != nil || root.Rename(file, kept) != nil {
		_ = s.remove(file) // a leftover is harmless
	}
}

// sweepReplaced deletes the files that the previous sync retired, except for any that have been modified since, which
// it moves into dir. It ignores errors, because the next sync tries again.
func (s *syncer) sweepReplaced(dir string) {
	entries, _ := fs.ReadDir(s.u.root.FS(), s.replacedDir())
	for _, e := range entries {
		file := path.Join(s.replacedDir(), e.Name())
		parts := strings.SplitN(e.Name(), " ", 3)
		if s.isUntouched(file, parts[0]) {
			_ = s.remove(file)
		} else {
			_ = s.rescue(file, path.Join(dir, parts[len(parts)-1]))
		}
	}
}

// exchangeInSteps swaps two files on a filesystem that can't do so atomically. Volumes don't need it.
func exchangeInSteps(root *os.Root, a, b string) error {
	aside := conflictName(b)
	if err := root.Rename(b, aside); err != nil {
		return err
	}
	if err := renameAfterCheck(root, a, b); err != nil {
		return err
	}
	return root.Rename(aside, a)
}

// renameAfterCheck renames a file unless the destination exists, on a filesystem that can't do so atomically.
func renameAfterCheck(root *os.Root, from, to string) error {
	if _, err := root.Lstat(to); err == nil {
		return fs.ErrExist
	}
	return root.Rename(from, to)
}
