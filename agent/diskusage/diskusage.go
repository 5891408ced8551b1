// Package diskusage measures the files in berthd's data directory, and says which volume, run or user each is for.
package diskusage

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"berth/agent/containerspec"
	"berth/model"
)

// blockSize is the unit of st_blocks.
const blockSize = 512

// Measure returns the use of the disk that holds the volumes in dataDir, apart from images. It never reads a mounted
// volume, so it takes no longer if users have many files.
func Measure(ctx context.Context, dataDir string) (model.DiskFiles, error) {
	volumesDir := filepath.Join(dataDir, "volumes")
	var disk unix.Stat_t
	if err := unix.Stat(volumesDir, &disk); err != nil {
		return model.DiskFiles{}, fmt.Errorf("stat %s: %w", volumesDir, err)
	}

	m := meter{ctx: ctx, dataDir: dataDir, device: disk.Dev, seen: map[uint64]bool{}}
	files := model.DiskFiles{
		Volumes: m.byEntry(withoutExtension, "volumes/images", "volumes/results"),
		Caches:  m.byEntry(withoutExtension, "volumes/caches/images"),
		Logs:    m.byEntry(withoutExtension, "logs"),
		Uploads: m.byEntry(uploadAccount, "uploads"),
		Backups: m.byEntry(withoutExtension, "volumes/backups/volumes", "volumes/backups/outputs"),
		State:   m.tree("raft") + m.tree("snapshots"),
	}
	files.Uploads[""] += m.tree("code")
	files.Backups[""] += m.tree("volumes/backups/snapshots")
	if m.err != nil {
		return model.DiskFiles{}, m.err
	}

	files.TemporaryDisks = map[string]int64{}
	for id, bytes := range files.Volumes {
		if run, temporary := containerspec.RunOfTemporary(id); temporary {
			files.TemporaryDisks[run] = bytes
			delete(files.Volumes, id)
		}
	}

	var stat unix.Statfs_t
	if err := unix.Statfs(volumesDir, &stat); err != nil {
		return model.DiskFiles{}, fmt.Errorf("statfs %s: %w", volumesDir, err)
	}
	files.Size = int64(stat.Blocks) * stat.Bsize
	files.Used = int64(stat.Blocks-stat.Bfree) * stat.Bsize
	files.Free = int64(stat.Bavail) * stat.Bsize
	return files, nil
}

// withoutExtension returns the ID in a name such as ID.img or ID.log.1. It returns "" for a temporary file.
func withoutExtension(name string) string {
	id, _, _ := strings.Cut(name, ".")
	return id
}

// uploadAccount returns whose upload a file is. The name of a spare or unfinished upload has a prefix, as in .spare-ID.
func uploadAccount(name string) string {
	if strings.HasPrefix(name, ".") {
		_, name, _ = strings.Cut(name, "-")
	}
	return model.UploadAccount(name)
}

// meter adds up the files on one device. Its methods take names relative to dataDir.
type meter struct {
	ctx     context.Context
	dataDir string
	device  uint64
	seen    map[uint64]bool // the inodes with several links that have been counted
	err     error           // the first error
}

// byEntry measures the entries of directories, and adds up those for which key returns the same value.
func (m *meter) byEntry(key func(name string) string, dirs ...string) map[string]int64 {
	sizes := map[string]int64{}
	for _, dir := range dirs {
		entries, err := os.ReadDir(filepath.Join(m.dataDir, dir))
		m.keepError(err)
		for _, entry := range entries {
			sizes[key(entry.Name())] += m.tree(filepath.Join(dir, entry.Name()))
		}
	}
	return sizes
}

// tree returns the size of a file or directory, as du -x counts it.
func (m *meter) tree(name string) (bytes int64) {
	visit := func(_ string, entry fs.DirEntry, err error) error {
		if err != nil {
			m.keepError(err)
			return nil
		}
		info, err := entry.Info()
		if err != nil {
			m.keepError(err)
			return nil
		}

		stat := info.Sys().(*syscall.Stat_t)
		if stat.Dev != m.device && entry.IsDir() {
			return fs.SkipDir
		}
		if stat.Dev != m.device || m.seen[stat.Ino] {
			return nil
		}
		if stat.Nlink > 1 && !entry.IsDir() {
			m.seen[stat.Ino] = true
		}
		bytes += stat.Blocks * blockSize
		return m.ctx.Err()
	}

	m.keepError(filepath.WalkDir(filepath.Join(m.dataDir, name), visit))
	return bytes
}

// keepError records the first error. Files come and go during a measurement, so a missing one is no error.
func (m *meter) keepError(err error) {
	if m.err == nil && !errors.Is(err, fs.ErrNotExist) {
		m.err = err
	}
}
