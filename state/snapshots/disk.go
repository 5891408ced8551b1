package snapshots

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
)

// LocationProblem returns a warning if the files in dir aren't safe there, because they're stored in memory or on the
// same disk as dataDir. It returns "" if they're safe, or if it can't tell. The argument what is a plural noun for the
// files, such as "snapshots".
func LocationProblem(what, dir, dataDir string) string {
	mounts, err := mountinfo.GetMounts(nil)
	if err != nil {
		return "" // without the mount table, there's no way to tell
	}
	return disks{mounts: mounts, sys: "/sys"}.locationProblem(what, dir, dataDir)
}

// disks finds the physical disks that directories are stored on.
type disks struct {
	mounts []*mountinfo.Info
	sys    string // mount point of sysfs
}

func (d disks) locationProblem(what, dir, dataDir string) string {
	mount := d.mountOf(dir)
	dataMount := d.mountOf(dataDir)
	if mount == nil || dataMount == nil {
		return ""
	}
	if mount.FSType == "tmpfs" || mount.FSType == "ramfs" {
		return fmt.Sprintf("%s in %s are stored in memory (%s) and won't survive a reboot", what, dir, mount.FSType)
	}

	dataDisks := d.disksOfMount(dataMount, 0 /* depth */)
	for _, disk := range d.disksOfMount(mount, 0 /* depth */) {
		if slices.Contains(dataDisks, disk) {
			return fmt.Sprintf("%s in %s are on the same disk as the data directory", what, dir)
		}
	}
	return ""
}

// mountOf returns the mount that contains path, or that would contain it if it were created.
func (d disks) mountOf(path string) (found *mountinfo.Info) {
	// Walk up to the first directory that exists.
	resolved, err := filepath.EvalSymlinks(path)
	for err != nil && path != filepath.Dir(path) {
		path = filepath.Dir(path)
		resolved, err = filepath.EvalSymlinks(path)
	}

	// The longest matching mount point wins. In a tie, the later mount hides the earlier one.
	for _, m := range d.mounts {
		prefix := strings.TrimSuffix(m.Mountpoint, "/") + "/"
		if !strings.HasPrefix(resolved+"/", prefix) {
			continue
		}
		if found == nil || len(m.Mountpoint) >= len(found.Mountpoint) {
			found = m
		}
	}
	return found
}

// maxDepth limits how many layers of stacked devices are followed, such as LUKS on LVM on RAID on partitions.
const maxDepth = 10

// disksOfMount returns a name for each disk that a filesystem is stored on. The names are only good for comparing with
// each other. depth is the number of layers that have been followed so far.
func (d disks) disksOfMount(m *mountinfo.Info, depth int) []string {
	// Each ZFS dataset has its own device number, so go by the pool's name instead.
	if m.FSType == "zfs" {
		pool, _, _ := strings.Cut(m.Source, "/")
		return []string{"zfs " + pool}
	}

	number := fmt.Sprintf("%d:%d", m.Major, m.Minor)
	link := filepath.Join(d.sys, "dev/block", number)

	// Btrfs doesn't report its device's number, so look the device up by name.
	if m.Major == 0 && strings.HasPrefix(m.Source, "/dev/") {
		source, err := filepath.EvalSymlinks(m.Source)
		if err != nil {
			source = m.Source
		}
		link = filepath.Join(d.sys, "class/block", filepath.Base(source))
	}
	return append(d.disksOfDevice(link, depth), number)
}

// disksOfDevice returns a block device and all the disks underneath it. link is the device's symlink in sysfs.
func (d disks) disksOfDevice(link string, depth int) (names []string) {
	device, err := filepath.EvalSymlinks(link)
	if err != nil || depth > maxDepth {
		return nil
	}

	// For a partition, use the whole disk. In sysfs, that's the parent directory.
	if _, err := os.Stat(filepath.Join(device, "partition")); err == nil {
		device = filepath.Dir(device)
	}

	// A loop device is stored wherever its backing file is.
	if file, err := os.ReadFile(filepath.Join(device, "loop/backing_file")); err == nil { // #nosec G304 -- in sysfs
		if m := d.mountOf(strings.TrimSpace(string(file))); m != nil {
			names = d.disksOfMount(m, depth+1)
		}
	}

	// A stacked device, such as LVM or RAID, links to the devices below it.
	lowerLinks, _ := filepath.Glob(filepath.Join(device, "slaves/*")) // fails only if the pattern is invalid
	for _, lower := range lowerLinks {
		names = append(names, d.disksOfDevice(lower, depth+1)...)
	}
	return append(names, device)
}
