package archive

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"
)

// This file replaces and deletes files during a sync (see sync.go) without losing edits that another process makes at
// the same time. Edits are detected by comparing versions, which are content hashes. Linux has no conditional rename,
// so a sync moves a file out of the way, checks it again, and puts it back if it was modified. An unmodified file is
// "retired": it's kept until the next sync, in case a write was still under way. DESIGN.md describes the steps.

// maxReplacedBytes is the size of the largest file that retire keeps until the next sync.
const maxReplacedBytes = 16 << 20

// replace moves a newly received entry from its temporary path, staged, to name, and reports whether it did. current is
// the version that the caller found at name, or "" if nothing was there, and version is the new entry's version. If
// name has changed since the caller looked, replace leaves it alone. Either way, it disposes of staged.
func (s *syncer) replace(staged, name, current, version string) (done bool, err error) {
	root := s.u.root

	// Directories may be removed or replaced below, so clear the unpacker's directory caches.
	s.u.closeDir()
	s.u.checked = ""

	onlyFiles := current != dirVersion && version != dirVersion
	if current != "" && onlyFiles {
		return s.swapFiles(staged, name, current, version)
	}

	// The path is new, or a directory is involved. Delete whatever is there, and then rename.
	if current != "" {
		if discarded := s.discard(name, current); !discarded {
			return false, s.remove(staged)
		}
	}
	if err := renameIfFree(root, staged, name); err != nil {
		return false, s.abandon(staged, err)
	}
	return true, nil
}

// swapFiles does the work of replace when both the old and the new entry are files.
func (s *syncer) swapFiles(staged, name, current, version string) (done bool, err error) {
	root := s.u.root
	if err := exchange(root, staged, name); err != nil {
		return false, s.abandon(staged, err)
	}

	// The old file is now at staged. It's no longer needed if nobody has modified it.
	if s.canDrop(staged, current) {
		s.retire(staged, name, current)
		return true, nil
	}

	// The old file was modified, so swap it back. If the swap fails, or if the new file was also modified while it was
	// in place, then staged holds somebody's changes and must be kept.
	err = exchange(root, staged, name)
	if err != nil || !s.isUntouched(staged, version) {
		return false, s.rescue(staged, name)
	}
	s.retire(staged, name, version)
	return false, nil
}

// abandon removes a staged entry that couldn't be moved into place because of moveErr. If somebody has just created or
// deleted the destination, that's a conflict rather than an error.
func (s *syncer) abandon(staged string, moveErr error) error {
	removeErr := s.remove(staged)
	if errors.Is(moveErr, fs.ErrExist) || errors.Is(moveErr, fs.ErrNotExist) {
		return removeErr
	}
	return moveErr
}

// discard deletes an empty directory, or a file that still has the version current, which the caller found earlier. It
// reports whether it deleted anything.
func (s *syncer) discard(name, current string) bool {
	if current == dirVersion {
		return s.remove(name) == nil
	}

	aside := conflictName(name)
	if err := s.u.root.Rename(name, aside); err != nil {
		return false
	}
	if !s.canDrop(aside, current) {
		// The file was modified since the caller checked it, so put it back.
		_ = renameIfFree(s.u.root, aside, name) // if the name was taken again, both files stay
		return false
	}

	s.retire(aside, name, current)
	return true
}

// canDrop reports whether a file that was moved out of the way can be deleted: either it contains no changes that would
// be lost, or the policy is to overwrite them.
func (s *syncer) canDrop(file, version string) bool {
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
	base := fmt.Sprintf("%.40s.berth-conflict-%.8s", path.Base(name), rand.Text())
	return path.Join(path.Dir(name), base)
}

// rescue preserves a modified file by moving it next to name, as a conflicting copy.
func (s *syncer) rescue(file, name string) error {
	return s.u.root.Rename(file, conflictName(name))
}

// replacedDir returns the directory where retired files wait for the next sync.
func (s *syncer) replacedDir() string { return s.basePath + ".replaced" }

// retire moves a file that used to be at name into replacedDir, where it stays until the next sync in case it has
// writers that hasWriter can't see. The file was unmodified when it was last checked, so if it can't be kept, retire
// deletes it.
func (s *syncer) retire(file, name, version string) {
	root := s.u.root

	// A forced sync doesn't preserve changes, and replacing a large file should free its space right away.
	info, err := root.Lstat(file)
	if err != nil || s.policy == Force || info.Size() > maxReplacedBytes {
		_ = s.remove(file) // a leftover is harmless
		return
	}

	// sweepReplaced reads the version and the original name back from the filename.
	kept := fmt.Sprintf("%s %.8s %.40s", version, rand.Text(), path.Base(name))
	err = root.MkdirAll(s.replacedDir(), fs.ModePerm)
	if err == nil {
		err = root.Rename(file, path.Join(s.replacedDir(), kept))
	}
	if err != nil {
		_ = s.remove(file) // a leftover is harmless
	}
}

// sweepReplaced deletes the files that the previous sync retired. If a file has been modified since, it's moved into
// the synced directory, dir, as a conflicting copy instead. Errors are ignored, because the next sync tries again.
func (s *syncer) sweepReplaced(dir string) {
	entries, _ := fs.ReadDir(s.u.root.FS(), s.replacedDir())
	for _, entry := range entries {
		file := path.Join(s.replacedDir(), entry.Name())
		parts := strings.SplitN(entry.Name(), " ", 3) // retire names files "VERSION RANDOM NAME"
		version := parts[0]
		originalName := parts[len(parts)-1]

		if s.isUntouched(file, version) {
			_ = s.remove(file)
		} else {
			_ = s.rescue(file, path.Join(dir, originalName))
		}
	}
}

// exchangeInSteps swaps two files on a filesystem that can't do so atomically. berth's own volumes never need it.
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
