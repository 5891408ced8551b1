package volume

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"berth/internal/durablefile"
	"berth/runtime"
)

const (
	// defaultInUseTimeout limits how long an unmount waits for processes to stop using the volume. The kernel may need
	// a moment to let go of a container's mounts.
	defaultInUseTimeout = 2 * time.Second

	// pollInterval is how often waitUnused checks whether a filesystem is still in use.
	pollInterval = 5 * time.Millisecond
)

// Sync implements runtime.Volumes.
func (v *Volumes) Sync(ctx context.Context, id string) error {
	return v.withVolume(ctx, id, func() error {
		mounted, err := v.isMounted(id)
		if err != nil {
			return err
		}
		if !mounted {
			return nil
		}
		return durablefile.SyncFilesystem(v.mountPath(id))
	})
}

// Unmount implements runtime.Volumes.
func (v *Volumes) Unmount(ctx context.Context, id string) error {
	return v.withVolume(ctx, id, func() error {
		return ignoreInUse(v.unmount(ctx, id))
	})
}

// Remove implements runtime.Volumes.
func (v *Volumes) Remove(ctx context.Context, id string) error {
	// Delete any partly received copy of the volume too.
	if err := v.withPart(ctx, id, func() error { return v.removePart(id) }); err != nil {
		return err
	}
	return v.withVolume(ctx, id, func() error { return v.remove(ctx, id) })
}

// UnmountAll unmounts all volumes, including any whose image file was deleted. Unlike Unmount, it returns ErrInUse for
// each filesystem that's still active after timeout, with a message that names a process that's using it.
func (v *Volumes) UnmountAll(ctx context.Context, timeout time.Duration) error {
	// Unmount as much as possible, even if one of the listings fails.
	mountPoints, readErr := fs.ReadDir(v.mounts.FS(), ".")
	volumes, listErr := v.List(ctx)
	errs := []error{readErr, listErr}

	// Detach every volume before waiting for any, so that they can share one deadline.
	for _, entry := range mountPoints {
		id := entry.Name()
		if !validID.MatchString(id) {
			continue
		}
		err := v.withVolume(ctx, id, func() error { return v.detach(ctx, id) })
		errs = append(errs, err)
	}

	deadline := time.Now().Add(timeout)
	for _, volume := range volumes {
		err := v.withVolume(ctx, volume.ID, func() error { return v.freeWhenUnused(ctx, volume.ID, deadline) })
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// remove deletes a volume's image and mount point. If a process is still using the volume, it returns ErrInUse and
// keeps the image.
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
		err = durablefile.SyncDir(v.images.Name())
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	// Never use RemoveAll here. Any files in the mount point were written while the volume wasn't
	// mounted, so they aren't part of it, and aren't ours to delete.
	return ignoreMissing(v.mounts.Remove(id))
}

// unmount unmounts a volume and returns its unused space to the host's disk. If a process is still using the volume
// after a short wait, it returns ErrInUse. The volume is unmounted even then, but keeps its reserved space.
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

// detach lazily unmounts a volume from this mount namespace, even if files are open. The filesystem
// stays active until no process is using it, and a Mount in the meantime reuses it.
func (v *Volumes) detach(ctx context.Context, id string) error {
	v.endSend(id) // stop any backup or transfer that's reading the volume
	v.trimFreeBlocks(id)

	for ctx.Err() == nil { // there may be several mounts on top of each other
		err := unix.Unmount(v.mountPath(id), unix.UMOUNT_NOFOLLOW|unix.MNT_DETACH)
		if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOENT) { // not mounted
			// A container that's starting may hold a copy of the mount in its own mount namespace. Removing the mount
			// point gets rid of such copies. Remove fails if the directory contains files, which we want to keep.
			_ = v.mounts.Remove(id)
			return nil
		}
		if err != nil {
			return fmt.Errorf("unmount %s: %w", v.mountPath(id), err)
		}
	}
	return ctx.Err()
}

// freeWhenUnused waits until no process is using an unmounted volume, and then frees the reserved space that holds no
// data. Like waitUnused, it returns ErrInUse after the deadline. If it can't wait any longer, it leaves the work to
// FreeReleased.
func (v *Volumes) freeWhenUnused(ctx context.Context, id string, deadline time.Time) error {
	image, err := v.images.OpenFile(id+imageSuffix, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return v.clearBusy(id)
	}
	if err != nil {
		return err
	}
	defer image.Close()

	if err := waitUnused(ctx, image, deadline); err != nil {
		v.markBusy(id)
		return err
	}
	if err := deallocateUnwritten(image); err != nil {
		return err
	}
	return v.clearBusy(id)
}

// waitUnused waits until no process is using the filesystem in an image. After the deadline, it returns ErrInUse, with
// a message that names such a process.
func waitUnused(ctx context.Context, image *os.File, deadline time.Time) error {
	for {
		device, err := findDeviceInUse(image)
		if err != nil {
			return err
		}
		if device == nil {
			return nil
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

// trimFreeBlocks returns the free blocks of a mounted filesystem to the host's disk. Failures are
// harmless: the volume just takes up more disk space than it needs to.
func (v *Volumes) trimFreeBlocks(id string) {
	mounted, err := v.isMounted(id)
	if err != nil || !mounted {
		return
	}
	if err := trimFilesystem(v.mountPath(id), v.imagePath(id+imageSuffix)); err != nil {
		v.log.Debug("failed to trim volume", "volume", id, "error", err)
	}
}

// trimFilesystem discards the free blocks of the filesystem mounted at path, like fstrim. It skips the parts of the
// image that have never been written, which is most of a typical volume. Discarding those would take a request for
// each block group, while deallocateUnwritten frees them in a few calls.
func trimFilesystem(path, imagePath string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	defer dir.Close()

	image, err := os.Open(imagePath)
	if err != nil {
		return err
	}
	defer image.Close()

	// Without a sync, the blocks of recently deleted files still count as used. If it fails, we just trim less.
	_ = unix.Syncfs(int(dir.Fd()))

	written, err := writtenRanges(image)
	if err != nil {
		return err
	}
	for _, r := range written {
		// The FITRIM ioctl takes a struct fstrim_range, from linux/fs.h.
		const fitrim = 0xc0185879
		const minLength = 4096 // the kernel rejects less than a block
		request := struct{ start, length, smallest int64 }{start: r.start, length: max(r.end-r.start, minLength)}
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, dir.Fd(), fitrim, uintptr(unsafe.Pointer(&request)))
		if errno != 0 {
			return errno
		}
	}
	return nil
}

// blockGroupBytes is the size of an ext4 block group with 4 KiB blocks.
const blockGroupBytes = 128 * mebibyte

// byteRange is a part of an image. It doesn't include end.
type byteRange struct{ start, end int64 }

// writtenRanges returns ranges that cover all of an image's data. No two are in the same block group, because older
// kernels skip a group once any part of it has been trimmed.
func writtenRanges(image *os.File) ([]byteRange, error) {
	var ranges []byteRange
	var offset int64
	for {
		start, err := image.Seek(offset, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) { // there's no more data
			return ranges, nil
		}
		if err != nil {
			return nil, err
		}

		offset, err = image.Seek(start, unix.SEEK_HOLE)
		if err != nil {
			return nil, err
		}

		last := len(ranges) - 1
		if last >= 0 && (ranges[last].end-1)/blockGroupBytes == start/blockGroupBytes {
			ranges[last].end = offset
		} else {
			ranges = append(ranges, byteRange{start, offset})
		}
	}
}
