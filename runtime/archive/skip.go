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

// skipReason returns why an entry isn't unpacked, or "".
func (u *unpacker) skipReason(name string, entry *tar.Header) string {
	switch entry.Typeflag {
	case tar.TypeReg, tar.TypeDir, tar.TypeSymlink, tar.TypeLink, tar.TypeGNUSparse:
	default:
		return "not a file, directory or symlink"
	}

	switch {
	case len(name) > maxPath:
		return "path too long"
	case u.Trusted:
		return ""
	case strings.ContainsFunc(name, unicode.IsControl):
		return "name contains control characters"
	case entry.Typeflag == tar.TypeLink || entry.Typeflag == tar.TypeGNUSparse || isSparse(entry):
		// A short archive can have a sparse file that fills the disk.
		return "hard links and sparse files aren't supported"
	case entry.Typeflag == tar.TypeSymlink && !IsInside(name, entry.Linkname):
		return fmt.Sprintf("symlink target %.200q is outside the copied directory", entry.Linkname)
	}
	return ""
}

// isSparse reports whether a regular file is sparse in the format of a PAX archive.
func isSparse(entry *tar.Header) bool {
	for key := range entry.PAXRecords {
		if strings.HasPrefix(key, "GNU.sparse.") {
			return true
		}
	}
	return false
}

// IsInside reports whether the target of a symbolic link is below the destination directory. The parent directories of
// the link aren't links, so each ".." at the beginning of the target goes up exactly one level. A ".." after another
// name is refused, because that name may be a link to any path in the destination.
func IsInside(link, target string) bool {
	rest := target + "/"
	for strings.HasPrefix(rest, "../") {
		rest = rest[len("../"):]
	}
	return !path.IsAbs(target) && !strings.Contains("/"+rest, "/../") && isLocal(path.Join(path.Dir(link), target))
}

// isLocal reports whether a clean path of an archive stays in its directory. Unlike filepath.IsLocal, isLocal is the same on
// all systems.
func isLocal(name string) bool { return !path.IsAbs(name) && !strings.HasPrefix(name+"/", "../") }
