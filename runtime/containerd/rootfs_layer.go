package containerd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"berth/internal/durablefile"
	"berth/runtime"
	"berth/runtime/tenantfiles"
)

// A container's root layer is the writable overlayfs layer on top of its image. It's stored on the container's disk, a
// mounted volume (runtime.Spec.Disk). Mounting the volume has already verified that the paths used in this file aren't
// symlinks.
//
// The layer outlives its container, so it records its "base": the image and user that it was written on top of. For
// the next container, a runtime.RootPolicy decides whether the layer is reused or "set aside", which means
// that its files move to a directory where the user can still get at them.
//
// A layer is replaced by renaming it from DiskRoot to DiskOldRoot, and then calling completeRootLayer.

// scratchDir is where a root layer is built, so that a crash leaves either a complete layer or none.
const scratchDir = ".new-root"

// maxLayerRecord limits the size, in bytes, of the files in which a root layer records its image and user.
const maxLayerRecord = 4096

// layerBase describes the image that a root layer was written on top of.
type layerBase struct {
	// chain is the chain ID of the image's layers.
	chain string
	// uid and gid identify the image's user.
	uid, gid uint32
	// home is the user's home directory with symlinks resolved, or empty if there is none.
	home string
}

// readLayerBase returns the base of the root layer in dir. Fields that can't be read are left empty, so the result then
// matches no image.
func readLayerBase(dir string) (base layerBase) {
	chain, _ := tenantfiles.ReadFile(dir, runtime.LayerImage, maxLayerRecord)
	user, _ := tenantfiles.ReadFile(dir, runtime.LayerUser, maxLayerRecord)
	ids, home, _ := strings.Cut(string(user), " ")
	_, _ = fmt.Sscanf(ids, "%d:%d", &base.uid, &base.gid)
	base.chain = string(chain)
	base.home = home
	return base
}

// prepareRootLayer makes sure that the disk has a root layer for the container's image, and applies the container's
// RootPolicy to the existing layer. It's safe to repeat after an error or a crash.
func (r *Runtime) prepareRootLayer(ctx context.Context, c *creation) error {
	// Create the first layer, or finish a replacement that was interrupted.
	if err := r.completeRootLayer(ctx, c); err != nil {
		return err
	}

	disk := c.spec.Disk
	current := filepath.Join(disk, runtime.DiskRoot)
	sameBase := readLayerBase(current) == c.details.layerBase()

	// Reuse the layer if the policy allows it.
	switch c.spec.Root {
	case runtime.RootInspect:
		// Inspecting a disk must not change it.
		return nil

	case runtime.RootKeep:
		// The changes are only valid on top of the same image.
		if sameBase {
			return nil
		}

	case runtime.RootSetAside:
		// There's nothing to set aside in an empty layer.
		if sameBase && !hasEntries(filepath.Join(current, runtime.LayerUpper)) {
			return nil
		}
	}

	// In all other cases, set the layer aside.
	if err := os.Rename(current, filepath.Join(disk, runtime.DiskOldRoot)); err != nil {
		return err
	}
	return r.completeRootLayer(ctx, c)
}

// completeRootLayer brings the disk into a usable state from any point in a layer replacement. It deletes whatever is
// in scratchDir, creates a root layer if there is none, and preserves the files of a layer that's left in DiskOldRoot.
func (r *Runtime) completeRootLayer(ctx context.Context, c *creation) error {
	// scratchDir only ever holds an unfinished new layer, or one that an earlier berthd was deleting, so it's safe to delete.
	disk := c.spec.Disk
	scratch := filepath.Join(disk, scratchDir)
	if err := removeTree(ctx, scratch); err != nil {
		return err
	}

	previous := filepath.Join(disk, runtime.DiskPrevious)
	if !exists(previous) {
		if err := makeRootDir(previous); err != nil {
			return err
		}
	}

	current := filepath.Join(disk, runtime.DiskRoot)
	if !exists(current) {
		if err := makeRootLayer(scratch, c.details.layerBase()); err != nil {
			return err
		}

		// Without a sync, a power failure could leave the files that record the base empty. The layer would then match
		// no image, and the user's files would be set aside.
		if err := durablefile.SyncFilesystem(scratch); err != nil {
			return err
		}
		if err := os.Rename(scratch, current); err != nil {
			return err
		}
	}
	return r.retireOldLayer(ctx, c)
}

// exists reports whether a path exists. To be safe, it also returns true if Lstat fails for any other reason than a
// missing file.
func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// removeTree deletes a tree of untrusted files that a container has written.
func removeTree(ctx context.Context, path string) error {
	parent, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer parent.Close()
	return tenantfiles.RemoveAll(ctx, parent, filepath.Base(path))
}

// makeRootLayer creates an empty root layer in dir, and records its base.
func makeRootLayer(dir string, base layerBase) error {
	// The upper directory becomes the container's root directory, so its owner and mode matter.
	for _, name := range []string{"", runtime.LayerUpper, runtime.LayerWork} {
		if err := makeRootDir(filepath.Join(dir, name)); err != nil {
			return err
		}
	}

	if err := os.WriteFile(filepath.Join(dir, runtime.LayerImage), []byte(base.chain), 0o600); err != nil {
		return err
	}
	user := fmt.Sprintf("%d:%d %s", base.uid, base.gid, base.home)
	return os.WriteFile(filepath.Join(dir, runtime.LayerUser), []byte(user), 0o600)
}

// makeRootDir creates a world-readable directory that's owned by root.
func makeRootDir(dir string) error {
	if err := os.Mkdir(dir, 0o755); err != nil { // #nosec G301 -- a directory for all users of the container
		return err
	}
	return errors.Join(os.Chmod(dir, 0o755), os.Chown(dir, 0, 0)) // #nosec G302 -- independent of the umask
}
