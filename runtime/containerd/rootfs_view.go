package containerd

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/containerd/containerd/v2/core/mount"
	"github.com/opencontainers/runtime-spec/specs-go"

	"berth/runtime"
)

// A disk's root layer holds the changes that earlier containers made to their image's files. It only makes sense on
// top of that image. So a container that inspects the disk (runtime.RootInspect) with a different image becomes a
// "view": its root filesystem shows only the root layer, without any image below it.
//
// A view can't change the layer, which is a lower directory of its overlay. Writes, such as the mount points that runc
// creates, go to a snapshot that's deleted with the container.

// chooseView decides whether the container is a view, and if so adjusts its mounts and user. A view runs as the user
// that the layer recorded, who owns the files on the disk.
func (c *creation) chooseView() {
	disk := c.spec.Disk
	if disk == "" || c.spec.Root != runtime.RootInspect {
		return
	}

	// A view is needed if the layer belongs to another image. It's also needed if replacing the layer was interrupted,
	// which leaves some of the files in the old layer (DiskOldRoot).
	base := readLayerBase(filepath.Join(disk, runtime.DiskRoot))
	c.view = base != c.details.layerBase() || exists(filepath.Join(disk, runtime.DiskOldRoot))
	if !c.view {
		return
	}

	// A view doesn't create anything on the disk, so drop the mounts whose source is missing.
	isMissing := func(m runtime.Mount) bool { return !exists(m.Source) }
	c.spec.Mounts = slices.DeleteFunc(slices.Clone(c.spec.Mounts), isMissing)

	if base.chain != "" { // the layer has recorded its image and user
		// Copy the details, because they're cached and shared with other containers.
		details := *c.details
		details.user = specs.User{UID: base.uid, GID: base.gid}
		details.home = base.home
		c.details = &details
	}
}

// viewOf returns the mount of a writable snapshot, with the disk's root layers in place of the image's layers.
// mappedDisk is the path through which the container reaches the disk (see diskPath).
func viewOf(snapshot mount.Mount, disk, mappedDisk string) mount.Mount {
	var layers []string
	for _, layer := range []string{runtime.DiskRoot, runtime.DiskOldRoot} {
		if exists(filepath.Join(disk, layer, runtime.LayerUpper)) {
			layers = append(layers, filepath.Join(mappedDisk, layer, runtime.LayerUpper))
		}
	}

	if len(layers) == 0 {
		return snapshot
	}

	// Keep only the options for the snapshot's writable layer.
	options := slices.DeleteFunc(slices.Clone(snapshot.Options), func(option string) bool {
		forWritableLayer := strings.HasPrefix(option, "upperdir=") || strings.HasPrefix(option, "workdir=")
		return !forWritableLayer
	})

	snapshot.Options = slices.Concat(options, foreignLayerOptions, []string{"lowerdir=" + strings.Join(layers, ":")})
	return snapshot
}
