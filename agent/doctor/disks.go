package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
)

// This file looks for a better disk for berthd's data directory, so that the doctor can suggest moving it there.

// localTypes are the filesystems that the doctor suggests for the data directory.
var localTypes = []string{"ext4", "xfs", "btrfs", "zfs"}

// plainPath matches the paths that can be put into a shell command and a config file without quoting.
var plainPath = regexp.MustCompile(`^[\w/.-]+$`)

// claimedDirs holds glob patterns. A disk that's mounted at or below a matching directory is taken to belong to the
// system, to one program or to one user.
var claimedDirs = []string{
	"/boot/", "/etc/", "/home/*/", "/root/", "/snap/", "/tmp/", "/usr/",
	"/var/cache/", "/var/lib/*/", "/var/log/", "/var/snap/", "/var/spool/", "/var/tmp/", "/var/www/",
}

// programMarkers are files that show that a disk is the data directory of Docker, containerd, Podman or a database.
var programMarkers = []string{"engine-id", "overlay2", "io.containerd.*", "overlay-images", "PG_VERSION", "ibdata1"}

// isClaimed reports whether a disk is meant for something else, whose owner may fill or wipe it.
func (e *checker) isClaimed(mountPoint string) bool {
	for dir := mountPoint; dir != "/"; dir = filepath.Dir(dir) {
		for _, pattern := range claimedDirs {
			if matches, _ := filepath.Match(pattern, dir+"/"); matches { // the patterns are valid
				return true
			}
		}
	}

	// The disk is also claimed if another program has its data there, or if the suggested directory already has files.
	patterns := []string{filepath.Join(dataDirOn(mountPoint), "*")}
	for _, marker := range programMarkers {
		patterns = append(patterns, filepath.Join(mountPoint, marker))
	}
	return slices.ContainsFunc(patterns, func(pattern string) bool { return len(e.glob(pattern)) > 0 })
}

// overlapsShare reports whether the data directory to suggest on a disk would overlap a share, which is a host
// directory that containers can mount. berthd doesn't allow such an overlap.
func (e *checker) overlapsShare(mountPoint string) bool {
	dir := dataDirOn(mountPoint) + "/"
	for _, share := range e.ReadSettings().Shares {
		shared := filepath.Clean(share.Path) + "/"
		if strings.HasPrefix(dir, shared) || strings.HasPrefix(shared, dir) {
			return true
		}
	}
	return false
}

// dataDirOn returns the data directory to suggest on a disk.
func dataDirOn(mountPoint string) string {
	if mountPoint == "/" {
		return "/var/lib/berth-data"
	}
	return filepath.Join(mountPoint, "berth")
}

// findBiggerDisks returns the mount points of the unclaimed local filesystems that have more than minFree bytes free,
// other than the data directory's own. The one with the most free space comes first.
func (e *checker) findBiggerDisks(minFree uint64) []string {
	free := map[string]uint64{}
	current, _ := e.Statfs(e.nearestExisting(e.DataDir)) // checkDiskSpace reports an error
	table := strings.NewReader(e.read("/proc/self/mountinfo"))
	mounts, _ := mountinfo.GetMountsFromReader(table, nil) // without a mount table, no disk is found

	for _, m := range mounts {
		// Leave out bind mounts, berth's own volumes, and the read-only images of snaps.
		readOnly := slices.Contains(strings.Split(m.Options, ","), "ro")
		isVolume := strings.Contains(m.Mountpoint, "/volumes/") || strings.HasPrefix(m.Mountpoint, "/run/")
		isBindMount := m.Root != "/" && m.FSType != "btrfs" // on btrfs, a root other than "/" is usually a subvolume
		suitable := slices.Contains(localTypes, m.FSType) && plainPath.MatchString(m.Mountpoint)
		if !suitable || readOnly || isVolume || isBindMount || e.isClaimed(m.Mountpoint) {
			continue
		}

		fs, err := e.Statfs(m.Mountpoint)
		if err == nil && fs.Device != current.Device && fs.Free > minFree {
			free[m.Mountpoint] = fs.Free
		}
	}

	return slices.SortedFunc(maps.Keys(free), func(a, b string) int {
		return cmp.Or(cmp.Compare(free[b], free[a]), cmp.Compare(a, b))
	})
}

// moveFix returns the command that moves the data directory to the biggest suitable disk, if that has more than
// minFree bytes free. Otherwise it returns fallback.
func (e *checker) moveFix(minFree uint64, fallback string) string {
	disks := e.findBiggerDisks(minFree)
	for _, disk := range disks {
		if !e.overlapsShare(disk) {
			return setCommand("data_dir", dataDirOn(disk)) + andRestart
		}
	}

	if len(disks) > 0 {
		return fmt.Sprintf("%s; to move berthd's data to %s, share only its subdirectories and run the doctor again",
			fallback, disks[0])
	}
	return fallback
}
