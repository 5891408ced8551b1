package containerd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"berth/runtime"
	"berth/runtime/tenantfiles"
)

// A root layer is the writable overlayfs layer on a container's disk. When it's replaced, for example because the image
// has changed, the old layer is renamed to runtime.DiskOldRoot. This file empties it: home directories move to the new
// layer, and the rest is "set aside" in runtime.DiskPrevious, where the user can still reach it. Each step is atomic or
// safe to repeat, so the next Create can resume after a crash.
//
// A home directory moves along with overlayfs's deletion markers (whiteouts and opaque directories), so anything that
// its user deleted stays deleted. All other files in the new image's home directory show through.

// maxHomes limits how many directories in /home move to a new layer.
const maxHomes = 100

// retireOldLayer moves the user's files out of runtime.DiskOldRoot, if it exists, and then removes it.
func (r *Runtime) retireOldLayer(ctx context.Context, c *creation) error {
	oldLayer := filepath.Join(c.spec.Disk, runtime.DiskOldRoot)
	if !exists(oldLayer) {
		return nil
	}

	// Only RootKeep carries home directories over. RootSetAside asks for a fresh start, so it sets them aside too.
	if c.spec.Root == runtime.RootKeep {
		err := r.withReadOnlyMount(c.layers, func(image string) error {
			return r.keepHomes(ctx, c, image)
		})
		if err != nil {
			return fmt.Errorf("preserve home directory: %w", err)
		}
	}

	// The remaining changes are never deleted here, because only the user knows whether they still matter.
	previous := filepath.Join(c.spec.Disk, runtime.DiskPrevious)
	if err := setAside(filepath.Join(oldLayer, runtime.LayerUpper), previous); err != nil {
		return fmt.Errorf("move old files aside: %w", err)
	}

	if c.details.user.UID != 0 { // the user must be able to read and delete the files that were set aside
		if err := r.changeOwner(ctx, previous, c.details.user); err != nil {
			return err
		}
	}

	// All that's left is the layer's own bookkeeping.
	return removeTree(ctx, oldLayer)
}

// keepHomes moves home directories from the old layer to the new one. The home of the old image's user becomes the home
// of the new image's user. /root and the other directories in /home keep their paths. image is where the new image is
// mounted.
func (r *Runtime) keepHomes(ctx context.Context, c *creation, image string) error {
	oldDir := filepath.Join(c.spec.Disk, runtime.DiskOldRoot)
	newDir := filepath.Join(c.spec.Disk, runtime.DiskRoot)
	mover := homeMover{
		from:   filepath.Join(oldDir, runtime.LayerUpper),
		to:     filepath.Join(newDir, runtime.LayerUpper),
		image:  image,
		mounts: c.spec.Mounts,
	}

	oldBase := readLayerBase(oldDir)
	newBase := readLayerBase(newDir)
	home := mover.findDestination(newBase.home)
	if home == "" {
		// The new home is unusable, for example because the data directory is mounted there. Keep the old path.
		home = mover.findDestination(oldBase.home)
	}

	err := mover.move(oldBase.home, home)
	for _, other := range append(mover.listHomes(), "/root") {
		destination := mover.findDestination(other)
		err = errors.Join(err, mover.move(other, destination))
	}
	if err != nil {
		return err
	}

	// If the new image runs as a different user, that user must own the home directory.
	if oldBase.uid == newBase.uid || !isPlainDir(mover.to, home) {
		return nil
	}
	return r.changeOwner(ctx, filepath.Join(mover.to, home), specs.User{UID: newBase.uid, GID: newBase.gid})
}

// homeMover moves directories between two overlayfs upper directories that no container is using.
type homeMover struct {
	from, to string
	image    string // where the image underneath the "to" layer is mounted
	mounts   []runtime.Mount
}

// listHomes returns the paths of the entries in the old layer's /home.
func (m *homeMover) listHomes() (homes []string) {
	if isPlainDir(m.from, "/home") {
		for _, name := range firstNames(filepath.Join(m.from, "home"), maxHomes) {
			homes = append(homes, "/home/"+name)
		}
	}
	return homes
}

// findDestination returns the path in the new layer that a directory should move to, which is dir with the new image's
// symlinks resolved. It returns "" if a directory at that path would be hidden by a mount, or would hide a file.
func (m *homeMover) findDestination(dir string) string {
	resolved, err := tenantfiles.Resolve(m.image, dir)
	if err != nil || resolved == "/" {
		return ""
	}

	mountPoints := append([]string{path.Dir(runtime.PreviousPath)}, kernelDirs...)
	for _, mount := range m.mounts {
		target, _ := tenantfiles.Resolve(m.image, mount.Target) // checkMountPoints reports errors
		mountPoints = append(mountPoints, target)
	}
	for _, mountPoint := range mountPoints {
		if isWithin(resolved, mountPoint) {
			return ""
		}
	}

	info, err := os.Lstat(filepath.Join(m.image, resolved))
	if errors.Is(err, fs.ErrNotExist) {
		return resolved
	}
	if err != nil || !info.IsDir() {
		return ""
	}
	return resolved
}

// move moves dir to destination, which comes from findDestination. It does nothing unless dir is a nonempty directory
// and the destination is free. Whatever stays behind is set aside with the rest of the old layer, so nothing is lost.
func (m *homeMover) move(dir, destination string) error {
	source := filepath.Join(m.from, dir)
	if destination == "" || !isPlainDir(m.from, dir) || !hasEntries(source) {
		return nil
	}

	// Create the destination's parents, from the top down.
	parent := ""
	isSlash := func(c rune) bool { return c == '/' }
	for name := range strings.FieldsFuncSeq(path.Dir(destination), isSlash) {
		parent += "/" + name
		if err := m.copyUp(parent); err != nil {
			return err
		}
		if !isPlainDir(m.to, parent) {
			return nil
		}
	}

	target := filepath.Join(m.to, destination)
	if exists(target) {
		return nil
	}
	return os.Rename(source, target)
}

// copyUp creates a directory in the new layer if it's missing. It copies the owner and mode from the image's directory,
// because overlayfs shows those of the upper layer to the container.
func (m *homeMover) copyUp(dir string) error {
	target := filepath.Join(m.to, dir)
	if exists(target) {
		return nil
	}

	_, stat, inImage := findDir(m.image, dir)
	if !inImage {
		stat = unix.Stat_t{Mode: 0o755}
	}

	// Prepare the directory under a temporary name, so that a crash can't leave it with the wrong owner or mode.
	work := filepath.Join(filepath.Dir(m.to), "new-dir")
	if err := os.Remove(work); ignoreNotExist(err) != nil {
		return err
	}
	if err := os.Mkdir(work, 0o700); err != nil {
		return err
	}
	if err := os.Lchown(work, int(stat.Uid), int(stat.Gid)); err != nil {
		return err
	}
	if err := unix.Chmod(work, stat.Mode&^unix.S_IFMT); err != nil {
		return err
	}
	return os.Rename(work, target)
}

// isPlainDir reports whether dir is a directory under root with no symlinks in its path.
func isPlainDir(root, dir string) bool {
	found, _, ok := findDir(root, dir)
	return ok && found == root+dir
}

// setAside moves an overlayfs upper directory into previous, and names it after the current time. If the directory is
// empty, there's nothing to preserve, so it's removed instead.
func setAside(upper, previous string) error {
	if err := unix.Rmdir(upper); err == nil || errors.Is(err, unix.ENOENT) {
		return nil
	}

	timestamp := time.Now().UTC().Format("2006-01-02_150405")
	name := filepath.Join(previous, timestamp)

	// Never replace files that were set aside earlier. If the name is taken, add a suffix.
	target := name
	for n := 2; ; n++ {
		err := unix.Renameat2(unix.AT_FDCWD, upper, unix.AT_FDCWD, target, unix.RENAME_NOREPLACE)
		if !errors.Is(err, unix.EEXIST) {
			return err
		}
		target = fmt.Sprintf("%s_%d", name, n)
	}
}

// hasEntries reports whether a directory is readable and not empty.
func hasEntries(dir string) bool {
	return len(firstNames(dir, 1)) > 0
}

// firstNames returns the names of up to limit entries in a directory, or none if it can't be read.
func firstNames(dir string, limit int) []string {
	file, err := os.Open(dir) // #nosec G304 -- callers have checked that it is a directory
	if err != nil {
		return nil
	}
	defer file.Close()
	names, _ := file.Readdirnames(limit)
	return names
}
