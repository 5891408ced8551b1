package volume

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"berth/internal/message"
	"berth/runtime"
)

// mountWithRepair mounts the image file of a volume at the volume's path, where nothing is mounted yet. A damaged file
// system is repaired once: before the mount if the superblock shows an error, or else after a failed mount. An unfinished
// journal after a power failure is no damage, because the kernel replays the journal.
func (v *Volumes) mountWithRepair(id string, image *os.File) (*loopDevice, error) {
	if err := v.makeMountPoint(id); err != nil {
		return nil, err
	}

	device, err := findDeviceInUse(image)
	if err != nil {
		return nil, err
	}

	if device != nil { // an active file system can't be repaired
		if super, err := readSuperblock(device); err == nil && super.hasErrors {
			defer device.Close()
			return nil, fmt.Errorf("repair needed, but %s: %w", device.describeUser(), runtime.ErrInUse)
		}
		return v.mountDevice(id, device)
	}

	if super, err := readSuperblock(image); err == nil && !super.hasErrors {
		device, err := v.attachAndMount(id, image)
		if !isDamageError(err) {
			return device, err
		}
		v.log.Warn("failed to mount volume; repairing", "volume", id, "error", err)
	}

	if err := runE2fsck(image); err != nil {
		return nil, err
	}

	v.log.Warn("repaired volume", "volume", id)
	device, err = v.attachAndMount(id, image)
	if isDamageError(err) {
		return nil, corruptError(image, err)
	}
	return device, err
}

// isDamageError reports whether mountDevice has failed because the file system is damaged. Errors of
// attachLoop can have the same codes, and don't count.
func isDamageError(err error) bool {
	failed, ok := errors.AsType[*os.PathError](err)
	return ok && failed.Op == "mount" && slices.Contains([]error{unix.EUCLEAN, unix.EBADMSG, unix.EINVAL, unix.EIO}, failed.Err)
}

// runE2fsck checks a file system and repairs all damage that e2fsck can repair safely without an
// operator. The error is ErrCorrupt if other damage remains. runE2fsck takes no context, because an
// interrupted repair could damage the file system further.
func runE2fsck(image *os.File) error {
	err := e2fsck("-p", "-f").run(context.Background(), image)
	if err != nil && !errors.Is(err, errNoTool) {
		return corruptError(image, err)
	}
	return err
}

func corruptError(image *os.File, err error) error {
	return message.Errorf("filesystem is damaged: %w: %w", err, runtime.ErrCorrupt).
		Advise("Try running e2fsck -f on a copy of %s as an unprivileged user", image.Name())
}
