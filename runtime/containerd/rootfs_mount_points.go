package containerd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/opencontainers/runtime-spec/specs-go"

	"berth/internal/message"
	"berth/runtime"
	"berth/runtime/containerd/layerdiff"
	"berth/runtime/tenantfiles"
)

// kernelDirs are the directories with the file systems of the kernel. runc mounts them before all
// other mounts, and uses files in them as root of the host.
var kernelDirs = []string{"/proc", "/sys", "/dev"}

// checkMountPoints returns an error if a mount point of a container, after resolving links, overlaps with an earlier
// mount or with kernelDirs. The image, or an earlier container with the same disk, may have replaced any part of a
// mount point by a symbolic link, and runc follows the links. root is the directory at which the root file system of
// the container is mounted. An earlier mount hides files below root, so the path of a mount point must not lead through
// an earlier mount either.
func checkMountPoints(root string, spec *specs.Spec) error {
	used := slices.Clone(kernelDirs)
	for _, mount := range spec.Mounts {
		target := path.Clean(mount.Destination)
		if slices.ContainsFunc(kernelDirs, func(dir string) bool { return isBelow(target, dir) }) {
			continue // a nested file system of the kernel, such as /dev/pts
		}

		if slices.Contains(kernelDirs, target) {
			if place, err := tenantfiles.Resolve(root, target); err != nil || place != target {
				return fmt.Errorf("%w: %s in the container must be a directory, not a symlink", runtime.ErrInvalid, target)
			}
			continue
		}

		place, err := tenantfiles.Resolve(root, target, used...)
		if reached, ok := errors.AsType[*tenantfiles.MountError](err); ok {
			return newMountPointError(target, reached.Mount, reached.Mount)
		}
		if err != nil {
			return fmt.Errorf("%w: can't use mount point %s: %w", runtime.ErrInvalid, target, err)
		}

		for _, other := range used {
			if isBelow(other, place) {
				return newMountPointError(target, place, other)
			}
		}
		used = append(used, place)
	}

	// The files in /proc lead out of the container while runc starts the process.
	if dir, err := tenantfiles.Resolve(root, spec.Process.Cwd); err != nil || isWithin(dir, "/proc") {
		return fmt.Errorf("%w: working directory %s can't be resolved or is inside /proc", runtime.ErrInvalid, spec.Process.Cwd)
	}
	return nil
}

// findMissingMountPoints returns the paths without links that runc will create below root: mount points and their parents.
func findMissingMountPoints(root string, spec *specs.Spec) (missing []string) {
	for _, mount := range spec.Mounts {
		place, err := tenantfiles.Resolve(root, mount.Destination)
		for ; err == nil && !slices.Contains(missing, place); place = path.Dir(place) {
			if _, err := os.Lstat(path.Join(root, place)); !errors.Is(err, fs.ErrNotExist) {
				break
			}
			missing = append(missing, place)
		}
	}
	return missing
}

// markMountPoints keeps the mount points that runc has created on a disk out of saved images. The container must not have
// started. Errors are ignored: a container must start on a full disk too, and mount points such as /dev/pts aren't on the disk.
func markMountPoints(disk string, places []string) {
	for _, place := range places {
		if disk != "" {
			_ = layerdiff.MarkMountPoint(path.Join(disk, runtime.DiskRoot, runtime.LayerUpper, place))
		}
	}
}

// newMountPointError returns the error for the mount point target. place is the path to which target resolves, and
// other is the conflicting mount point.
func newMountPointError(target, place, other string) error {
	if !isWithin(target, place) {
		target = fmt.Sprintf("%s (resolves to %s in the container)", target, place)
	}
	return message.Errorf("%w: can't mount on %s: %s is reserved", runtime.ErrInvalid, target, other).
		Advise("Choose another path, or reset the root filesystem")
}

// isBelow reports whether a clean path is in a directory or in one of its subdirectories.
func isBelow(name, dir string) bool {
	return name != dir && strings.HasPrefix(name, strings.TrimSuffix(dir, "/")+"/")
}

// isWithin reports whether the clean path name equals dir or is below dir.
func isWithin(name, dir string) bool { return name == dir || isBelow(name, dir) }
