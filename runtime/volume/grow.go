package volume

import (
	"context"
	"errors"
	"fmt"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"

	"berth/internal/words"
	"berth/runtime"
)

// maxUnusedTail is how many bytes at the end of an image a fully grown filesystem may leave unused.
// ext4 omits the last block group if it would be too small.
const maxUnusedTail = 8 * mebibyte

// errResizeDenied means that the kernel doesn't allow this process to resize a mounted filesystem.
var errResizeDenied = errors.New("no permission to resize a mounted filesystem")

// grow enlarges a mounted volume to the size in spec: first the image file, then the loop device, then the filesystem.
// It also finishes a resize that a crash interrupted. A power failure does no damage, because the kernel journals an
// online resize. If grow returns errResizeDenied, the caller must fall back to growUnmounted.
func (v *Volumes) grow(spec runtime.VolumeSpec, image *os.File, device *loopDevice) error {
	info, err := image.Stat()
	if err != nil {
		return err
	}

	oldSize := info.Size()
	newSize := oldSize
	if spec.SizeMiB > oldSize/mebibyte {
		newSize, err = v.enlargeImage(spec.ID, image, spec.SizeMiB)
		if err != nil {
			return fmt.Errorf("grow to %s: %w", words.Size(spec.SizeMiB), err)
		}
	}

	// Check the filesystem even if the image didn't grow, because a crash may have interrupted an earlier resize.
	super, err := readSuperblock(device)
	if err != nil {
		return fmt.Errorf("%s: %w: %w", device.Name(), err, runtime.ErrCorrupt)
	}
	fillsImage := newSize-super.bytes < maxUnusedTail
	if newSize == oldSize && fillsImage {
		return nil
	}

	if err := device.updateCapacity(); err != nil {
		return err
	}
	if err := resizeMounted(v.mountPath(spec.ID), newSize); err != nil {
		return fmt.Errorf("grow to %s: %w", words.Bytes(newSize), err)
	}

	v.log.Info("expanded volume", "volume", spec.ID, "size_mib", newSize/mebibyte)
	return nil
}

// growUnmounted unmounts a volume and grows the filesystem to fill the image, which grow has
// already enlarged. It's the fallback for a process that can't resize a mounted filesystem because
// it lacks CAP_SYS_RESOURCE, as is common in containers.
func (v *Volumes) growUnmounted(ctx context.Context, id string, image *os.File) error {
	if err := v.unmount(ctx, id); err != nil {
		return fmt.Errorf("unmount volume for resize: %w", err)
	}
	if err := runE2fsck(image); err != nil { // resize2fs insists on a check first
		return err
	}

	// Don't let ctx interrupt resize2fs, because that could damage the filesystem.
	resize := tool{name: "resize2fs"}
	if err := resize.run(context.Background(), image); err != nil {
		return fmt.Errorf("grow: %w", markNoSpace(err))
	}

	v.log.Info("expanded volume offline", "volume", id)
	return nil
}

// enlargeImage enlarges an image file, but not the filesystem in it, and returns the new size in
// bytes.
func (v *Volumes) enlargeImage(id string, image *os.File, sizeMiB int64) (size int64, err error) {
	if _, err := findTool("resize2fs"); err != nil { // fail before changing the image
		return 0, err
	}
	if err := v.checkFreeSpace(sizeMiB); err != nil {
		return 0, err
	}

	size = sizeMiB * mebibyte
	if err := v.reserveSpace(id, image, size); err != nil {
		return 0, err
	}
	if err := image.Truncate(size); err != nil {
		return 0, markNoSpace(err)
	}
	return size, image.Sync() // the new size must be durable before the filesystem grows into it
}

// resizeMounted asks the kernel to grow a mounted filesystem to a size in bytes. We don't use resize2fs for this,
// because it would have to run with privileges, and it parses the untrusted image before making the same call.
func resizeMounted(mountPoint string, size int64) error {
	const (
		resizeFS  = 0x40086610 // EXT4_IOC_RESIZE_FS
		blockSize = 4096       // mkfs and superblockRules allow no other
	)

	dir, err := os.Open(mountPoint) // #nosec G304 -- berth's own mount point
	if err != nil {
		return err
	}
	defer dir.Close()

	blocks := uint64(size / blockSize)
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, dir.Fd(), resizeFS,
		uintptr(unsafe.Pointer(&blocks))) // #nosec G103 -- the kernel reads one number
	switch errno {
	case 0:
		return nil
	case unix.EPERM:
		return errResizeDenied
	default:
		return markNoSpace(os.NewSyscallError("resize filesystem", errno))
	}
}
