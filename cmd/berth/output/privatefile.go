package output

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"berth/internal/durablefile"
)

// WritePrivate creates or replaces a file that only this user can read, and creates the file's directory.
func WritePrivate(file string, text []byte) error {
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return err
	}
	return durablefile.Write(file, text)
}

// ReadOrCreate returns a file's contents. If the file is missing, it first creates it atomically from text, readable
// only by this user. If another process creates the file at the same time, both get the same contents.
func ReadOrCreate(file string, text func() string) (string, error) {
	old, err := os.ReadFile(file)
	if !errors.Is(err, fs.ErrNotExist) {
		return string(old), err
	}

	// Unlike a rename, a hard link fails if the file exists by then.
	draft := file + "." + rand.Text()
	defer func() { _ = os.Remove(draft) }()

	if err := WritePrivate(draft, []byte(text())); err != nil {
		return "", err
	}
	if err := os.Link(draft, file); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}

	created, err := os.ReadFile(file)
	return string(created), err
}
