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

// ReadOrCreate returns the content of a file. If the file is missing, ReadOrCreate creates it atomically with the
// result of text, readable only by this user. If another process creates the file first, the content of that process
// wins.
func ReadOrCreate(file string, text func() string) (string, error) {
	old, err := os.ReadFile(file)
	if !errors.Is(err, fs.ErrNotExist) {
		return string(old), err
	}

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
