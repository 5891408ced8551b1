package volume

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// findDeviceInUse returns the loop device on which an image's filesystem is active, or nil if it isn't active.
//
// A filesystem can be active without being mounted in this mount namespace: it may be mounted in another one, or a
// process may still have files open after a lazy unmount. Mounting the image through a second loop device would then
// destroy the data, because two filesystems would be writing to it.
func findDeviceInUse(image *os.File) (*loopDevice, error) {
	disks, err := os.ReadDir("/sys/block")
	if err != nil {
		return nil, err
	}

	for _, disk := range disks {
		number, err := strconv.Atoi(strings.TrimPrefix(disk.Name(), "loop"))
		if err != nil {
			continue // not a loop device
		}
		if err := unix.Access("/sys/block/"+disk.Name()+"/loop", unix.F_OK); err != nil {
			continue // no file is attached
		}

		device, err := openLoop(number)
		if errors.Is(err, unix.ENXIO) {
			continue // the device was removed in the meantime
		}
		if err != nil {
			return nil, err
		}

		active, err := device.hasMounted(image)
		if err != nil {
			device.Close()
			return nil, err
		}
		if active {
			return device, nil
		}
		device.Close()
	}
	return nil, nil
}

// hasMounted reports whether image is the device's backing file, and the filesystem in it is active.
func (d *loopDevice) hasMounted(image *os.File) (bool, error) {
	backed, err := d.isBackedBy(image)
	if err != nil || !backed {
		return false, err
	}
	return d.isMounted()
}

// describeUser returns a phrase for an error message, naming one process that's using the device's filesystem. It's
// best effort, and skips processes that it can't inspect.
func (d *loopDevice) describeUser() string {
	var stat unix.Stat_t
	if err := unix.Fstat(int(d.Fd()), &stat); err != nil {
		return "the filesystem is still mounted"
	}

	// A process uses the filesystem if it has the device in its mount table, or has a file open on it.
	majorMinor := fmt.Sprintf(" %d:%d ", unix.Major(stat.Rdev), unix.Minor(stat.Rdev))
	processes, _ := filepath.Glob("/proc/[0-9]*")
	for _, process := range processes {
		mounts, _ := os.ReadFile(filepath.Join(process, "mountinfo"))
		inUse := strings.Contains(string(mounts), majorMinor) || hasOpenFile(process, stat.Rdev)
		if !inUse {
			continue
		}

		name, _ := os.ReadFile(filepath.Join(process, "comm"))
		return fmt.Sprintf("process %s (%s) is still using the filesystem",
			filepath.Base(process), strings.TrimSpace(string(name)))
	}
	return "another process is still using the filesystem"
}

// hasOpenFile reports whether a process has an open file or its working directory on a device. The
// process is given by its directory in /proc, such as /proc/1.
func hasOpenFile(process string, device uint64) bool {
	files, _ := filepath.Glob(filepath.Join(process, "fd", "*")) // the pattern is valid
	files = append(files, filepath.Join(process, "cwd"))

	for _, file := range files {
		var stat unix.Stat_t
		if err := unix.Stat(file, &stat); err == nil && stat.Dev == device {
			return true
		}
	}
	return false
}

// isMounted reports whether the device's filesystem is active, whether in this mount namespace, in
// another one, or after a lazy unmount. It relies on the kernel refusing to open such a device
// exclusively.
func (d *loopDevice) isMounted() (bool, error) {
	exclusive, err := os.OpenFile(d.Name(), os.O_RDONLY|unix.O_EXCL|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.EBUSY) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	return false, exclusive.Close()
}
