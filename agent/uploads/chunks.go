package uploads

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"berth/internal/chunked"
)

// offeredArchives is how many of a directory's latest uploads a new upload can reuse. Add looks at twice as many,
// because other uploads may finish in between.
const offeredArchives = 4

// Chunks returns the chunks that an upload of the directory with this name doesn't have to send. Only the uploader's
// own archives count, so the answer reveals nothing about other users' files.
func (s *Store) Chunks(uploader, name string) []string {
	index, files := s.openIndex(uploader, chunked.SeriesOf(name), offeredArchives)
	closeAll(files)
	return index.IDs()
}

// openIndex indexes the uploader's latest archives in a series, including spares. The caller closes the files.
// Errors are ignored, because they only make the client send more.
func (s *Store) openIndex(uploader string, series chunked.Series, limit int) (index chunked.Index, files []*os.File) {
	var own []fs.FileInfo
	entries, _ := os.ReadDir(s.dir)
	for _, entry := range entries {
		if owner, _, _ := strings.Cut(strings.TrimPrefix(entry.Name(), sparePrefix), "-"); owner+"-" != uploader {
			continue
		}
		if info, err := entry.Info(); err == nil {
			own = append(own, info)
		}
	}
	slices.SortFunc(own, func(a, b fs.FileInfo) int { return lastUse(b).Compare(lastUse(a)) })
	index = chunked.Index{}
	for i := 0; i < len(own) && len(files) < limit; i++ {
		file, err := os.Open(filepath.Join(s.dir, own[i].Name()))
		if err == nil && index.Add(file, series) {
			files = append(files, file)
		} else if err == nil {
			file.Close()
		}
	}
	return index, files
}

// lastUse estimates when an archive was uploaded or used. Becoming a spare resets its time, at least minAge later.
func lastUse(archive fs.FileInfo) time.Time {
	if strings.HasPrefix(archive.Name(), sparePrefix) {
		return archive.ModTime().Add(-minAge)
	}
	return archive.ModTime()
}

func closeAll(files []*os.File) {
	for _, file := range files {
		file.Close()
	}
}
