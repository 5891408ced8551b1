package archive

import (
	"archive/tar"
	"fmt"
	"path"
	"strings"
	"unicode"
)

// maxPath is the longest path that Linux accepts. It also bounds the depth of directories.
const maxPath = 4095

// skipReason returns why an entry shouldn't be unpacked, or "" if it should.
func (u *unpacker) skipReason(name string, entry *tar.Header) string {
	switch entry.Typeflag {
	case tar.TypeReg, tar.TypeDir, tar.TypeSymlink, tar.TypeLink, tar.TypeGNUSparse:
		// These types are supported.
	default:
		return "not a file, directory or symlink"
	}

	switch {
	case len(name) > maxPath:
		return "path too long"
	case u.Trusted:
		return "" // the remaining rules only apply to untrusted archives
	case strings.ContainsFunc(name, unicode.IsControl):
		return "name contains control characters"
	case entry.Typeflag == tar.TypeLink || entry.Typeflag == tar.TypeGNUSparse || isSparse(entry):
		// A tiny archive could contain a sparse file that fills the disk.
		return "hard links and sparse files aren't supported"
	case entry.Typeflag == tar.TypeSymlink && !IsInside(name, entry.Linkname):
		return fmt.Sprintf("symlink target %.200q is outside the copied directory", entry.Linkname)
	}
	return ""
}

// isSparse reports whether a regular file is stored in PAX sparse format.
func isSparse(entry *tar.Header) bool {
	for key := range entry.PAXRecords {
		if strings.HasPrefix(key, "GNU.sparse.") {
			return true
		}
	}
	return false
}

// IsInside reports whether a symlink's target stays inside the directory being copied. link is the symlink's own path,
// relative to that directory.
//
// The link's parent directories are never symlinks, so each leading ".." in the target goes up exactly one level. A
// ".." after another name is rejected, because that name could be a symlink to anywhere in the directory.
func IsInside(link, target string) bool {
	if path.IsAbs(target) {
		return false
	}

	// Strip the leading ".." elements, and reject any that remain.
	rest := target + "/"
	for strings.HasPrefix(rest, "../") {
		rest = rest[len("../"):]
	}
	if strings.Contains("/"+rest, "/../") {
		return false
	}

	resolved := path.Join(path.Dir(link), target)
	return isLocal(resolved)
}

// isLocal reports whether a cleaned archive path stays inside its directory. Unlike filepath.IsLocal, it behaves the
// same on all systems.
func isLocal(name string) bool {
	return !path.IsAbs(name) && !strings.HasPrefix(name+"/", "../")
}
