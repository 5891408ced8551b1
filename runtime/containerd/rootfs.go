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
//
// A "view" (creation.view) is a container that only inspects a disk. It sees the disk's root layer read-only and
// without the image. It still gets a writable snapshot from containerd, where runc can create its mount points.

// rootFS prepares a container's root filesystem, and returns the mount to pass to mountRoot.
func (r *Runtime) rootFS(ctx context.Context, c *creation) (files mount.Mount, err error) {
	spec := c.spec
	parent := c.details.parent // the snapshot that contains all of the image's layers
	snapshotter := r.client.SnapshotService(imagestore.Snapshotter)
	c.layers, err = r.CreateSnapshot(ctx, c.image, parent, func() ([]mount.Mount, error) {
		if rootLayerOnDisk := spec.Disk != "" && !c.view; rootLayerOnDisk {
			// A read-only snapshot is enough. containerd calls that a View, which is unrelated to c.view.
			return snapshotter.View(ctx, spec.ID, parent)
		}

		// Prepare creates a writable snapshot.
		if c.ids.isUsed() { // the container has a user namespace
			return snapshotter.Prepare(ctx, spec.ID, parent, snapshots.WithLabels(c.ids.snapshotLabels()))
		}
		return snapshotter.Prepare(ctx, spec.ID, parent)
	})
	if err != nil {
		return files, err
	}

	// With a user namespace, the container reaches its disk through a second mount that maps the files' owners, which
	// mapDisk creates below. Without one, mappedDisk is the same as spec.Disk.
	mappedDisk := r.diskPath(spec, c.ids)
	if spec.Disk == "" {
		return c.layers[0], nil // an overlayfs snapshot consists of a single mount
	}

	if c.view {
		files = viewOf(c.layers[0], spec.Disk, mappedDisk)
	} else {
		if err := r.prepareRootLayer(ctx, c); err != nil {
			return files, fmt.Errorf("prepare root layer: %w", err)
		}
		if err := r.prepareDataDirs(ctx, spec, c.layers, c.details.user); err != nil {
			return files, err
		}
		files = overlay(c.layers, filepath.Join(mappedDisk, runtime.DiskRoot), c.ids)
	}

	if c.ids.isUsed() {
		err = r.mapDisk(spec.Disk, mappedDisk, c.ids)
	}
	return files, err
}

// foreignLayerOptions turn off the overlayfs features that let a layer refer to files elsewhere, whatever the kernel's
// defaults are. A root layer can't be trusted with those features, because it may have come from another node.
var foreignLayerOptions = []string{"index=off", "metacopy=off", "redirect_dir=nofollow"}

// overlay returns the mount for a root filesystem that has a read-only snapshot's layers at the bottom, and the root
// layer in rootLayerDir on top.
func overlay(layers []mount.Mount, rootLayerDir string, ids idMapping) mount.Mount {
	m := mount.Mount{
		Type:   "overlay",
		Source: "overlay",
		Options: []string{
			"upperdir=" + filepath.Join(rootLayerDir, runtime.LayerUpper),
			"workdir=" + filepath.Join(rootLayerDir, runtime.LayerWork),
		},
	}

	m.Options = append(m.Options, foreignLayerOptions...)
	if ids.isUsed() {
		m.Options = append(m.Options, "uidmap="+ids.text(), "gidmap="+ids.text())
	}

	if layers[0].Type != "overlay" { // containerd uses a bind mount if the image has only one layer
		m.Options = append(m.Options, "lowerdir="+layers[0].Source)
	} else {
		m.Options = append(m.Options, layers[0].Options...)
	}
	return m
}
