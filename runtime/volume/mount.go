package volume

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"berth/internal/message"
	"berth/internal/words"
	"berth/runtime"
)

// Mount implements runtime.Volumes.
func (v *Volumes) Mount(ctx context.Context, spec runtime.VolumeSpec) (string, error) {
	if err := v.withVolume(ctx, spec.ID, func() error { return v.mount(ctx, spec) }); err != nil {
		return "", err
	}
	return v.mountPath(spec.ID), nil
}

// mount creates, mounts and grows a volume as necessary. On failure, it rolls back its own work: the volume stays
// mounted only if it was mounted before, and a newly created image is deleted.
func (v *Volumes) mount(ctx context.Context, spec runtime.VolumeSpec) error {
	if spec.SizeMiB < minSizeMiB {
		return fmt.Errorf("size %s is below the minimum of %s: %w",
			words.Size(spec.SizeMiB), words.Size(minSizeMiB), runtime.ErrInvalid)
	}

	// Mounting or resizing changes the image, so any backup or transfer that's reading it has to stop.
	v.endSend(spec.ID)

	image, created, err := v.openImage(ctx, spec)
	if err != nil {
		return err
	}
	defer image.Close()

	earlierMount, err := v.findMount(spec.ID)
	if err != nil {
		return err
	}

	err = v.mountAndReserve(ctx, spec, image)
	if err == nil {
		return nil
	}
	if earlierMount != nil {
		return err // a container may be using the earlier mount
	}

	// Roll back. An image that we've just created can be deleted, because it holds no user data yet.
	unmountErr := v.unmount(ctx, spec.ID)
	err = errors.Join(err, ignoreInUse(unmountErr))
	if created {
		err = errors.Join(err, v.images.Remove(spec.ID+imageSuffix))
	}
	return err
}

// mountAndReserve mounts an image at the size in spec, and reserves its disk space unless spec opts out.
func (v *Volumes) mountAndReserve(ctx context.Context, spec runtime.VolumeSpec, image *os.File) error {
	err := v.mountImage(ctx, spec, image)
	if errors.Is(err, errResizeDenied) {
		// The kernel won't let us grow the filesystem while it's mounted. Grow it offline, and mount it again.
		if err := v.growUnmounted(ctx, spec.ID, image); err != nil {
			return err
		}
		err = v.mountImage(ctx, spec, image)
	}
	if err != nil {
		return err
	}

	if spec.IsUnreserved {
		return nil
	}
	return v.reserveSpace(spec.ID, image, 0) // 0 means the image's current size
}

// mountImage mounts a volume's image unless it's already mounted, checks that the filesystem really is the volume, and
// grows it if necessary. If that fails, it undoes its own mount, but leaves an earlier one in place.
func (v *Volumes) mountImage(ctx context.Context, spec runtime.VolumeSpec, image *os.File) error {
	device, err := v.reuseMount(ctx, spec.ID, image)
	if err != nil {
		return err
	}

	newMount := device == nil
	if newMount {
		device, err = v.mountWithRepair(spec.ID, image)
		if err != nil {
			return err
		}
	}
	defer device.Close()

	path := v.mountPath(spec.ID)

	// undo unmounts the volume if this call mounted it, and adds any unmount error to err.
	undo := func(err error) error {
		if !newMount {
			return err
		}
		return errors.Join(err, unix.Unmount(path, unix.UMOUNT_NOFOLLOW))
	}

	if err := checkContent(path, spec.ID); err != nil {
		return undo(err)
	}
	if err := v.grow(spec, image, device); err != nil {
		return undo(err)
	}
	return nil
}

// openImage opens a volume's image, and creates the volume first if there is none.
func (v *Volumes) openImage(ctx context.Context, spec runtime.VolumeSpec) (image *os.File, created bool, err error) {
	name := spec.ID + imageSuffix
	image, err = v.images.OpenFile(name, os.O_RDWR, 0)
	if !errors.Is(err, fs.ErrNotExist) {
		return image, false, err
	}

	// If the image was deleted while the volume was mounted, the mounted filesystem holds the only copy of the user's
	// files. Don't replace it with an empty volume.
	mounted, err := v.findMount(spec.ID)
	if err != nil {
		return nil, false, err
	}
	if mounted != nil {
		return nil, false, message.
			Errorf("image file was deleted while the volume was mounted: %w", runtime.ErrCorrupt).
			Advise("Copy any files you need from %s, then delete the volume", v.mountPath(spec.ID))
	}

	if err := v.createVolume(ctx, spec); err != nil {
		return nil, false, fmt.Errorf("create: %w", err)
	}
	v.log.Info("created volume", "volume", spec.ID, "size_mib", spec.SizeMiB)

	image, err = v.images.OpenFile(name, os.O_RDWR, 0)
	return image, true, err
}

// reuseMount returns the loop device of a volume that's already mounted, by this process or an
// earlier one, or nil if the volume isn't mounted. It returns ErrCorrupt if some other filesystem is
// mounted at the volume's path.
//
// reuseMount undoes RemountReadOnly. If the kernel has made the filesystem read-only after an error, it
// unmounts it instead and returns nil, so that the caller repairs it and mounts it again.
func (v *Volumes) reuseMount(ctx context.Context, id string, image *os.File) (*loopDevice, error) {
	mounted, err := v.findMount(id)
	if err != nil {
		return nil, err
	}
	if mounted == nil {
		return nil, nil
	}

	wrongFilesystem := func() error {
		return message.Errorf("another filesystem (%s from %s) is mounted at %s: %w",
			mounted.FSType, mounted.Source, v.mountPath(id), runtime.ErrCorrupt).Advise("Unmount it first")
	}

	device, err := openMountedDevice(mounted)
	if err != nil {
		return nil, err
	}
	if device == nil {
		return nil, wrongFilesystem()
	}

	sameImage, err := device.isBackedBy(image)
	if err != nil {
		device.Close()
		return nil, err
	}
	if !sameImage {
		device.Close()
		return nil, wrongFilesystem()
	}
	writable := !isReadOnly(mounted) || v.remountWritable(id, device)
	if mounted.FSType == "ext4" && writable {
		return device, nil
	}

	device.Close()
	v.log.Warn("volume is read-only after a filesystem error; unmounting for repair", "volume", id)
	return nil, ignoreInUse(v.unmount(ctx, id))
}

// attachAndMount mounts an image through a free loop device.
func (v *Volumes) attachAndMount(id string, image *os.File) (*loopDevice, error) {
	device, err := attachLoop(image)
	if err != nil {
		return nil, err
	}
	return v.mountDevice(id, device)
}

// selinuxContext is the SELinux label of every file in a mounted volume. The labels in the image can't be used. mkfs
// gives the root directory berthd's own label, under which no file can be created, and a volume from another node has
// no labels, or ones that its users chose.
const selinuxContext = "system_u:object_r:var_lib_t:s0"

// hasSELinux reports whether SELinux is enforcing or permissive. Otherwise, the kernel rejects the context option.
func hasSELinux() bool {
	_, err := os.Stat("/sys/fs/selinux/enforce")
	return err == nil
}

// mountFlags must be repeated in a remount, which would otherwise clear them.
const mountFlags = unix.MS_NOSUID | unix.MS_NODEV

// mountDevice mounts a device at the volume's path, and returns the device. If that fails, it closes the device.
func (v *Volumes) mountDevice(id string, device *loopDevice) (*loopDevice, error) {
	options := "errors=remount-ro"
	if hasSELinux() {
		options += ",context=" + selinuxContext
	}

	err := unix.Mount(device.Name(), v.mountPath(id), "ext4", mountFlags, options)
	if err == nil {
		return device, nil
	}

	device.Close()
	if errors.Is(err, unix.ENODEV) {
		return nil, message.Errorf("kernel doesn't support ext4").Advise("Load the ext4 kernel module")
	}
	return nil, &os.PathError{Op: "mount", Path: device.Name() + " on " + v.mountPath(id), Err: err}
}

// makeMountPoint creates a volume's mount point, with no permissions. It returns ErrCorrupt if the
// directory already contains files, because the mount would hide them.
func (v *Volumes) makeMountPoint(id string) error {
	if err := v.mounts.Mkdir(id, 0); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}

	entries, err := fs.ReadDir(v.mounts.FS(), id)
	if err != nil {
		return err
	}
	if len(entries) > 0 {
		return message.Errorf("mount point %s isn't empty (found %s): %w",
			v.mountPath(id), entries[0].Name(), runtime.ErrCorrupt).
			Advise("These files were written while the volume was unmounted. Move them somewhere else")
	}
	return nil
}
