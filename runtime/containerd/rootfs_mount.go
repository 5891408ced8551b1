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

// mountRoot mounts a container's root filesystem on the host, and returns its path and a function that unmounts it. The
// caller must call that function once the container has been created, since containerd then has its own bind mount.
//
// The files are untrusted, so the mount is in a private directory that other users on the host can't reach. It's also
// nosuid, nodev and noexec until allowPrograms is called.
func (r *Runtime) mountRoot(container string, files mount.Mount) (_ string, _ func(), err error) {
	root := filepath.Join(r.cfg.tempMountsDir(), "root-"+container)
	layers := filepath.Join(r.cfg.tempMountsDir(), "layers-"+container)

	unmount := func() {
		// If these fail, removeStaleMounts tries again the next time berthd starts.
		_ = removeMount(root)
		_ = removeMount(layers)
	}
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

	files, err = r.mapLayers(files, layers)
	if err != nil {
		return "", nil, err
	}

	files.Options = append(slices.Clone(files.Options), "nosuid", "nodev", "noexec")
	if err := files.Mount(root); err != nil {
		return "", nil, fmt.Errorf("mount root filesystem: %w", err)
	}
	return root, unmount, nil
}

// allowPrograms remounts root without the nosuid, nodev and noexec options that mountRoot set.
func allowPrograms(root string) error {
	if err := unix.Mount("", root, "", unix.MS_REMOUNT|unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("remount root filesystem as executable: %w", err)
	}
	return nil
}

// mapLayers creates an ID-mapped mount of an overlay's lower layers at target, as the overlay's uidmap and gidmap
// options specify. It returns an overlay that uses the mapped layers, or the original if it needs no mapping.
// containerd could do this too, but it would start a process to create a new user namespace every time.
func (r *Runtime) mapLayers(overlay mount.Mount, target string) (mount.Mount, error) {
	values := map[string]string{} // the options that mapLayers handles itself
	otherOptions := []string{}
	for _, option := range overlay.Options {
		name, value, _ := strings.Cut(option, "=")
		switch name {
		case "uidmap", "gidmap", "lowerdir":
			values[name] = value
		default:
			otherOptions = append(otherOptions, option)
		}
	}

	if overlay.Type != "overlay" || values["uidmap"] == "" {
		return overlay, nil
	}

	// A single mount has to cover all layers, so they need a common parent. If they have none, let containerd map them.
	layers := strings.Split(values["lowerdir"], ":")
	parent := filepath.Dir(filepath.Dir(layers[0])) // a layer is PARENT/NUMBER/fs
	isOutside := func(layer string) bool { return !isBelow(layer, parent) }
	if parent == "/" || slices.ContainsFunc(layers, isOutside) {
		return overlay, nil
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

	overlay.Options = append(otherOptions, "lowerdir="+strings.Join(layers, ":"))
	return overlay, nil
}
