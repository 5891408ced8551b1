package volume

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"berth/runtime"
)

// Inspect implements runtime.Volumes. Like List and ListMounted, it doesn't take the volume's lock. If the volume is
// being changed concurrently, Inspect returns the state from either before or after the change.
func (v *Volumes) Inspect(ctx context.Context, id string) (runtime.Volume, error) {
	mounted, err := v.isMounted(id)
	if err != nil {
		return runtime.Volume{}, err
	}

	list, err := v.describe(ctx, []string{id}, func(string) bool { return mounted })
	if err != nil {
		return runtime.Volume{}, err
	}
	if len(list) == 0 {
		return runtime.Volume{}, fmt.Errorf("volume %s is missing its disk file: %w", id, runtime.ErrNotFound)
	}
	return list[0], nil
}

// ListMounted implements runtime.Volumes.
func (v *Volumes) ListMounted(ctx context.Context) ([]runtime.Volume, error) {
	mounted, err := v.mountedIDs()
	if err != nil {
		return nil, err
	}
	return v.describe(ctx, mounted, func(string) bool { return true })
}

// List implements runtime.Volumes.
func (v *Volumes) List(ctx context.Context) ([]runtime.Volume, error) {
	entries, err := os.ReadDir(v.images.Name())
	if err != nil {
		return nil, fmt.Errorf("list volumes in %s: %w", v.dir, err)
	}

	mounted, err := v.mountedIDs()
	if err != nil {
		return nil, err
	}

	var ids []string
	for _, entry := range entries {
		if id, isImage := strings.CutSuffix(entry.Name(), imageSuffix); isImage {
			ids = append(ids, id)
		}
	}

	slices.Sort(ids)
	return v.describe(ctx, ids, func(id string) bool { return slices.Contains(mounted, id) })
}

// describe returns the volumes with the given IDs, skipping those that don't exist. isMounted supplies the Mounted
// field of each one.
func (v *Volumes) describe(
	ctx context.Context, ids []string, isMounted func(id string) bool,
) ([]runtime.Volume, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}

	var list []runtime.Volume
	for _, id := range ids {
		if !validID.MatchString(id) {
			continue
		}

		var stat unix.Stat_t
		err := unix.Stat(v.imagePath(id+imageSuffix), &stat)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("volume %s: %w", id, err)
		}

		list = append(list, runtime.Volume{
			ID:       id,
			Path:     v.mountPath(id),
			Mounted:  isMounted(id),
			ReadOnly: isMounted(id) && v.isMountedReadOnly(id),
			SizeMiB:  stat.Size / mebibyte,
			DiskMiB:  (stat.Blocks*sectorSize + mebibyte - 1) / mebibyte, // rounded up
		})
	}
	return list, nil
}
