package volume

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// findMount returns the topmost mount at the mount point of a volume, or nil if there is none.
func (v *Volumes) findMount(id string) (*mountinfo.Info, error) {
	mounted, err := v.isMounted(id)
	if err != nil {
		return nil, err
	}
	if !mounted {
		return nil, nil
	}

	path := v.mountPath(id)
	mounts, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) {
		return m.Mountpoint != path, false
	})
	if err != nil {
		return nil, fmt.Errorf("read mount table: %w", err)
	}
	if len(mounts) == 0 {
		return nil, nil
	}
	return mounts[len(mounts)-1], nil
}

// mountedIDs returns the sorted IDs of the mounted volumes. It checks that each mount point is really in use, because a
// crash can leave the directory behind.
func (v *Volumes) mountedIDs() (ids []string, err error) {
	entries, err := os.ReadDir(v.mounts.Name())
	if err != nil {
		return nil, fmt.Errorf("list mounted volumes: %w", err)
	}

	for _, entry := range entries {
		mounted, err := v.isMounted(entry.Name())
		if err != nil {
			return nil, err
		}
		if mounted {
			ids = append(ids, entry.Name())
		}
	}
	return ids, nil
}

// isMounted reports whether anything is mounted at a volume's path. It's much cheaper than findMount, which reads a
// mount table that grows with the number of containers.
func (v *Volumes) isMounted(id string) (bool, error) {
	mounted, err := mountinfo.Mounted(v.mountPath(id))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return mounted, err
}

// openMountedDevice opens the loop device behind a mount. It returns nil if the mount's device isn't
// a loop device.
func openMountedDevice(mounted *mountinfo.Info) (*loopDevice, error) {
	if mounted.Major != loopMajor {
		return nil, nil
	}

	file, err := os.OpenFile(mounted.Source, os.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}

	var stat unix.Stat_t
	if err := unix.Fstat(int(file.Fd()), &stat); err != nil {
		file.Close()
		return nil, err
	}
	if stat.Rdev != unix.Mkdev(uint32(mounted.Major), uint32(mounted.Minor)) {
		file.Close()
		return nil, fmt.Errorf("%s isn't the mounted device %d:%d", mounted.Source, mounted.Major, mounted.Minor)
	}
	return &loopDevice{file}, nil
}

// isReadOnly reports whether the kernel has made a file system read-only after an error. The
// mount table shows this state as "ro" before Linux 6.12, and as "emergency_ro" since Linux 6.15.
// Linux 6.12 to 6.14 don't show the state, so isReadOnly returns false there.
func isReadOnly(mounted *mountinfo.Info) bool {
	options := strings.Split(mounted.VFSOptions, ",")
	return slices.Contains(options, "ro") || slices.Contains(options, "emergency_ro")
}
