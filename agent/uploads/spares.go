package uploads

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"berth/internal/durablefile"
	"berth/model"
)

// A spare is an uploaded archive that no instance needs anymore. The store keeps spares so that a job can be
// resubmitted with the same code. They have their own limits, so they never get in the way of an upload.
const (
	sparePrefix       = ".spare-"
	maxSpareAge       = 14 * 24 * time.Hour
	maxSparesOfUser   = model.MaxUploadBytes
	maxSparesTogether = 16 * maxSparesOfUser // for all the users in one model.UploadGroup
)

// move durably renames an archive, and sets its modification time to now.
func (s *Store) move(from, to string) error {
	now := time.Now()
	path := filepath.Join(s.dir, from)
	if err := os.Chtimes(path, now, now); err != nil {
		return err
	}
	if err := os.Rename(path, filepath.Join(s.dir, to)); err != nil {
		return err
	}
	return durablefile.SyncFolder(s.dir)
}

// restoreSpare turns a spare back into a regular archive. The user then has minAge to create an instance with it.
func (s *Store) restoreSpare(id string) {
	s.moving.Lock()
	defer s.moving.Unlock()
	_ = s.move(sparePrefix+id, id) // usually there is no such spare
}

// removeSpares deletes the spares that are too old or don't fit within the limits, or all of them if the disk is nearly
// full. Losing a spare is safe: no instance needs it, and the user can upload the files again.
func (s *Store) removeSpares() error {
	var disk unix.Statfs_t
	entries, err := os.ReadDir(s.dir)
	if err = errors.Join(err, unix.Statfs(s.dir, &disk)); err != nil {
		return err
	}

	var spares []fs.FileInfo
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil && strings.HasPrefix(entry.Name(), sparePrefix) {
			spares = append(spares, info)
		}
	}

	// Go from newest to oldest, so that the spares most likely to be resubmitted get the space.
	slices.SortFunc(spares, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	hasSpace := disk.Bavail >= disk.Blocks/minFreeDivisor
	ofUser := map[string]int64{}
	ofGroup := map[string]int64{}
	for _, spare := range spares {
		// The id of an archive begins with the id of its uploader, up to the first "-".
		user, _, _ := strings.Cut(strings.TrimPrefix(spare.Name(), sparePrefix), "-")
		group := model.UploadGroup(user)
		size := max(spare.Size(), minSize)
		if time.Since(spare.ModTime()) < maxSpareAge && ofUser[user]+size <= maxSparesOfUser && ofGroup[group]+size <= maxSparesTogether && hasSpace {
			ofUser[user] = ofUser[user] + size
			ofGroup[group] = ofGroup[group] + size
			continue
		}
		err = errors.Join(err, os.Remove(filepath.Join(s.dir, spare.Name())))
	}
	return err
}
