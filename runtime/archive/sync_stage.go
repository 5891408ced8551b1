package archive

import (
	"archive/tar"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"syscall"
	"time"
)

// A sync that fails halfway would leave a mix of two versions of a project. So it first receives every entry into a
// staging directory, which is when a volume can fill up or a connection can break. Only then does it delete and rename.

// stagedEntry is a file, symlink or empty directory in the staging directory.
type stagedEntry struct {
	file    string // where it is now
	name    string // where it belongs
	version string
}

func (s *syncer) stageDir() string { return s.basePath + ".staged" }

// clearStage deletes the staging directory, including anything that a killed sync has left there.
func (s *syncer) clearStage() {
	s.u.closeDir()
	s.u.checked = ""
	_ = s.u.root.RemoveAll(s.stageDir()) // the next sync tries again
}

// stage unpacks an entry into the staging directory.
func (s *syncer) stage(name string, entry *tar.Header) error {
	file := path.Join(s.stageDir(), rand.Text())
	s.u.content.Reset()
	err := s.u.create(file, entry)
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		return pathErr.Err // the staged name means nothing to the user
	}
	if err != nil {
		return err
	}

	version := contentVersion(entry.FileInfo().Mode(), entry.Linkname, s.u.content)
	s.staged = append(s.staged, stagedEntry{file: file, name: name, version: version})
	return nil
}

// finish applies the staged changes and saves the base. receiveErr is why the archive is incomplete, or nil.
func (s *syncer) finish(receiveErr error) error {
	// The base is saved even after an error, because some files may already have been replaced.
	if s.policy == Initial {
		return errors.Join(receiveErr, s.saveBase())
	}

	if receiveErr == nil {
		receiveErr = s.checkSpace()
	}
	if receiveErr != nil {
		s.clearStage()
		return fmt.Errorf("nothing was changed: %w", receiveErr)
	}

	applyErr := s.apply()
	s.clearStage()

	saveErr := s.saveBase()
	if errors.Is(saveErr, syscall.ENOSPC) {
		// Only now do the deleted files free their space.
		s.sweepReplaced(s.dir)
		saveErr = s.saveBase()
	}
	return errors.Join(applyErr, saveErr)
}

// checkSpace returns an error unless there's enough space left for the new base, and for the directories to grow. A sync
// that only deletes needs none.
func (s *syncer) checkSpace() error {
	const (
		spareBytes = 64 << 10
		entryBytes = 128 // for a line of the base and a directory entry, apart from the name
	)
	if len(s.staged) == 0 {
		return nil
	}

	size := spareBytes + len(s.base.Encode())
	for _, entry := range s.staged {
		size += entryBytes + 2*len(entry.name)
	}

	probe := path.Join(s.stageDir(), rand.Text())
	if err := s.u.root.WriteFile(probe, make([]byte, size), 0o600); err != nil {
		return fmt.Errorf("check for free space: %w", err)
	}
	return s.u.root.Remove(probe)
}

// apply makes the changes that have been received, except for those that conflict.
func (s *syncer) apply() error {
	for _, name := range s.deleted {
		s.delete(name)
	}

	for _, entry := range s.staged {
		if !s.isReachable(entry.name) {
			continue
		}

		// An entry can only be exchanged with another in the same directory.
		sibling := path.Join(path.Dir(entry.name), ".berth-"+rand.Text())
		if err := s.moveFromStage(entry.file, sibling); err != nil {
			return fmt.Errorf("copy %q: %w", entry.name, err)
		}
		if err := s.install(sibling, entry.name, entry.version); err != nil {
			return fmt.Errorf("copy %q: %w", entry.name, err)
		}
	}
	return nil
}

// moveFromStage moves a staged entry to a new name, and creates the missing parents.
func (s *syncer) moveFromStage(from, to string) error {
	root := s.u.root
	if err := s.u.makeDir(path.Dir(to), fs.ModePerm); err != nil {
		return err
	}
	err := root.Rename(from, to)
	if !errors.Is(err, syscall.EXDEV) {
		return err
	}

	// The destination is on another filesystem, such as a share that's mounted inside the project.
	info, err := root.Lstat(from)
	switch {
	case err != nil:
		return err
	case info.IsDir():
		return root.Mkdir(to, info.Mode().Perm())
	case !info.Mode().IsRegular():
		return duplicate(root, from, to)
	}
	if err := copyToNewFile(root, from, to); err != nil {
		return err
	}
	if err := root.Chtimes(to, time.Time{}, info.ModTime()); err != nil {
		return err
	}
	return root.Chmod(to, info.Mode().Perm())
}

// endDetector notices a read beyond the end of r. A tar reader stops at an archive's end marker, so such a read means
// that the archive was cut off. If that happens between two entries, the tar reader itself reports no error.
type endDetector struct {
	r     io.Reader
	ended bool
}

func (d *endDetector) Read(p []byte) (int, error) {
	n, err := d.r.Read(p)
	d.ended = d.ended || (n == 0 && errors.Is(err, io.EOF))
	return n, err
}
