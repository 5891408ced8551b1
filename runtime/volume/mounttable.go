package volume

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// findMounts returns the topmost mount of each mounted volume by id.
func (v *Volumes) findMounts() (map[string]*mountinfo.Info, error) {
	dir := filepath.Join(v.dir, mountsDir)
	mounts, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) {
		return filepath.Dir(m.Mountpoint) != dir, false
	})
	if err != nil {
		return nil, fmt.Errorf("read mount table: %w", err)
	}
	byID := map[string]*mountinfo.Info{}
	for _, m := range mounts {
		byID[filepath.Base(m.Mountpoint)] = m
	}
	return byID, nil
}

// findMount returns the topmost mount at the mount point of a volume, or nil if there is none.
func (v *Volumes) findMount(id string) (*mountinfo.Info, error) {
	mounted, err := v.findMounts()
	return mounted[id], err
}

// openMountedDevice opens the loop device of a mount. The result is nil if the mounted device
// isn't a loop device.
func openMountedDevice(mounted *mountinfo.Info) (*loopDevice, error) {
	if mounted.Major != loopMajor {
		return nil, nil
	}
	file, err := os.OpenFile(mounted.Source, os.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	var stat unix.Stat_t
	err = unix.Fstat(int(file.Fd()), &stat)
	if err == nil && stat.Rdev != unix.Mkdev(uint32(mounted.Major), uint32(mounted.Minor)) {
		err = fmt.Errorf("%s isn't the mounted device %d:%d", mounted.Source, mounted.Major, mounted.Minor)
	}
	if err != nil {
		file.Close()
		return nil, err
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
