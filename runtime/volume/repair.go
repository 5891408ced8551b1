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

// mountWithRepair mounts a volume's image at the volume's path, where nothing may be mounted yet. It makes one attempt
// to repair a damaged filesystem: before mounting if the superblock shows an error, and otherwise after the mount has
// failed. An unfinished journal from a power failure doesn't count as damage, because the kernel replays it.
func (v *Volumes) mountWithRepair(id string, image *os.File) (*loopDevice, error) {
	if err := v.makeMountPoint(id); err != nil {
		return nil, err
	}

	device, err := findDeviceInUse(image)
	if err != nil {
		return nil, err
	}

	// The filesystem may still be active, for example after a lazy unmount. We then have to reuse its device, because
	// mounting the image twice would corrupt it, and we can't repair it while it's in use.
	if device != nil {
		if super, err := readSuperblock(device); err == nil && super.hasErrors {
			defer device.Close()
			return nil, fmt.Errorf("repair needed, but %s: %w", device.describeUser(), runtime.ErrInUse)
		}
		return v.mountDevice(id, device)
	}

	// If the superblock looks healthy, try mounting without a repair.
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

// isDamageError reports whether mountDevice failed because the filesystem is damaged. Errors from
// attachLoop don't count, even though they can have the same codes.
func isDamageError(err error) bool {
	pathErr, ok := errors.AsType[*os.PathError](err)
	if !ok || pathErr.Op != "mount" {
		return false
	}

	damageCodes := []error{unix.EUCLEAN, unix.EBADMSG, unix.EINVAL, unix.EIO}
	return slices.Contains(damageCodes, pathErr.Err)
}

// runE2fsck checks a filesystem, and repairs whatever e2fsck can safely repair without an operator.
// It returns ErrCorrupt if other damage remains. It takes no context, because interrupting a repair
// could make the damage worse.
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
