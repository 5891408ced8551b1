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

// A spare is an uploaded archive of a user's files that no instance needs any more. The store keeps spares so that a job
// can be submitted again with the same code. Spares have limits of their own, so they never prevent an upload.
const (
	sparePrefix       = ".spare-"
	maxSpareAge       = 14 * 24 * time.Hour
	maxSparesOfUser   = model.MaxUploadBytes
	maxSparesTogether = 16 * maxSparesOfUser // of all users who share one limit on uploads (model.UploadGroup)
)

// move renames an archive, and sets its time to now.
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

// restoreSpare turns a spare into an archive again. The user then has minAge to create an instance with the archive.
func (s *Store) restoreSpare(id string) {
	s.moving.Lock()
	defer s.moving.Unlock()
	_ = s.move(sparePrefix+id, id) // usually there is no such spare
}

// removeSpares deletes the oldest spares that exceed a limit, and all spares if the disk is nearly full.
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
