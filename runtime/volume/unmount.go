package volume

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"berth/runtime"
	"berth/runtime/durablefile"
)

const (
	// removeTimeout limits how long Remove waits until no process uses the volume. A short wait is necessary, because
	// any starting container holds a copy of all mounts of the host until it has switched to its own root file system.
	removeTimeout = 2 * time.Second
	pollInterval  = 5 * time.Millisecond
)

// Unmount implements runtime.Volumes.
func (v *Volumes) Unmount(ctx context.Context, id string) error {
	return v.withVolume(ctx, id, func() error { return v.unmount(ctx, id) })
}

// Remove implements runtime.Volumes.
func (v *Volumes) Remove(ctx context.Context, id string) error {
	return v.withVolume(ctx, id, func() error { return v.remove(ctx, id) })
}

// UnmountAll unmounts all volumes, also a volume whose image was deleted. Unlike Unmount, UnmountAll returns ErrInUse for
// each file system that is still active after timeout; the message names a process that uses the volume.
func (v *Volumes) UnmountAll(ctx context.Context, timeout time.Duration) error {
	mountPoints, err := fs.ReadDir(v.mounts.FS(), ".")
	volumes, listErr := v.List(ctx)
	errs := []error{err, listErr}
	for _, entry := range mountPoints {
		if id := entry.Name(); validID.MatchString(id) {
			errs = append(errs, v.Unmount(ctx, id))
			// The removal of the mount point also removes the copies of the mount in other mount namespaces. A mount point
			// with files stays.
			_ = v.mounts.Remove(id)
		}
	}
	deadline := time.Now().Add(timeout)
	for _, volume := range volumes {
		errs = append(errs, v.withVolume(ctx, volume.ID, func() error { return v.waitUnused(ctx, volume.ID, deadline) }))
	}
	return errors.Join(errs...)
}

func (v *Volumes) remove(ctx context.Context, id string) error {
	if err := v.unmount(ctx, id); err != nil {
		return err
	}
	if err := v.waitUnused(ctx, id, time.Now().Add(removeTimeout)); err != nil {
		return err
	}
	if err := v.images.RemoveAll(unfinishedPrefix + id); err != nil {
		return err
	}
	err := v.images.Remove(id + imageSuffix)
	if err == nil {
		v.log.Info("deleted a volume", "volume", id)
		err = durablefile.SyncFolder(v.images.Name())
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	// Never use RemoveAll here: files that were written to the mount point while the volume wasn't
	// mounted must stay.
	if err := v.mounts.Remove(id); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// unmount removes all mounts of a volume from this mount namespace, also while files are open. The
// file system stays active until no process uses the volume any more; a Mount before that finds the
// active file system.
func (v *Volumes) unmount(ctx context.Context, id string) error {
	v.trimFreeBlocks(id)
	for ctx.Err() == nil { // there may be several mounts on top of each other
		err := unix.Unmount(v.mountPath(id), unix.UMOUNT_NOFOLLOW|unix.MNT_DETACH)
		if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOENT) { // not mounted
			return v.deallocateUnwritten(id)
		}
		if err != nil {
			return fmt.Errorf("unmount %s: %w", v.mountPath(id), err)
		}
	}
	return ctx.Err()
}

// waitUnused waits until no process uses the file system of an unmounted volume. After
// the deadline, waitUnused returns ErrInUse; the message names a process that uses the volume.
func (v *Volumes) waitUnused(ctx context.Context, id string, deadline time.Time) error {
	image, err := v.images.Open(id + imageSuffix)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer image.Close()
	for {
		device, err := findDeviceInUse(image)
		if device == nil || err != nil {
			return err
		}
		if time.Now().After(deadline) {
			defer device.Close()
			return fmt.Errorf("%s: %w", device.describeUser(), runtime.ErrInUse)
		}
		device.Close()
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(pollInterval):
		}
	}
}

// trimFreeBlocks returns the free blocks of a mounted file system to the host's disk. A failure is
// harmless: the volume then occupies more space on the disk than necessary.
func (v *Volumes) trimFreeBlocks(id string) {
	// The range is a struct fstrim_range of linux/fs.h, and fitrim is the ioctl FITRIM.
	blocks := struct{ start, length, smallest uint64 }{length: math.MaxUint64}
	const fitrim = 0xc0185879
	mounted, err := v.findMount(id)
	if mounted == nil || err != nil {
		return
	}
	dir, err := os.Open(v.mountPath(id))
	if err == nil {
		defer dir.Close()
		_ = unix.Syncfs(int(dir.Fd())) // without a sync, blocks of just deleted files count as used
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, dir.Fd(), fitrim, uintptr(unsafe.Pointer(&blocks)))
		if errno == 0 {
			return
		}
		err = errno
	}
	v.log.Debug("the free blocks of a volume can't be returned to the disk", "volume", id, "error", err)
}
