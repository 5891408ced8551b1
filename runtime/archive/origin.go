package archive

import (
	"crypto/sha256"
	"fmt"
	"path"
)

// A copy may replace an earlier copy of the same file without a backup, because the user is asking for the newer
// version. A copy of another file may be the only one left. So copies record each file's origin (see Options.Origin):
// in the result list on the user's machine, and in the file's stamp in a container.

const (
	// originKeyPrefix and a file's name are the result list entry for the file's origin. A file without one is from the
	// list's source. Like sourceKey, it's an absolute path, so it can't collide with a file's entry.
	originKeyPrefix = "/origin/"
	// originRecord is the PAX record in which Relay passes on a file's origin.
	originRecord = "BERTH.origin"
)

// originHash identifies the file that has the path relPath in the copy of origin.
func originHash(origin, relPath string) string {
	return fmt.Sprintf("%.8x", sha256.Sum256([]byte(path.Join(origin, relPath))))
}

// listedOrigin returns the hash of the origin of a listed file.
func (l *ResultList) listedOrigin(name string) string {
	if origin := l.files[originKeyPrefix+name]; origin != "" {
		return origin
	}
	return originHash(l.files[sourceKey], name)
}

// newOrigin returns the hash of the origin of a file that's being downloaded.
func (l *ResultList) newOrigin(name string) string {
	if l.isSingleFile {
		return originHash(l.origin, ".")
	}
	return originHash(l.origin, name)
}

// recordOrigin notes that a file is from the current download.
func (l *ResultList) recordOrigin(name string) {
	delete(l.files, originKeyPrefix+name)
	origin := l.newOrigin(name)
	if origin != l.listedOrigin(name) {
		l.files[originKeyPrefix+name] = origin
	}
}
