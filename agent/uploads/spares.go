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
	sparePrefix        = ".spare-" // starts the file name of a spare
	maxSpareAge        = 14 * 24 * time.Hour
	maxUserSpareBytes  = model.MaxUploadBytes
	maxGroupSpareBytes = 16 * maxUserSpareBytes // for all the users in one model.UploadGroup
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
	return durablefile.SyncDir(s.dir)
}

// restoreSpare turns a spare back into a regular archive. The user then has time to create an instance with it.
func (s *Store) restoreSpare(id string) {
	s.moving.Lock()
	defer s.moving.Unlock()
	_ = s.move(sparePrefix+id, id) // usually there is no such spare
}

// RemoveUnused turns the archives that aren't listed in needed into spares, and deletes the spares that are over their
// limits. It keeps going after a failure, and returns all the errors joined.
func (s *Store) RemoveUnused(needed []string) error {
	s.moving.Lock()
	defer s.moving.Unlock()

	entries, err := os.ReadDir(s.dir)
	errs := []error{err}

	var unused []fs.FileInfo
	for _, entry := range entries {
		id, isSpare := strings.CutPrefix(entry.Name(), sparePrefix)
		isNeeded := slices.Contains(needed, id)
		switch {
		case isSpare && isNeeded:
			// It became a spare before this node heard of the instance that needs it.
			errs = append(errs, s.move(entry.Name(), id))
		case !isSpare && !isNeeded && !strings.HasPrefix(id, unfinishedPrefix):
			if info, err := entry.Info(); err == nil { // fails if the archive was deleted after ReadDir
				unused = append(unused, info)
			}
		}
	}

	for _, id := range chooseSpares(unused) {
		errs = append(errs, s.move(id, sparePrefix+id))
	}

	errs = append(errs, s.removeSpares())
	return errors.Join(errs...)
}

// chooseSpares returns the IDs of the unused archives that become spares, oldest first. Each user's latest archives
// stay, because the user may be about to create instances with them. It reorders unused.
func chooseSpares(unused []fs.FileInfo) (ids []string) {
	slices.SortFunc(unused, newestFirst)

	userBytes := map[string]int64{}
	for _, archive := range unused {
		user := model.UploadAccount(archive.Name())
		userBytes[user] += max(archive.Size(), minSize)
		if time.Since(archive.ModTime()) >= minAge || userBytes[user] > maxUnusedBytes {
			ids = append(ids, archive.Name())
		}
	}

	slices.Reverse(ids)
	return ids
}

func newestFirst(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) }

// removeSpares deletes the spares that are too old or don't fit within the limits, or all of them if the disk is nearly
// full. Losing a spare is safe: no instance needs it, and the user can upload the files again.
func (s *Store) removeSpares() error {
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return err
	}

	var disk unix.Statfs_t
	if err := unix.Statfs(s.dir, &disk); err != nil {
		return err
	}
	hasSpace := disk.Bavail >= disk.Blocks/minFreeDivisor

	var spares []fs.FileInfo
	for _, entry := range entries {
		info, err := entry.Info() // fails if the file was deleted after ReadDir
		if err == nil && strings.HasPrefix(entry.Name(), sparePrefix) {
			spares = append(spares, info)
		}
	}

	// Go from newest to oldest, so that the spares most likely to be resubmitted get the space.
	slices.SortFunc(spares, newestFirst)

	userBytes := map[string]int64{}
	groupBytes := map[string]int64{}
	var errs []error
	for _, spare := range spares {
		user := ownerOf(spare.Name())
		group := model.UploadGroup(user)
		size := max(spare.Size(), minSize)

		fresh := time.Since(spare.ModTime()) < maxSpareAge
		fits := userBytes[user]+size <= maxUserSpareBytes && groupBytes[group]+size <= maxGroupSpareBytes
		if fresh && fits && hasSpace {
			userBytes[user] += size
			groupBytes[group] += size
			continue
		}
		errs = append(errs, os.Remove(filepath.Join(s.dir, spare.Name())))
	}
	return errors.Join(errs...)
}
