package volume

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"berth/internal/message"
)

// These device numbers come from the Linux kernel's Documentation/admin-guide/devices.txt.
const (
	loopMajor        = 7
	miscMajor        = 10
	loopControlMinor = 237
)

// loopDevice is an open loop device. The kernel detaches its backing file once the device is no
// longer open or mounted.
type loopDevice struct {
	*os.File
}

// attachLoop attaches the image file of a volume to a free loop device.
func attachLoop(image *os.File) (*loopDevice, error) {
	control, err := openDeviceNode("/dev/loop-control", unix.S_IFCHR, unix.Mkdev(miscMajor, loopControlMinor))
	if err != nil {
		return nil, message.Errorf("can't use loop devices: %w", err).
			Advise("Load the loop kernel module and run berthd as root")
	}
	defer control.Close()

	// Another process can claim a free device before we do, which shows up as EBUSY.
	const maxAttempts = 64
	for range maxAttempts {
		number, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
		if err != nil {
			return nil, fmt.Errorf("find free loop device: %w", err)
		}

		device, err := openLoop(number)
		if err != nil {
			return nil, err
		}

		err = configureLoop(device, image)
		if err == nil {
			return device, nil
		}

		device.Close()
		if !errors.Is(err, unix.EBUSY) {
			return nil, fmt.Errorf("attach %s to %s: %w", image.Name(), device.Name(), err)
		}
	}
	return nil, fmt.Errorf("attach %s: other processes claimed every free loop device", image.Name())
}

// configureLoop attaches an image to a free device and sets the device's options.
func configureLoop(device *loopDevice, image *os.File) error {
	// Without direct I/O, each page of the volume would be cached a second time as a page of the
	// image. The kernel ignores the flag if the disk doesn't support it.
	config := unix.LoopConfig{Fd: uint32(image.Fd())}
	config.Info.Flags = unix.LO_FLAGS_AUTOCLEAR | unix.LO_FLAGS_DIRECT_IO

	// The name is what losetup shows. Leave space for its terminating NUL.
	name := config.Info.File_name[:]
	copy(name[:len(name)-1], image.Name())

	fd := int(device.Fd())
	err := unix.IoctlLoopConfigure(fd, &config)
	if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOTTY) {
		return configureLoopLegacy(fd, int(image.Fd()), config.Info)
	}
	return err
}

// configureLoopLegacy is the fallback for kernels before 5.8, where attaching an image and setting
// the options are separate steps.
func configureLoopLegacy(fd, imageFD int, info unix.LoopInfo64) error {
	if err := unix.IoctlSetInt(fd, unix.LOOP_SET_FD, imageFD); err != nil {
		return err
	}

	// EAGAIN means that the kernel is still writing out the device's pages.
	const maxRetries = 16
	info.Flags = unix.LO_FLAGS_AUTOCLEAR
	err := unix.IoctlLoopSetStatus64(fd, &info)
	for i := 0; i < maxRetries && errors.Is(err, unix.EAGAIN); i++ {
		err = unix.IoctlLoopSetStatus64(fd, &info)
	}
	if err != nil {
		return errors.Join(err, unix.IoctlSetInt(fd, unix.LOOP_CLR_FD, 0))
	}

	_ = unix.IoctlSetInt(fd, unix.LOOP_SET_DIRECT_IO, 1) // a failure only makes the device slower
	return nil
}

// isBackedBy reports whether image is the device's backing file. It compares inodes rather than
// names, because the image may have been replaced by another file with the same name.
func (d *loopDevice) isBackedBy(image *os.File) (bool, error) {
	status, err := unix.IoctlLoopGetStatus64(int(d.Fd()))
	if errors.Is(err, unix.ENXIO) {
		return false, nil // the device has no backing file
	}
	if err != nil {
		return false, fmt.Errorf("get status of %s: %w", d.Name(), err)
	}

	var stat unix.Stat_t
	if err := unix.Fstat(int(image.Fd()), &stat); err != nil {
		return false, fmt.Errorf("stat %s: %w", image.Name(), err)
	}
	return status.Device == stat.Dev && status.Inode == stat.Ino, nil
}

// updateCapacity sets the size of the device to the size of the backing file.
func (d *loopDevice) updateCapacity() error {
	if err := unix.IoctlSetInt(int(d.Fd()), unix.LOOP_SET_CAPACITY, 0); err != nil {
		return fmt.Errorf("resize %s: %w", d.Name(), err)
	}
	return nil
}

// openLoop opens /dev/loop<number>. It prefers the device number in sysfs, because the module
// parameter max_part can make the minor number differ from the number in the name.
func openLoop(number int) (*loopDevice, error) {
	name := fmt.Sprintf("loop%d", number)
	device := unix.Mkdev(loopMajor, uint32(number))
	if raw, err := os.ReadFile(filepath.Join("/sys/block", name, "dev")); err == nil {
		var major, minor uint32
		if _, err := fmt.Sscanf(string(raw), "%d:%d", &major, &minor); err == nil {
			device = unix.Mkdev(major, minor)
		}
	}

	file, err := openDeviceNode("/dev/"+name, unix.S_IFBLK, device)
	if err != nil {
		return nil, err
	}
	return &loopDevice{file}, nil
}

// openDeviceNode opens a device, creating its device node if necessary. Device nodes can be
// missing in containers, where the kernel doesn't manage /dev.
func openDeviceNode(path string, kind uint32, device uint64) (*os.File, error) {
	file, err := os.OpenFile(path, os.O_RDWR|unix.O_CLOEXEC, 0)
	if !errors.Is(err, fs.ErrNotExist) {
		return file, err
	}

	if err := unix.Mknod(path, kind|0o600, int(device)); err != nil && !errors.Is(err, unix.EEXIST) {
		return nil, fmt.Errorf("create device node %s: %w", path, err)
	}
	return os.OpenFile(path, os.O_RDWR|unix.O_CLOEXEC, 0)
}
