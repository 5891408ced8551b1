package containerd

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/containerd/containerd/v2/core/mount"
	"github.com/opencontainers/runtime-spec/specs-go"

	"berth/runtime"
)

// A view shows a disk's root layer without its image (runtime.RootInspect). The layer is a lower directory of the
// overlay, so nothing can change it. runc creates its mount points in a snapshot that's deleted with the container.

// chooseView makes the container a view if it's inspecting a layer that wasn't written on top of its image. A view runs
// as the layer's user, who owns the files on the disk.
func (c *creation) chooseView() {
	disk := c.spec.Disk
	if disk == "" || c.spec.Root != runtime.RootInspect {
		return
	}

	base := readLayerBase(filepath.Join(disk, runtime.DiskRoot))
	c.view = base != c.details.layerBase() || exists(filepath.Join(disk, runtime.DiskOldRoot))
	if !c.view {
		return
	}

	// A view doesn't create anything on the disk, so drop the mounts whose source is missing.
	isMissing := func(m runtime.Mount) bool { return !exists(m.Source) }
	c.spec.Mounts = slices.DeleteFunc(slices.Clone(c.spec.Mounts), isMissing)

	if base.chain != "" {
		details := *c.details
		details.user = specs.User{UID: base.uid, GID: base.gid}
		details.home = base.home
		c.details = &details
	}
}

// viewOf returns the mount of a writable snapshot, with the disk's root layers in place of the image's layers. mapped
// is the disk's path as returned by diskPath.
func viewOf(snapshot mount.Mount, disk, mapped string) mount.Mount {
	var layers []string
	for _, layer := range []string{runtime.DiskRoot, runtime.DiskOldRoot} {
		if exists(filepath.Join(disk, layer, runtime.LayerUpper)) {
			layers = append(layers, filepath.Join(mapped, layer, runtime.LayerUpper))
		}
	}

	if len(layers) == 0 {
		return snapshot
	}

	writable := slices.DeleteFunc(slices.Clone(snapshot.Options), func(option string) bool {
		return !strings.HasPrefix(option, "upperdir=") && !strings.HasPrefix(option, "workdir=")
	})

	snapshot.Options = slices.Concat(writable, foreignLayerOptions, []string{"lowerdir=" + strings.Join(layers, ":")})
	return snapshot
}
