// Package durablefile writes small files so that they survive a power failure.
package durablefile

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"berth/internal/platform"
)

// Write creates or replaces a file that only this user can read. After a power failure, the file contains either its
// old content or all of the new content.
func Write(path string, data []byte) error {
	return WriteFrom(path, func(w io.Writer) error {
		if _, err := w.Write(data); err != nil {
			return fmt.Errorf("write %s: %w", path, err)
		}
		return nil
	})
}

// Update is like Write, but does nothing if the content is unchanged. In that case it needs no sync or free disk space.
func Update(path string, data []byte) error {
	if old, err := os.ReadFile(path); err == nil && bytes.Equal(old, data) {
		return nil
	}
	return Write(path, data)
}

// WriteFrom is like Write, but gets the content by calling write. If write fails, the old file is left unchanged.
func WriteFrom(path string, write func(io.Writer) error) error {
	f, err := platform.CreatePrivate(path + ".new-" + rand.Text()[:10])
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	defer os.Remove(f.Name()) //nolint:errcheck // after the rename there is no such file

	if err := write(f); err != nil {
		return errors.Join(err, f.Close())
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}

	if err := os.Rename(f.Name(), path); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	if err := SyncDir(filepath.Dir(path)); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}

// SyncDir makes the creation, renaming and deletion of files in a directory survive a power failure.
func SyncDir(path string) error {
	if platform.IsWindows { // Windows refuses to sync a directory that's open for reading
		return nil
	}

	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
