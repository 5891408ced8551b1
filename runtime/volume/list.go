package volume

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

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
		return nil, fmt.Errorf("list volumes in %s: %w", v.dir, err)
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
		err := unix.Stat(v.imagePath(entry.Name()), &stat)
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
