package containerd

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/containerd/containerd/v2/core/mount"
	"golang.org/x/sys/unix"
)

// mountRoot mounts the root file system of a container and returns the path of the mount. The shim binds
// this mount to its own directory. Therefore the caller must call the returned function, which unmounts
// the files, when the shim has created the container.
//
// The files aren't trusted. Other users of the host can't reach the mount, because its parent directory is
// private. Until allowPrograms, devices can't be opened on the mount, and no programs can run.
func (r *Runtime) mountRoot(container string, files mount.Mount) (_ string, _ func(), err error) {
	root := filepath.Join(r.cfg.tempMountsDir(), "root-"+container)
	layers := filepath.Join(r.cfg.tempMountsDir(), "layers-"+container)

	// Errors ignored: at the next start of berthd, removeStaleMounts unmounts the files.
	unmount := func() { _, _ = removeMount(root), removeMount(layers) }
	defer func() {
		if err != nil {
			unmount()
		}
	}()

	for _, path := range []string{root, layers} {
		if err := os.MkdirAll(path, 0o700); err != nil {
			return "", nil, err
		}
	}

	if files, err = r.mapLayers(files, layers); err != nil {
		return "", nil, err
	}

	files.Options = append(slices.Clone(files.Options), "nosuid", "nodev", "noexec")
	if err := files.Mount(root); err != nil {
		return "", nil, fmt.Errorf("mount root filesystem: %w", err)
	}
	return root, unmount, nil
}

// allowPrograms remounts root without the options nosuid, nodev and noexec, which mountRoot has set.
func allowPrograms(root string) error {
	if err := unix.Mount("", root, "", unix.MS_REMOUNT|unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("remount root filesystem as executable: %w", err)
	}
	return nil
}

// mapLayers mounts the layers of an overlay at target with the ids of the options uidmap and gidmap, and
// returns the overlay with these layers. containerd would do the same, but would start a process for a new
// user namespace each time.
func (r *Runtime) mapLayers(overlay mount.Mount, target string) (mount.Mount, error) {
	values := map[string]string{}
	others := []string{}
	for _, option := range overlay.Options {
		name, value, _ := strings.Cut(option, "=")
		if slices.Contains([]string{"uidmap", "gidmap", "lowerdir"}, name) {
			values[name] = value
		} else {
			others = append(others, option)
		}
	}

	layers := strings.Split(values["lowerdir"], ":")
	parent := filepath.Dir(filepath.Dir(layers[0])) // a layer is PARENT/NUMBER/fs
	isOutside := func(layer string) bool { return !isBelow(layer, parent) }
	if overlay.Type != "overlay" || values["uidmap"] == "" || parent == "/" || slices.ContainsFunc(layers, isOutside) {
		return overlay, nil // containerd maps the ids, if necessary
	}

	namespace, err := r.namespaces.open(values["uidmap"], values["gidmap"])
	if err != nil {
		return overlay, err
	}
	defer namespace.Close()

	if err := mount.IDMapMountWithAttrs(parent, target, int(namespace.Fd()), unix.MOUNT_ATTR_RDONLY, 0); err != nil {
		return overlay, fmt.Errorf("create ID-mapped mount for image layers: %w", err)
	}

	for i, layer := range layers {
		layers[i] = filepath.Join(target, strings.TrimPrefix(layer, parent))
	}

	overlay.Options = append(others, "lowerdir="+strings.Join(layers, ":"))
	return overlay, nil
}
