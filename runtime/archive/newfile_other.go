//go:build !linux

package archive

import "archive/tar"

// addFile adds a regular file with the content and the modification time of an entry. Only Linux has files without a name,
// so a killed program leaves an incomplete file under a temporary name.
func (u *unpacker) addFile(name string, entry *tar.Header) error {
	return u.replace(name, func(temporary string) error { return u.addNamedFile(temporary, entry) })
}
