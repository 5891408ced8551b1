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

// ReadOrCreate returns a file's contents. A missing file is first created atomically, with the contents that generate
// returns, and is readable only by this user. If two processes create the file at the same time, both get the same
// contents.
func ReadOrCreate(file string, generate func() string) (string, error) {
	existing, err := os.ReadFile(file)
	if !errors.Is(err, fs.ErrNotExist) {
		return string(existing), err
	}

	// Write a draft and link it into place. Unlike a rename, a hard link can't replace a file that another process has
	// created in the meantime.
	draft := file + "." + rand.Text()
	defer func() { _ = os.Remove(draft) }()

	if err := WritePrivate(draft, []byte(generate())); err != nil {
		return "", err
	}
	if err := os.Link(draft, file); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}

	created, err := os.ReadFile(file)
	return string(created), err
}
