package volume

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"berth/runtime"
)

// RemountReadOnly implements runtime.Volumes.
func (v *Volumes) RemountReadOnly(ctx context.Context, id string) error {
	return v.withVolume(ctx, id, func() error {
		mounted, err := v.isMounted(id)
		if err != nil || !mounted {
			return err
		}

		image, err := v.images.OpenFile(id+imageSuffix, os.O_RDWR, 0)
		if err != nil {
			return err
		}
		defer image.Close()

		v.endSend(id)
		v.trimFreeBlocks(id)

		// This applies to the filesystem, not just to this mount of it. The kernel writes everything out and empties
		// the journal, as it does for an unmount.
		err = v.remount(id, unix.MS_RDONLY)
		if errors.Is(err, unix.EBUSY) {
			err = fmt.Errorf("%w: %w", err, runtime.ErrInUse)
		}
		if err != nil {
			return errors.Join(err, v.reserveAgain(image)) // the volume is still writable
		}

		// Trimming isn't enough, because ext4 skips what it has trimmed before, even if Mount has reserved it since.
		return deallocateUnwritten(image)
	})
}

// remountWritable undoes RemountReadOnly, and reports whether that worked. It leaves a filesystem with errors
// read-only, since that one needs a repair.
func (v *Volumes) remountWritable(id string, device *loopDevice) bool {
	super, err := readSuperblock(device)
	if err != nil || super.hasErrors {
		return false
	}
	if err := v.remount(id, 0); err != nil {
		return false
	}

	// The remount doesn't always fail if the kernel has given up on the filesystem.
	mounted, err := v.findMount(id)
	return err == nil && mounted != nil && !isReadOnly(mounted)
}

func (v *Volumes) remount(id string, flags uintptr) error {
	path := v.mountPath(id)
	if err := unix.Mount("", path, "", unix.MS_REMOUNT|mountFlags|flags, ""); err != nil {
		return &fs.PathError{Op: "remount", Path: path, Err: err}
	}
	return nil
}

// isMountedReadOnly reports whether a mounted volume is read-only. It returns false if it can't tell.
func (v *Volumes) isMountedReadOnly(id string) bool {
	var stat unix.Statfs_t
	err := unix.Statfs(v.mountPath(id), &stat)
	return err == nil && stat.Flags&unix.ST_RDONLY != 0
}
