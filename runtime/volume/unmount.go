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

	"berth/internal/durablefile"
	"berth/runtime"
)

const (
	// defaultInUseTimeout limits how long an unmount waits until no process uses the volume. The kernel may need a
	// moment to let go of a container's mounts.
	defaultInUseTimeout = 2 * time.Second
	pollInterval        = 5 * time.Millisecond
)

// Sync implements runtime.Volumes.
func (v *Volumes) Sync(ctx context.Context, id string) error {
	return v.withVolume(ctx, id, func() error {
		if mounted, err := v.isMounted(id); !mounted || err != nil {
			return err
		}
		return durablefile.SyncFilesystem(v.mountPath(id))
	})
}

// Unmount implements runtime.Volumes.
func (v *Volumes) Unmount(ctx context.Context, id string) error {
	return v.withVolume(ctx, id, func() error { return ignoreInUse(v.unmount(ctx, id)) })
}

// Remove implements runtime.Volumes.
func (v *Volumes) Remove(ctx context.Context, id string) error {
	if err := v.withPart(ctx, id, func() error { return v.removePart(id) }); err != nil {
		return err
	}
	return v.withVolume(ctx, id, func() error { return v.remove(ctx, id) })
}

// UnmountAll unmounts all volumes, also a volume whose image (the file with its file system) was deleted. Unlike Unmount,
// UnmountAll returns ErrInUse for each file system that is still active after timeout; the message names a process that
// uses the volume.
func (v *Volumes) UnmountAll(ctx context.Context, timeout time.Duration) error {
	mountPoints, err := fs.ReadDir(v.mounts.FS(), ".")
	volumes, listErr := v.List(ctx)
	errs := []error{err, listErr}
	for _, entry := range mountPoints {
		if id := entry.Name(); validID.MatchString(id) {
			errs = append(errs, v.withVolume(ctx, id, func() error { return v.detach(ctx, id) }))
		}
	}

	deadline := time.Now().Add(timeout)
	for _, volume := range volumes {
		errs = append(errs, v.withVolume(ctx, volume.ID, func() error { return v.freeWhenUnused(ctx, volume.ID, deadline) }))
	}
	return errors.Join(errs...)
}

func (v *Volumes) remove(ctx context.Context, id string) error {
	if err := v.unmount(ctx, id); err != nil {
		return err
	}
	if err := v.images.RemoveAll(unfinishedPrefix + id); err != nil {
		return err
	}

	err := v.images.Remove(id + imageSuffix)
	if err == nil {
		v.log.Info("deleted volume", "volume", id)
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

// unmount unmounts a volume and returns its unused space to the host's disk. If a process still uses the volume after
// a short wait, the volume is unmounted too, but keeps reserved space, and the error is ErrInUse.
func (v *Volumes) unmount(ctx context.Context, id string) error {
	if err := v.detach(ctx, id); err != nil {
		return err
	}
	return v.freeWhenUnused(ctx, id, time.Now().Add(v.inUseTimeout))
}

// ignoreInUse returns nil for ErrInUse, and any other error unchanged.
func ignoreInUse(err error) error {
	if errors.Is(err, runtime.ErrInUse) {
		return nil
	}
	return err
}

// detach removes all mounts of a volume from this mount namespace, also while files are open. The
// file system stays active until no process uses the volume any more; a Mount before that finds the
// active file system.
func (v *Volumes) detach(ctx context.Context, id string) error {
	v.endSend(id)
	v.trimFreeBlocks(id)
	for ctx.Err() == nil { // there may be several mounts on top of each other
		err := unix.Unmount(v.mountPath(id), unix.UMOUNT_NOFOLLOW|unix.MNT_DETACH)
		if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOENT) { // not mounted
			// This also removes the copies of the mount that starting containers hold. A mount point with files stays.
			_ = v.mounts.Remove(id)
			return nil
		}
		if err != nil {
			return fmt.Errorf("unmount %s: %w", v.mountPath(id), err)
		}
	}
	return ctx.Err()
}

// freeWhenUnused waits until no process uses the file system of an unmounted volume, and then frees the reserved space
// that holds no data. The errors are those of waitUnused.
func (v *Volumes) freeWhenUnused(ctx context.Context, id string, deadline time.Time) error {
	image, err := v.images.OpenFile(id+imageSuffix, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer image.Close()

	if err := waitUnused(ctx, image, deadline); err != nil {
		return err
	}
	return deallocateUnwritten(image)
}

// waitUnused waits until no process uses the file system in an image. After the deadline, waitUnused returns ErrInUse;
// the message names a process that uses the file system.
func waitUnused(ctx context.Context, image *os.File, deadline time.Time) error {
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
	if mounted, err := v.isMounted(id); !mounted || err != nil {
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
	v.log.Debug("failed to trim volume", "volume", id, "error", err)
}
