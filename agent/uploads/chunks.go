package uploads

import (
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"berth/internal/chunked"
)

// A client uploads a directory as an archive that's split into chunks, and can skip the chunks that the server already
// has from earlier uploads. A series is the set of archives that were uploaded under the same directory name.
//
// An uploader is identified by the prefix of its archives' names, which ends in "-". A spare is an archive that no
// instance needs anymore. Its name has sparePrefix in front of that.

// offeredArchives is how many of a directory's latest uploads a new upload can reuse. Store.Add searches twice as many,
// because other uploads may finish between the calls to Chunks and Add.
const offeredArchives = 4

// Chunks returns the IDs of the chunks that the uploader can skip when uploading the directory with this name. Only the
// uploader's own archives count, so the answer reveals nothing about other users' files.
func (s *Store) Chunks(uploader, name string) []string {
	archives := s.latestArchives(uploader, offeredArchives)
	defer archives.close()

	series := chunked.SeriesOf(name)
	for archives.hasNext() {
		archives.indexNext(series)
	}
	return archives.index.IDs()
}

// archiveSearch looks for chunks in earlier archives, and indexes only as many archives as it has to. It ignores
// errors, because the worst they can do is make the client send more data.
type archiveSearch struct {
	unread []string   // paths of the archives that haven't been looked at, newest first
	limit  int        // maximum number of archives to index
	files  []*os.File // the indexed archives, which stay open for reading chunks
	index  chunked.Index
}

// latestArchives starts a search of the uploader's archives, including spares. The caller must close the search.
func (s *Store) latestArchives(uploader string, limit int) *archiveSearch {
	var own []fs.FileInfo
	entries, _ := os.ReadDir(s.dir) // after an error, the client just sends more data
	for _, entry := range entries {
		if ownerOf(entry.Name())+"-" != uploader {
			continue
		}
		if info, err := entry.Info(); err == nil {
			own = append(own, info)
		}
	}

	slices.SortFunc(own, func(a, b fs.FileInfo) int { return lastUse(b).Compare(lastUse(a)) })

	search := &archiveSearch{limit: limit, index: chunked.Index{}}
	for _, info := range own {
		search.unread = append(search.unread, filepath.Join(s.dir, info.Name()))
	}
	return search
}

// ownerOf returns the uploader ID that the name of an archive or spare starts with, without the trailing "-".
func ownerOf(name string) string {
	id := strings.TrimPrefix(name, sparePrefix)
	owner, _, _ := strings.Cut(id, "-")
	return owner
}

// hasNext reports whether there's another archive to index.
func (a *archiveSearch) hasNext() bool {
	return len(a.unread) > 0 && len(a.files) != a.limit
}

// indexNext indexes the next archive if it belongs to series, and skips it otherwise. hasNext must be true.
func (a *archiveSearch) indexNext(series chunked.Series) {
	path := a.unread[0]
	a.unread = a.unread[1:]

	file, err := os.Open(path)
	if err != nil {
		return
	}
	if added := a.index.Add(file, series); !added {
		file.Close()
		return
	}
	a.files = append(a.files, file)
}

// find returns a reader for the chunk with this ID, or nil if no archive in series has it.
func (a *archiveSearch) find(series chunked.Series, id string) *io.SectionReader {
	for a.index[id] == nil && a.hasNext() {
		a.indexNext(series)
	}
	return a.index[id]
}

func (a *archiveSearch) close() {
	for _, file := range a.files {
		file.Close()
	}
}

// lastUse estimates when an archive was last uploaded or used. A spare's modification time is when it became a spare,
// which usually happened minAge after its last use.
func lastUse(archive fs.FileInfo) time.Time {
	if strings.HasPrefix(archive.Name(), sparePrefix) {
		return archive.ModTime().Add(-minAge)
	}
	return archive.ModTime()
}
