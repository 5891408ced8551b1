//go:build !linux

package archive

import "archive/tar"

// addFile adds a regular file with an entry's content and modification time. Only Linux supports unnamed files, so
// killing the process here can leave a partial file under a temporary name.
func (u *unpacker) addFile(name string, entry *tar.Header) error {
	return u.replace(name, func(temporary string) error { return u.addNamedFile(temporary, entry) })
}
