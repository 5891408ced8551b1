package doctor

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"berth/internal/words"
	"berth/model"
)

const (
	kib = 1 << 10
	mib = 1 << 20
	gib = 1 << 30
)

// Thresholds for the checks.
const (
	// diskReserve and imageGCThreshold match berthd's defaults. A node with less than diskReserve free offers no
	// storage, and a node whose disk is more than imageGCThreshold percent full deletes unused images.
	diskReserve      = 10 * gib
	imageGCThreshold = 85

	minDiskFree   = 1 * gib
	minUsableFree = 22 * gib  // the reserve, a default volume, and the part that's set aside for backups
	ampleDiskFree = 100 * gib // enough to avoid a warning, however large the disk is
	maxInodeUse   = 95        // percent
	minMemory     = 2 * gib
	memoryReserve = 1 * gib // kept for the node itself; runs may use all other memory
	maxFsync      = 20 * time.Millisecond
	minOpenFiles  = 65536
	maxClockError = 500 * time.Millisecond
	clockSyncTime = 10 * time.Minute // how long the clock may take to synchronize after a boot
)

// Filesystem types that are a poor fit for the data directory.
var (
	networkTypes = []string{"nfs", "cifs", "smb2", "ceph", "9p", "afs", "lustre", "gpfs", "fuse"}
	memoryTypes  = []string{"tmpfs", "ramfs"}
	// unreservedTypes can't guarantee space for a volume: they either can't preallocate it, or need more when a file is
	// overwritten. ext2 and ext3 can't preallocate either, but statfs(2) reports both as ext4.
	unreservedTypes = []string{"zfs", "btrfs", "bcachefs"}
)

// checkDisks checks the free space and filesystem type of the data directory and of containerd's image store.
func (e *checker) checkDisks(context.Context) {
	data := e.checkDiskSpace("disk-data", e.DataDir)
	dataResult := e.checks[len(e.checks)-1] // the result that checkDiskSpace has just recorded
	if data != nil {
		e.checkDataFilesystem(data.Type)
	}

	root := e.containerdRoot()
	images := e.checkDiskSpace("disk-images", root)
	if images == nil {
		return
	}

	// If both directories are on one disk and the first already has a problem, drop the "disk-images" result, so that
	// `berth status` doesn't warn about that disk twice.
	sameDisk := data != nil && images.Device == data.Device
	if e.inDaemon && sameDisk && dataResult.Status != model.CheckOK {
		e.checks = e.checks[:len(e.checks)-1]
	}

	if images.Type == "overlay" || slices.Contains(networkTypes, images.Type) {
		fix := "move containerd's root directory (set in /etc/containerd/config.toml) to a local ext4 or xfs disk"
		if e.usesOwnContainerd() {
			fix = e.localDiskFix(images.Type)
		}
		e.fail("disk-images-type", fix, "%s is on %s, which doesn't support container layers", root, images.Type)
		return
	}
	e.ok("disk-images-type", "%s is on %s", root, images.Type)
}

// checkDiskSpace checks the free space on a directory's filesystem, and records exactly one result. It returns the
// filesystem, or nil if it can't be read.
func (e *checker) checkDiskSpace(name, dir string) *Filesystem {
	fs, err := e.Statfs(e.nearestExisting(dir))
	if err != nil {
		e.warn(name, "", "can't read disk usage for %s: %v", dir, err)
		return nil
	}

	const fixInodes = "delete files, or recreate the filesystem with more inodes"
	fixSpace := "free up disk space, or use a larger disk"
	inDataDir := strings.HasPrefix(dir+"/", e.DataDir+"/")
	if inDataDir && fs.Free < ampleDiskFree {
		// Suggest moving the data directory, if another disk has enough free space for everything on this one.
		fixSpace = e.moveFix(max(fs.Size, minUsableFree), fixSpace)
	}

	free := fmt.Sprintf("%s: %s of %s free", dir, words.Bytes(fs.Free), words.Bytes(fs.Size))
	usedBytes := fs.Size - min(fs.Free, fs.Size)
	usedInodes := fs.Inodes - fs.FreeInodes
	switch {
	case fs.Inodes > 0 && fs.FreeInodes == 0:
		e.fail(name, fixInodes, "%s is out of inodes", dir)
	case fs.Free < minDiskFree:
		e.fail(name, fixSpace, "%s", free)
	case fs.Free < diskReserve:
		e.warn(name, fixSpace, "%s, less than the %s that berthd keeps free, so no storage can be allocated",
			free, words.Bytes(diskReserve))
	case name == "disk-data" && fs.Size < minUsableFree:
		e.warn(name, fixSpace, "%s, too little for a job with the default 10 GiB volume", free)
	case percent(usedInodes, fs.Inodes) >= maxInodeUse:
		e.warn(name, fixInodes, "%s is using %d of %d inodes", dir, usedInodes, fs.Inodes)
	case fs.Free < ampleDiskFree && percent(usedBytes, fs.Size) >= imageGCThreshold:
		e.warn(name, fixSpace, "%s (berthd removes unused pulled images above %d%% usage)", free, imageGCThreshold)
	default:
		e.ok(name, "%s", free)
	}
	return &fs
}

// percent returns part as a percentage of total, or 0 if total is 0.
func percent(part, total uint64) uint64 {
	if total == 0 {
		return 0
	}
	return part * 100 / total
}

// checkDataFilesystem checks the data directory's filesystem type. The Raft log has to survive a host crash, so it must
// be on a local disk.
func (e *checker) checkDataFilesystem(kind string) {
	local := e.localDiskFix(kind)
	switch {
	case slices.Contains(networkTypes, kind):
		e.warn("disk-data-type", local, "%s is on %s, but the Raft log and volumes need a local disk", e.DataDir, kind)
	case kind == "overlay":
		e.warn("disk-data-type", local,
			"%s is on overlayfs, so its data will be lost if berthd's container is removed", e.DataDir)
	case slices.Contains(memoryTypes, kind):
		e.warn("disk-data-type", local, "%s is on %s, so cluster state will be lost on reboot", e.DataDir, kind)
	case slices.Contains(unreservedTypes, kind):
		e.ok("disk-data-type", "%s is on %s, which can't reserve space for volumes; "+
			"berthd freezes containers if other files fill the disk", e.DataDir, kind)
	default:
		e.ok("disk-data-type", "%s is on %s", e.DataDir, kind)
	}
}

// localDiskFix returns the fix for a data directory on the wrong kind of filesystem.
func (e *checker) localDiskFix(kind string) string {
	if slices.Contains(localTypes, kind) {
		return ""
	}
	return e.moveFix(minUsableFree, "set data_dir in "+configFile+" to a directory on a local ext4 or xfs disk")
}

var containerdRootPattern = regexp.MustCompile(`(?m)^\s*root\s*=\s*["']([^"']+)["']`)

// containerdRoot returns the directory where berth's containerd stores images and containers.
func (e *checker) containerdRoot() string {
	if e.usesOwnContainerd() {
		return filepath.Join(e.DataDir, "containerd", "root")
	}
	if m := containerdRootPattern.FindStringSubmatch(e.read("/etc/containerd/config.toml")); m != nil {
		return m[1]
	}
	return "/var/lib/containerd"
}

// checkFsync checks that the data directory's disk syncs writes quickly, since every change to the cluster waits for
// that.
func (e *checker) checkFsync(context.Context) {
	if e.skipUnlessRoot("fsync") {
		return
	}

	dir := e.nearestExisting(e.DataDir)
	took, err := e.Sync(dir)
	if err != nil || len(took) == 0 {
		e.warn("fsync", "check whether the disk is full or read-only: df "+dir+"; dmesg",
			"test write to %s failed: %v", dir, err)
		return
	}

	median := medianOf(took)
	if median > maxFsync {
		e.warn("fsync",
			"move the data directory to a faster disk (SSD or NVMe with power-loss protection); every cluster change waits on fsync",
			"4 KiB fsync in %s takes %v (median of %d); expected under %v",
			dir, words.Duration(median), len(took), words.Duration(maxFsync))
		return
	}
	e.ok("fsync", "4 KiB fsync in %s takes %v (median of %d)", dir, words.Duration(median), len(took))
}

func (e *checker) checkMemory(context.Context) {
	sizes := map[string]uint64{}
	for line := range strings.Lines(e.read("/proc/meminfo")) {
		name, rest, _ := strings.Cut(line, ":")
		if fields := strings.Fields(rest); len(fields) > 0 {
			sizeKiB, _ := strconv.ParseUint(fields[0], 10, 64) // a malformed value becomes 0, which means unknown
			sizes[name] = sizeKiB * kib
		}
	}

	total := sizes["MemTotal"]
	available := sizes["MemAvailable"]
	lowMemory := min(total/20, memoryReserve) // 5% of the total, up to the reserve
	switch {
	case total == 0:
		e.warn("memory", "", "can't determine memory size: MemTotal not found in /proc/meminfo")
	case total < minMemory:
		e.warn("memory", "lower reserve.memory_mib in /etc/berth/berthd.toml, or add memory",
			"only %s of memory, and berthd reserves 1 GiB for the node", words.Bytes(total))
	case available < lowMemory:
		e.warn("memory", "find the largest processes: ps aux --sort -rss",
			"only %s of %s memory available", words.Bytes(available), words.Bytes(total))
	default:
		e.ok("memory", "%s of %s available", words.Bytes(available), words.Bytes(total))
	}
}

func (e *checker) checkClock(context.Context) {
	c, err := e.Clock()
	// c has the current time even after an error, so an implausible time is reported ahead of the error.
	problem := c.Problem(e.path(e.DataDir), MaxClockLag)
	switch {
	case problem.Message != "":
		e.fail("clock", problem.Advice, "%s", problem.Brief())
	case err != nil:
		e.warn("clock", "", "can't check clock synchronization: %v", err)
	case c.isTrusted():
		e.ok("clock", "synchronized (max error %v)", words.Duration(c.MaxError))
	case e.inDaemon && e.hasBootedWithin(clockSyncTime):
		// The time service may not have synchronized the clock yet, so don't warn.
	default:
		e.warn("clock", e.installCommand("chrony"),
			"clock isn't synchronized: log timestamps may be wrong, and a server whose clock is off by 1s can't remain the leader")
	}
}

func (e *checker) hasBootedWithin(limit time.Duration) bool {
	seconds, _, _ := strings.Cut(e.read("/proc/uptime"), " ")
	uptime, err := time.ParseDuration(seconds + "s")
	return err == nil && uptime < limit
}

// checkOpenFiles checks berthd's open file limit. If berthd isn't running, it checks this process's limit, which a
// berthd started from the same shell would inherit.
func (e *checker) checkOpenFiles(context.Context) {
	who := "berthd"
	limits := e.read(fmt.Sprintf("/proc/%d/limits", e.daemonPid()))
	if limits == "" {
		who = "the current user"
		limits = e.read("/proc/self/limits")
	}

	for line := range strings.Lines(limits) {
		rest, ok := strings.CutPrefix(line, "Max open files")
		fields := strings.Fields(rest)
		if !ok || len(fields) < 2 {
			continue
		}

		// The second field is the hard limit, which is either a number or "unlimited".
		if hard, err := strconv.Atoi(fields[1]); err == nil && hard < minOpenFiles {
			e.warn("open-files", "set LimitNOFILE=1048576 in berthd.service, or ulimit -Hn 1048576",
				"open file limit for %s is %d, but a busy node needs at least %d", who, hard, minOpenFiles)
			return
		}

		e.ok("open-files", "open file limit for %s is %s", who, fields[1])
		return
	}
	e.warn("open-files", "", "can't determine the open file limit")
}
