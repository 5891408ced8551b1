package containerd

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/containerd/containerd/v2/core/containers"
	"github.com/containerd/containerd/v2/core/mount"

	"berth/internal/retry"
	"berth/runtime"
)

// A container's disk is a mounted volume (runtime.Spec.Disk) whose files are stored with IDs 0 to 65535. A container
// with a user namespace has different IDs on the host, so it uses the disk through a second, ID-mapped mount.

// diskPath returns the host path through which a container's mounts reach its disk. With a user namespace, that's the
// ID-mapped mount that mapDisk creates.
func (r *Runtime) diskPath(spec runtime.Spec, ids idMapping) string {
	if !ids.isUsed() {
		return spec.Disk
	}
	return filepath.Join(r.cfg.disksDir(), spec.ID)
}

// mapDisk mounts a disk a second time at target, where IDs 0 to 65535 are mapped to the container's host IDs. This lets
// containers with different IDs use the same disk one after another.
func (r *Runtime) mapDisk(disk, target string, ids idMapping) error {
	if err := os.MkdirAll(target, 0o700); err != nil {
		return err
	}

	namespace, err := r.namespaces.open(ids.withRoot(), ids.withRoot())
	if err != nil {
		return err
	}
	defer namespace.Close()

	if err := mount.IDMapMount(disk, target, int(namespace.Fd())); err != nil {
		return fmt.Errorf("create ID-mapped volume mount: %w", err)
	}
	return nil
}

// unmapDisk removes the mount that mapDisk created for a container. A missing mount is not an error.
func (r *Runtime) unmapDisk(id string) error {
	return removeMount(filepath.Join(r.cfg.disksDir(), id))
}

// unmapUnusedDisks removes the disk mounts of containers that were deleted outside of berthd. diskMounts lists the
// entries in disksDir, and records lists the existing containers. The caller must read them in that order, or a
// container created in between would look deleted.
func (r *Runtime) unmapUnusedDisks(diskMounts []os.DirEntry, records []containers.Container) {
	for _, entry := range diskMounts {
		id := entry.Name()
		if slices.ContainsFunc(records, func(c containers.Container) bool { return c.ID == id }) {
			continue
		}
		if err := r.unmapDisk(id); err != nil {
			retry.Warn(r.cfg.Log, "failed to unmount a deleted container's volume; will retry", err, "container", id)
		}
	}
}

// mountSource returns the source path to put in the OCI spec for a mount. A source under spec.Disk is moved to the same
// relative path under diskPath.
func (r *Runtime) mountSource(spec runtime.Spec, source string, ids idMapping) string {
	if spec.Code != "" && source == filepath.Join(spec.Disk, runtime.DiskData) {
		return r.dataPath(spec.ID) // the data directory merged with the uploaded code
	}
	if relative, onDisk := strings.CutPrefix(source, spec.Disk+"/"); onDisk && spec.Disk != "" {
		return filepath.Join(r.diskPath(spec, ids), relative)
	}
	return source
}
