package containerd

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/containerd/containerd/v2/core/containers"
	"github.com/containerd/containerd/v2/core/mount"

	"berth/runtime"
)

// The disk of a container is a mounted volume (runtime.Spec.Disk) that stores its files with the ids 0 to 65535. A
// container with a user namespace has other ids on the host, so it uses the disk through a second, idmapped mount.

// diskPath returns the path at which the mounts of a container find the disk. With a user namespace, this is the
// idmapped mount that mapDisk creates.
func (r *Runtime) diskPath(spec runtime.Spec, ids idMapping) string {
	if !ids.isUsed() {
		return spec.Disk
	}
	return filepath.Join(r.cfg.disksDir(), spec.ID)
}

// mapDisk mounts a disk a second time, with mapped ids: on target, the files of the ids 0 to 65535
// belong to the container's ids. Therefore containers with different ids can use the disk one after
// another.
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

// unmapDisk removes the mount of mapDisk. A missing mount is not an error.
func (r *Runtime) unmapDisk(id string) error { return removeMount(filepath.Join(r.cfg.disksDir(), id)) }

// unmapUnusedDisks removes the mounts of containers that another program has deleted. mapped has the entries of
// disksDir. The caller must list that directory before it lists the containers (records): in the opposite order, a
// container that is created in between would look deleted.
func (r *Runtime) unmapUnusedDisks(mapped []os.DirEntry, records []containers.Container) {
	for _, entry := range mapped {
		id := entry.Name()
		if slices.ContainsFunc(records, func(c containers.Container) bool { return c.ID == id }) {
			continue
		}
		if err := r.unmapDisk(id); err != nil {
			r.cfg.Log.Warn("failed to unmount a deleted container's volume; will retry", "container", id, "error", err)
		}
	}
}

// mountSource returns the source path of a mount for the OCI spec. A source below spec.Disk becomes the same path below
// diskPath.
func (r *Runtime) mountSource(spec runtime.Spec, source string, ids idMapping) string {
	if spec.Code != "" && source == filepath.Join(spec.Disk, runtime.DiskData) {
		return r.dataPath(spec.ID)
	}
	if below, ok := strings.CutPrefix(source, spec.Disk+"/"); ok && spec.Disk != "" {
		return filepath.Join(r.diskPath(spec, ids), below)
	}
	return source
}
