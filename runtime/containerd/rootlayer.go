package containerd

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"berth/runtime"
	"berth/runtime/tenantfiles"
)

// The root layer of a container is the writable overlayfs layer above the image. It is stored on the container's disk,
// a mounted volume (runtime.Spec.Disk). The mount of the volume has checked that the paths in this file are no links.

// prepareRootLayer creates the root layer on a disk, unless the layer of an earlier container can
// be used. chain identifies the layers of the image. The new layer is renamed last, so that a crash
// leaves a complete layer or no layer. setAside reports that the earlier layer is now in runtime.DiskPreviousRoot.
func prepareRootLayer(ctx context.Context, disk, chain string, policy runtime.RootPolicy) (setAside bool, err error) {
	current := filepath.Join(disk, runtime.DiskRoot)
	previous := filepath.Join(disk, runtime.DiskPreviousRoot)
	fresh := filepath.Join(disk, ".new-root")
	currentChain, err := os.ReadFile(filepath.Join(current, runtime.LayerImage)) // #nosec G304 -- containers can't change this file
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
	}
	if err := removeTree(ctx, fresh); err != nil {
		return false, err
	}
	if err := makeRootLayer(fresh, chain); err != nil {
		return false, err
	}
	setAside = exists && policy != runtime.RootDelete
	return setAside, os.Rename(fresh, current)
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
	for _, name := range []string{"", runtime.LayerUpper, runtime.LayerWork} {
		if err := makeRootDir(filepath.Join(dir, name)); err != nil { // upper becomes the root directory of the container
			return err
		}
	}
	return os.WriteFile(filepath.Join(dir, runtime.LayerImage), []byte(chain), 0o600)
}

// makeRootDir creates a directory that belongs to root. All users can read the directory.
func makeRootDir(dir string) error {
	if err := os.Mkdir(dir, 0o755); err != nil { // #nosec G301 -- a directory for all users of the container
		return err
	}
	return errors.Join(os.Chmod(dir, 0o755), os.Chown(dir, 0, 0)) // #nosec G302 -- independent of the umask
}
