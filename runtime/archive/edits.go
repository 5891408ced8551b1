package archive

import (
	"archive/tar"
	"fmt"
	"io"
	"strings"
)

// maxNamedBackups limits how many backups a notice names.
const maxNamedBackups = 5

// keptEdits records the backups that a copy into a container has made.
type keptEdits struct {
	count int
	named []string // the first backups, quoted in ASCII, because the notice travels in an HTTP header
}

// UnpackInContainer unpacks an archive into a directory of the container that it's called in. The archive is trusted,
// because its sender can already run any command there.
//
// A replaced file is kept as NAME.~N~ (see backupfile.go). notice tells the user about such backups. It's empty if there
// are none, and is valid even after an error.
func UnpackInContainer(r io.Reader, dir string) (notice string, err error) {
	edits := &keptEdits{}
	options := Options{Trusted: true, Skip: func(*tar.Header, string) {}}
	_, err = unpackWith(r, dir, options, edits)
	if edits.count == 0 {
		return "", err
	}

	notice = "Replaced files in the instance; the earlier versions are now " + strings.Join(edits.named, ", ")
	if more := edits.count - len(edits.named); more > 0 {
		notice += fmt.Sprintf(" and %d more", more)
	}
	return notice, err
}

// createKeepingEdits is like create. In a container, it first backs up an existing file.
func (u *unpacker) createKeepingEdits(name string, entry *tar.Header) error {
	create := func() error { return u.create(name, entry) }
	if u.edits == nil || entry.Typeflag == tar.TypeDir {
		return create()
	}

	existing, err := u.root.Lstat(name)
	if err != nil || !isFileOrSymlink(existing) {
		return create()
	}

	backup, err := replaceWithBackup(u.root, name, create)
	if backup != "" {
		u.edits.count++
		if len(u.edits.named) < maxNamedBackups {
			u.edits.named = append(u.edits.named, fmt.Sprintf("%+.100q", backup))
		}
	}
	return err
}
