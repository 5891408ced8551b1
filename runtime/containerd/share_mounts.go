package containerd

import (
	"os"
	"path"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// Symlinks and bind mounts give a directory many paths, so paths can't tell what a share exposes. This file finds out
// where directories really are. It works from the mount table, and doesn't ask any file server but the share's own.

// localFilesystems are the types that answer without a server. Any other type could hang, or trigger an automount.
var localFilesystems = []string{
	"bcachefs", "btrfs", "erofs", "ext2", "ext3", "ext4", "f2fs", "overlay", "ramfs", "squashfs", "tmpfs", "xfs", "zfs",
}

// maxSymlinks is how many symlinks Linux follows in one path.
const maxSymlinks = 40

type deviceNumber struct{ major, minor int }

// A location identifies a directory, whichever path leads to it.
type location struct {
	device deviceNumber
	path   string // from the root of the filesystem
}

// contains reports whether other is l or is below it in the same filesystem.
func (l location) contains(other location) bool {
	return l.device == other.device && isWithin(other.path, l.path)
}

func (l location) overlaps(other location) bool { return l.contains(other) || other.contains(l) }

// locationIn returns the location of a path in a mount.
func locationIn(mount *mountinfo.Info, name string) location {
	// NFS gives "/" as the root of every mount, even if several have one device. The source has the real directory.
	root := mount.Root
	if mount.FSType == "nfs" || mount.FSType == "nfs4" {
		_, root, _ = strings.Cut(mount.Source, ":/")
	}

	return location{
		device: deviceNumber{mount.Major, mount.Minor},
		path:   path.Join("/", root, strings.TrimPrefix(name, mount.Mountpoint)),
	}
}

// A resolvedDir is where a path on the host leads.
type resolvedDir struct {
	location
	hostPath string // without symlinks
	fsType   string

	// via holds the symlinks and mount points on the way. Whoever can replace one decides where the path leads.
	via []location
	// canRead is false if reading the directory could hang on a file server other than the share's.
	canRead bool
}

// includes reports whether d contains other, or one of the symlinks and mount points that lead to other.
func (d resolvedDir) includes(other resolvedDir) bool {
	return d.contains(other.location) || slices.ContainsFunc(other.via, d.contains)
}

// A mountTable is a snapshot of the host's mounts, for checking one share.
type mountTable struct {
	root   *mountinfo.Info
	mounts []*mountinfo.Info
	at     map[mountPlace]*mountinfo.Info // every mount but root, by where it's mounted

	// shareDevice is the share's own filesystem. It counts as safe to read, since the check needs its server anyway.
	shareDevice deviceNumber
}

// A mountPlace is a mount point in a parent mount.
type mountPlace struct {
	parent int // the parent's mount ID
	path   string
}

// readMountTable returns the host's mounts for a check of share. It leaves out those under runDir, which include copies
// of the shares themselves while containers start.
func readMountTable(share *os.File, runDir string) (*mountTable, error) {
	own, err := mountOf(share)
	if err != nil {
		return nil, err
	}
	var root unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, "/", 0, unix.STATX_MNT_ID, &root); err != nil {
		return nil, err
	}
	mounts, err := mountinfo.GetMounts(nil)
	if err != nil {
		return nil, err
	}

	table := indexMounts(mounts, int(root.Mnt_id)) // #nosec G115 -- mount IDs have 31 bits
	table.shareDevice = deviceNumber{own.Major, own.Minor}

	if runDir != "" {
		runDir = table.resolve(runDir).hostPath
		table.mounts = slices.DeleteFunc(mounts, func(m *mountinfo.Info) bool { return isBelow(m.Mountpoint, runDir) })
	}
	return table, nil
}

func indexMounts(mounts []*mountinfo.Info, rootID int) *mountTable {
	table := &mountTable{
		root:   &mountinfo.Info{ID: rootID, Mountpoint: "/"}, // in a chroot, the root's mount isn't listed
		mounts: mounts,
		at:     map[mountPlace]*mountinfo.Info{},
	}
	for _, mount := range mounts {
		if mount.ID == rootID {
			table.root = mount
		} else {
			table.at[mountPlace{mount.Parent, mount.Mountpoint}] = mount
		}
	}
	return table
}

// resolve returns where an absolute path leads. The path doesn't have to exist. resolve follows symlinks, except on
// filesystems that could hang.
func (t *mountTable) resolve(name string) resolvedDir {
	var links []location
	dir := t.lookUp("/")
	remaining := strings.Split(name, "/")
	for len(remaining) > 0 {
		next := t.lookUp(path.Join(dir.hostPath, remaining[0]))
		remaining = remaining[1:]

		target := ""
		if next.canRead && len(links) < maxSymlinks {
			target, _ = os.Readlink(next.hostPath) // fails unless it's a symlink
		}
		if target == "" {
			dir = next
			continue
		}

		// Continue with the symlink's target in place of its name.
		links = append(links, next.location)
		remaining = append(strings.Split(target, "/"), remaining...)
		if path.IsAbs(target) {
			dir = t.lookUp("/")
		}
	}

	dir.via = append(dir.via, links...)
	return dir
}

// lookUp is like resolve for a path without symlinks. It doesn't touch any filesystem.
func (t *mountTable) lookUp(name string) resolvedDir {
	name = path.Clean(name)
	dir := resolvedDir{hostPath: name, canRead: true}
	mount := t.root
	current := "/"
	for part := range strings.FieldsFuncSeq(name, func(r rune) bool { return r == '/' }) {
		current = path.Join(current, part)

		// Several mounts can be stacked on one mount point, and only the last is visible.
		for t.at[mountPlace{mount.ID, current}] != nil {
			dir.via = append(dir.via, locationIn(mount, current))
			mount = t.at[mountPlace{mount.ID, current}]
		}

		isOwn := deviceNumber{mount.Major, mount.Minor} == t.shareDevice
		if mount != t.root && !isOwn && !slices.Contains(localFilesystems, mount.FSType) {
			dir.canRead = false
		}
	}

	dir.location = locationIn(mount, name)
	dir.fsType = mount.FSType
	return dir
}

// tree returns top, followed by whatever is visible at each mount point below it.
func (t *mountTable) tree(top resolvedDir) []resolvedDir {
	dirs := []resolvedDir{top}
	for _, mount := range t.mounts {
		if isBelow(mount.Mountpoint, top.hostPath) {
			dirs = append(dirs, t.lookUp(mount.Mountpoint))
		}
	}
	return dirs
}
