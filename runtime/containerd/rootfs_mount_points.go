package containerd

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/opencontainers/runtime-spec/specs-go"

	"berth/internal/message"
	"berth/runtime"
	"berth/runtime/containerd/layerdiff"
	"berth/runtime/tenantfiles"
)

// kernelDirs are the mount points of the kernel's filesystems. runc mounts them before everything else, and uses files
// in them as the host's root user.
var kernelDirs = []string{"/proc", "/sys", "/dev"}

// checkMountPoints returns an error if any of a container's mount points, with symlinks resolved, overlaps an earlier
// mount or one of kernelDirs. root is where the container's root filesystem is mounted.
//
// The image, or an earlier container with the same disk, may have replaced any part of a mount point with a symlink,
// which runc would follow. A mount point's path also can't pass through an earlier mount, because that mount hides the
// files under root that this check looks at.
func checkMountPoints(root string, spec *specs.Spec) error {
	occupied := slices.Clone(kernelDirs) // the resolved paths of the mounts so far
	for _, mount := range spec.Mounts {
		target := path.Clean(mount.Destination)
		if slices.ContainsFunc(kernelDirs, func(dir string) bool { return isBelow(target, dir) }) {
			continue // a nested kernel filesystem, such as /dev/pts
		}

		if slices.Contains(kernelDirs, target) {
			// This is the kernel filesystem's own mount, which only has to end up where it's expected.
			if resolved, err := tenantfiles.Resolve(root, target); err != nil || resolved != target {
				return fmt.Errorf("%w: %s in the container must be a directory, not a symlink",
					runtime.ErrInvalid, target)
			}
			continue
		}

		// The path must not lead to or through an earlier mount. If it does, Resolve returns a MountError.
		resolved, err := tenantfiles.Resolve(root, target, occupied...)
		if reached, ok := errors.AsType[*tenantfiles.MountError](err); ok {
			return newMountPointError(target, reached.Mount, reached.Mount)
		}
		if err != nil {
			return fmt.Errorf("%w: can't use mount point %s: %w", runtime.ErrInvalid, target, err)
		}

		// The mount must not hide an earlier one either.
		for _, other := range occupied {
			if isBelow(other, resolved) {
				return newMountPointError(target, resolved, other)
			}
		}
		occupied = append(occupied, resolved)
	}

	// While runc is starting the process, paths in /proc can lead out of the container.
	if dir, err := tenantfiles.Resolve(root, spec.Process.Cwd); err != nil || isWithin(dir, "/proc") {
		return fmt.Errorf("%w: working directory %s can't be resolved or is inside /proc",
			runtime.ErrInvalid, spec.Process.Cwd)
	}
	return nil
}

// findMissingMountPoints returns the mount points and parent directories that runc will have to create under root, with
// symlinks resolved.
func findMissingMountPoints(root string, spec *specs.Spec) (missing []string) {
	for _, mount := range spec.Mounts {
		name, err := tenantfiles.Resolve(root, mount.Destination)
		if err != nil {
			continue
		}

		// Walk up until we reach a directory that exists or is already listed.
		for !slices.Contains(missing, name) && !exists(path.Join(root, name)) {
			missing = append(missing, name)
			name = path.Dir(name)
		}
	}
	return missing
}

// markMountPoints marks the mount points that runc created in the writable layer on a container's disk, so that they're
// left out if the container is saved as an image. It must be called before the container starts.
func markMountPoints(disk string, mountPoints []string) {
	if disk == "" {
		return
	}

	for _, name := range mountPoints {
		// Ignore errors. A container must be able to start on a full disk, and mount points such as /dev/pts aren't on
		// the disk at all.
		_ = layerdiff.MarkMountPoint(path.Join(disk, runtime.DiskRoot, runtime.LayerUpper, name))
	}
}

// newMountPointError returns the error for a mount at target that conflicts with the mount at other. resolved is the
// path that target leads to in the container.
func newMountPointError(target, resolved, other string) error {
	if !isWithin(target, resolved) {
		target = fmt.Sprintf("%s (resolves to %s in the container)", target, resolved)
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
