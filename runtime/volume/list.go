package volume

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"berth/runtime"
)

// List implements runtime.Volumes. List doesn't wait for other calls: if another call changes a
// volume at the same time, List returns the state before or after the change.
func (v *Volumes) List(ctx context.Context) ([]runtime.Volume, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	entries, err := fs.ReadDir(v.images.FS(), ".")
	if err != nil {
		return nil, fmt.Errorf("list the volumes in %s: %w", v.dir, err)
	}
	mounted, err := v.findMounts()
	if err != nil {
		return nil, err
	}
	var list []runtime.Volume
	for _, entry := range entries {
		id, isImage := strings.CutSuffix(entry.Name(), imageSuffix)
		if !isImage || !validID.MatchString(id) {
			continue
		}
		var stat unix.Stat_t
		err := unix.Stat(filepath.Join(v.images.Name(), entry.Name()), &stat)
		if errors.Is(err, fs.ErrNotExist) {
			continue // the volume was removed in the meantime
		}
		if err != nil {
			return nil, fmt.Errorf("volume %s: %w", id, err)
		}
		list = append(list, runtime.Volume{
			ID: id, Path: v.mountPath(id), Mounted: mounted[id] != nil,
			SizeMiB: stat.Size / mebibyte, DiskMiB: (stat.Blocks*sectorSize + mebibyte - 1) / mebibyte,
		})
	}
	slices.SortFunc(list, func(a, b runtime.Volume) int { return strings.Compare(a.ID, b.ID) })
	return list, nil
}

// AvailableMiB returns the space for all volumes of a directory together: the free space of the host's
// disk, and the space that the existing volumes occupy. New need not have created the directory.
func AvailableMiB(dir string) (int64, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return 0, err
	}
	free, _, err := diskSpace(dir)
	if err != nil {
		return 0, err
	}
	images, err := filepath.Glob(filepath.Join(dir, imagesDir, "*"+imageSuffix))
	if err != nil {
		return 0, err
	}
	occupied := int64(0)
	for _, image := range images {
		var stat unix.Stat_t
		if unix.Stat(image, &stat) == nil { // the volume may have been removed in the meantime
			occupied += stat.Blocks * sectorSize
		}
	}
	return free/mebibyte + occupied/mebibyte, nil
}

// findMounts returns the topmost mount of each mounted volume by id.
func (v *Volumes) findMounts() (map[string]*mountinfo.Info, error) {
	dir := filepath.Join(v.dir, mountsDir)
	mounts, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) {
		return filepath.Dir(m.Mountpoint) != dir, false
	})
	if err != nil {
		return nil, fmt.Errorf("read the mount table: %w", err)
	}
	byID := map[string]*mountinfo.Info{}
	for _, m := range mounts {
		byID[filepath.Base(m.Mountpoint)] = m
	}
	return byID, nil
}
