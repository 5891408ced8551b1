package containerd

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/containerd/containerd/v2/core/mount"
	"github.com/containerd/containerd/v2/core/snapshots"

	"berth/runtime"
	"berth/runtime/containerd/imagestore"
)

// The root file system of a container is an overlay: the layers of the image, and a writable "root layer". If the container
// has a disk (a mounted volume), the root layer is there and outlives the container. Otherwise containerd stores it.

// rootFS prepares the root file system of a container and returns its mount for mountRoot. setAside reports whether the
// root layer of an earlier container was moved to runtime.DiskPreviousRoot.
func (r *Runtime) rootFS(ctx context.Context, c *creation) (files mount.Mount, setAside bool, err error) {
	spec := c.spec
	parent := c.details.parent // the snapshot of all layers of the image
	snapshotter := r.client.SnapshotService(imagestore.Snapshotter)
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

// overlay returns the mount of a root file system. The root file system consists of the layers of a
// read-only snapshot and a writable layer above them.
func overlay(layers []mount.Mount, root string, ids idMapping) mount.Mount {
	m := mount.Mount{Type: "overlay", Source: "overlay", Options: []string{
		"upperdir=" + filepath.Join(root, runtime.LayerUpper), "workdir=" + filepath.Join(root, runtime.LayerWork),
		// The writable layer may come from another host, so it must not refer to other files, whatever the kernel's defaults are.
		"index=off", "metacopy=off", "redirect_dir=nofollow",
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
