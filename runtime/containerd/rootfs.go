package containerd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/containerd/containerd/v2/core/containers"
	"github.com/containerd/containerd/v2/core/mount"
	"github.com/containerd/containerd/v2/core/snapshots"
	"golang.org/x/sys/unix"

	"berth/runtime"
	"berth/runtime/containerd/imagestore"
	"berth/runtime/tenantfiles"
)

// Files of a container's root layer, below runtime.DiskRoot. The root layer is the writable overlayfs layer above the
// image. It is stored on the container's disk, a mounted volume (runtime.Spec.Disk).
const (
	upperDir  = "upper" // everything that differs from the image
	workDir   = "work"  // used by overlayfs
	imageFile = "image" // chain id of the image's layers
)

// rootFS prepares the root file system of a container and returns its mount for mountRoot. setAside reports whether the
// root layer of an earlier container was moved to runtime.DiskPreviousRoot.
func (r *Runtime) rootFS(ctx context.Context, c *creation) (files mount.Mount, setAside bool, err error) {
	spec, parent, snapshotter := c.spec, c.details.parent, r.client.SnapshotService(imagestore.Snapshotter)
	layers, err := r.CreateSnapshot(ctx, c.image, parent, func() ([]mount.Mount, error) {
		switch {
		case spec.Disk != "": // the disk has the writable layer
			return snapshotter.View(ctx, spec.ID, parent)
		case c.ids.isUsed():
			return snapshotter.Prepare(ctx, spec.ID, parent, snapshots.WithLabels(c.ids.snapshotLabels()))
		}
		return snapshotter.Prepare(ctx, spec.ID, parent)
	})
	if err != nil {
		return files, false, err
	}
	if spec.Disk == "" {
		return layers[0], false, nil // overlayfs has a single mount
	}
	if setAside, err = prepareRootLayer(ctx, spec.Disk, parent, spec.Root); err != nil {
		return files, false, fmt.Errorf("prepare the root layer: %w", err)
	}
	if err := r.prepareDataDirs(ctx, spec.Mounts, layers, c.details.user); err != nil {
		return files, false, err
	}
	disk := r.diskPath(spec, c.ids)
	if c.ids.isUsed() {
		err = r.mapDisk(spec.Disk, disk, c.ids)
	}
	return overlay(layers, filepath.Join(disk, runtime.DiskRoot), c.ids), setAside, err
}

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
		return fmt.Errorf("mount the disk with the ids of the container: %w", err)
	}
	return nil
}

// unmapDisk removes the mount of mapDisk. A missing mount is not an error.
func (r *Runtime) unmapDisk(id string) error { return removeMount(filepath.Join(r.cfg.disksDir(), id)) }

// removeMount unmounts a directory and deletes the empty directory. A missing mount or directory is not an error.
func removeMount(path string) error {
	err := unix.Unmount(path, unix.UMOUNT_NOFOLLOW|unix.MNT_DETACH)
	if err != nil && !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("unmount %s: %w", path, err)
	}
	// RemoveAll could delete the mounted files.
	if err := unix.Rmdir(path); err != nil && !errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("remove %s: %w", path, err)
	}
	return nil
}

// unmapUnused removes the mounts of containers that another program has deleted. mapped has the entries of disksDir.
// The caller must read mapped before records: in the opposite order, a container that is created in between would look
// deleted.
func (r *Runtime) unmapUnused(mapped []os.DirEntry, records []containers.Container) {
	for _, entry := range mapped {
		id := entry.Name()
		if slices.ContainsFunc(records, func(c containers.Container) bool { return c.ID == id }) {
			continue
		}
		if err := r.unmapDisk(id); err != nil {
			r.cfg.Log.Warn("the disk of a deleted container can't be unmounted; it will be tried again", "container", id, "error", err)
		}
	}
}

// overlay returns the mount of a root file system. The root file system consists of the layers of a
// read-only snapshot and a writable layer above them.
func overlay(layers []mount.Mount, root string, ids idMapping) mount.Mount {
	m := mount.Mount{Type: "overlay", Source: "overlay", Options: []string{
		"upperdir=" + filepath.Join(root, upperDir), "workdir=" + filepath.Join(root, workDir),
	}}
	if ids.isUsed() {
		m.Options = append(m.Options, "uidmap="+ids.text(), "gidmap="+ids.text())
	}
	if layers[0].Type != "overlay" { // a single layer
		m.Options = append(m.Options, "lowerdir="+layers[0].Source)
	} else {
		m.Options = append(m.Options, layers[0].Options...)
	}
	return m
}

// prepareRootLayer creates the root layer on a disk, unless the layer of an earlier container can
// be used. chain identifies the layers of the image. The new layer is renamed last, so that a crash
// leaves a complete layer or no layer.
func prepareRootLayer(ctx context.Context, disk, chain string, policy runtime.RootPolicy) (setAside bool, err error) {
	current, previous, fresh := filepath.Join(disk, runtime.DiskRoot), filepath.Join(disk, runtime.DiskPreviousRoot), filepath.Join(disk, ".new-root")
	currentChain, err := os.ReadFile(filepath.Join(current, imageFile)) // #nosec G304 -- containers can't change this file
	exists := err == nil
	if ignoreNotExist(err) != nil {
		return false, err
	}
	if exists && string(currentChain) == chain && policy == runtime.RootKeep {
		return false, nil
	}
	if exists {
		if err := removeTree(ctx, previous); err != nil {
			return false, err
		}
		if err := os.Rename(current, previous); err != nil {
			return false, err
		}
	}
	if policy == runtime.RootDelete {
		if err := removeTree(ctx, previous); err != nil {
			return false, err
		}
		exists = false
	}
	if err := removeTree(ctx, fresh); err != nil {
		return false, err
	}
	if err := makeRootLayer(fresh, chain); err != nil {
		return false, err
	}
	return exists, os.Rename(fresh, current)
}

// removeTree deletes files that a container has written.
func removeTree(ctx context.Context, path string) error {
	parent, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer parent.Close()
	return tenantfiles.RemoveAll(ctx, parent, filepath.Base(path))
}

func makeRootLayer(dir, chain string) error {
	for _, name := range []string{"", upperDir, workDir} {
		if err := makeRootDir(filepath.Join(dir, name)); err != nil { // upper becomes the root directory of the container
			return err
		}
	}
	return os.WriteFile(filepath.Join(dir, imageFile), []byte(chain), 0o600)
}

// sourceOf returns the source path of a mount for the OCI spec. A source below spec.Disk becomes the same path below
// diskPath.
func (r *Runtime) sourceOf(spec runtime.Spec, source string, ids idMapping) string {
	if below, ok := strings.CutPrefix(source, spec.Disk+"/"); ok && spec.Disk != "" {
		return filepath.Join(r.diskPath(spec, ids), below)
	}
	return source
}
