package containerd

import (
	"context"
	"fmt"

	"golang.org/x/sys/unix"

	"berth/runtime"
)

// diskLabel is the container label that holds runtime.Spec.Disk, the directory where the container's volume is mounted.
const diskLabel = "berth.dev/disk"

// Writes start failing before the last block is used, so a filesystem counts as full when its free space is below both
// minFreeBytes and its size divided by minFreeDivisor.
const (
	minFreeBytes   = 16 * mib
	minFreeDivisor = 20
	minFreeInodes  = 16
)

// ResourcePressure implements runtime.Runtime.
func (r *Runtime) ResourcePressure(ctx context.Context, id string) (runtime.ResourcePressure, error) {
	path, err := r.findCgroupPath(ctx, id)
	if err != nil {
		return runtime.ResourcePressure{}, fmt.Errorf("read resource pressure for container %s: %w", id, err)
	}
	return runtime.ResourcePressure{
		OOMKills:         r.cgroups.OOMKills(path),
		RefusedProcesses: r.cgroups.RefusedProcesses(path),
		Disk:             r.diskPressure(id),
		IsShmFull:        isShmFull(r.cgroups.FirstProcess(path)),
		CUDAMajor:        r.cudaMajor(id),
	}, nil
}

// diskPressure returns the state of a container's disk. It returns DiskHasSpace if the container has no disk, or if
// this Runtime hasn't created or seen the container.
func (r *Runtime) diskPressure(id string) runtime.DiskPressure {
	disk, ok := r.disks.Load(id)
	if !ok {
		return runtime.DiskHasSpace
	}
	return pressureOn(disk.(string))
}

// pressureOn returns the state of the disk that's mounted at dir.
func pressureOn(dir string) runtime.DiskPressure {
	var stat unix.Statfs_t
	if err := unix.Statfs(dir, &stat); err != nil {
		return runtime.DiskHasSpace
	}

	switch {
	case isFull(&stat):
		return runtime.DiskFull
	case stat.Files > 0 && stat.Ffree < minFreeInodes:
		return runtime.DiskOutOfInodes
	}
	return runtime.DiskHasSpace
}

func isFull(stat *unix.Statfs_t) bool {
	free := int64(stat.Bavail) * stat.Bsize  // #nosec G115 -- sizes of disks
	total := int64(stat.Blocks) * stat.Bsize // #nosec G115 -- sizes of disks
	return free < min(minFreeBytes, total/minFreeDivisor)
}

// isShmFull reports whether a process's /dev/shm is full. The process is untrusted and can change its root directory,
// so the path is resolved without following symlinks.
func isShmFull(pid int) bool {
	root, err := unix.Open(fmt.Sprintf("/proc/%d/root", pid), unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(root)

	shm, err := unix.Openat2(root, "dev/shm", &unix.OpenHow{
		Flags:   unix.O_PATH | unix.O_CLOEXEC,
		Resolve: unix.RESOLVE_NO_SYMLINKS,
	})
	if err != nil {
		return false
	}
	defer unix.Close(shm)

	var stat unix.Statfs_t
	if err := unix.Fstatfs(shm, &stat); err != nil {
		return false
	}
	return isFull(&stat)
}
