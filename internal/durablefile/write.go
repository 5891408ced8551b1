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

// Write creates or replaces a file that only this user can read. After a power failure the file has
// either its old content or all of the new content.
func Write(path string, data []byte) error {
	return WriteFrom(path, func(w io.Writer) error {
		if _, err := w.Write(data); err != nil {
			return fmt.Errorf("write %s: %w", path, err)
		}
		return nil
	})
}

// Update is Write for a file that rarely changes. If the content is the same, it needs neither a sync nor free space.
func Update(path string, data []byte) error {
	if old, err := os.ReadFile(path); err == nil && bytes.Equal(old, data) {
		return nil
	}
	return Write(path, data)
}

// WriteFrom is Write for content that a function writes. After an error of the function, the old file is unchanged.
func WriteFrom(path string, write func(io.Writer) error) error {
	f, err := platform.CreatePrivate(path + ".new-" + rand.Text()[:10])
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	defer os.Remove(f.Name()) //nolint:errcheck // after the rename there is no such file

	if err := write(f); err != nil {
		return errors.Join(err, f.Close())
	}

	err = errors.Join(f.Sync(), f.Close())
	if err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err == nil {
		err = SyncFolder(filepath.Dir(path))
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}

// SyncFolder makes sure that created, renamed and deleted files of a folder survive a power failure.
func SyncFolder(path string) error {
	if platform.IsWindows { // refuses to sync a folder that is open for reading
		return nil
	}
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
