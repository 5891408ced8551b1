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

// A container's root filesystem is an overlay of the image's layers and a writable "root layer". If the container has a
// disk (a mounted volume), the root layer is stored there and outlives the container. Otherwise containerd stores it.

// rootFS prepares a container's root filesystem, and returns the mount to pass to mountRoot.
func (r *Runtime) rootFS(ctx context.Context, c *creation) (files mount.Mount, err error) {
	spec := c.spec
	parent := c.details.parent // the snapshot that contains all of the image's layers
	snapshotter := r.client.SnapshotService(imagestore.Snapshotter)
	c.layers, err = r.CreateSnapshot(ctx, c.image, parent, func() ([]mount.Mount, error) {
		switch {
		case spec.Disk != "" && !c.view: // the writable layer is on the disk
			return snapshotter.View(ctx, spec.ID, parent)
		case c.ids.isUsed():
			return snapshotter.Prepare(ctx, spec.ID, parent, snapshots.WithLabels(c.ids.snapshotLabels()))
		}
		return snapshotter.Prepare(ctx, spec.ID, parent)
	})
	if err != nil {
		return files, err
	}

	disk := r.diskPath(spec, c.ids)
	switch {
	case spec.Disk == "":
		return c.layers[0], nil // overlayfs has a single mount
	case c.view:
		files = viewOf(c.layers[0], spec.Disk, disk)
	default:
		if err := r.prepareRootLayer(ctx, c); err != nil {
			return files, fmt.Errorf("prepare root layer: %w", err)
		}
		if err := r.prepareDataDirs(ctx, spec, c.layers, c.details.user); err != nil {
			return files, err
		}
		files = overlay(c.layers, filepath.Join(disk, runtime.DiskRoot), c.ids)
	}

	if c.ids.isUsed() {
		err = r.mapDisk(spec.Disk, disk, c.ids)
	}
	return files, err
}

// foreignLayerOptions stop a root layer, which may have come from another node, from referring to other files,
// regardless of the kernel's defaults.
var foreignLayerOptions = []string{"index=off", "metacopy=off", "redirect_dir=nofollow"}

// overlay returns the mount for a root filesystem that consists of a read-only snapshot's layers, with the root layer
// in the directory root on top.
func overlay(layers []mount.Mount, root string, ids idMapping) mount.Mount {
	m := mount.Mount{
		Type:   "overlay",
		Source: "overlay",
		Options: []string{
			"upperdir=" + filepath.Join(root, runtime.LayerUpper),
			"workdir=" + filepath.Join(root, runtime.LayerWork),
		},
	}

	m.Options = append(m.Options, foreignLayerOptions...)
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
