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

// rootFS prepares the root file system of a container and returns its mount for mountRoot.
func (r *Runtime) rootFS(ctx context.Context, c *creation) (files mount.Mount, err error) {
	spec := c.spec
	parent := c.details.parent // the snapshot of all layers of the image
	snapshotter := r.client.SnapshotService(imagestore.Snapshotter)
	c.layers, err = r.CreateSnapshot(ctx, c.image, parent, func() ([]mount.Mount, error) {
		switch {
		case spec.Disk != "" && !c.isView: // the disk has the writable layer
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
	case c.isView:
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

// foreignLayerOptions keep a root layer, which may come from another host, from referring to other files, whatever the
// kernel's defaults are.
var foreignLayerOptions = []string{"index=off", "metacopy=off", "redirect_dir=nofollow"}

// overlay returns the mount of a root file system. The root file system consists of the layers of a
// read-only snapshot and a writable layer above them.
func overlay(layers []mount.Mount, root string, ids idMapping) mount.Mount {
	m := mount.Mount{
		Type:   "overlay",
		Source: "overlay",
		Options: []string{
			"upperdir=" + filepath.Join(root, runtime.LayerUpper), "workdir=" + filepath.Join(root, runtime.LayerWork),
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
