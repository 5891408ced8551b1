package containerd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/containerd/typeurl/v2"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"berth/runtime"
	"berth/runtime/tenantfiles"
)

// A cache (runtime.Spec.Cache) is a volume that several containers share as ~/.cache, so that they can reuse each
// other's downloads. Mounting it hides whatever the container already has in ~/.cache, called the "hidden" directory
// here. To keep those files visible, the mount is first assembled ("staged") in a temporary directory on the host,
// with the hidden directory's entries mounted on top. runc then binds the staged directory into the container.

// errCacheLocation explains why the cache can't be mounted at a container's ~/.cache.
var errCacheLocation = errors.New("it's a symlink or a file, or overlaps with another mount")

// mountCache stages the container's cache, and adds the mount to the OCI spec that containerd has stored. root is where
// the container's root filesystem is mounted. The caller must call unmount once runc has created the container. The
// container works without the cache, so a failure to mount it only sets c.cacheProblem.
func (r *Runtime) mountCache(
	ctx context.Context, c *creation, root string, oci specs.Spec,
) (unmount func(), err error) {
	if c.spec.Cache == "" {
		return func() {}, nil
	}

	cache := specs.Mount{
		Source:      filepath.Join(r.cfg.tempMountsDir(), "cache-"+c.spec.ID),
		Type:        "bind",
		Options:     bindOptions(runtime.Mount{}),
		Destination: path.Join("/", envValue(oci.Process.Env, "HOME"), ".cache"),
	}
	oci.Mounts = append(slices.Clone(oci.Mounts), cache)
	unmount = func() { _ = removeMount(cache.Source) } // on failure, removeStaleMounts retries at the next startup

	var source string
	hidden, err := r.findHiddenCache(c, root, cache.Destination, &oci)
	if err == nil {
		source, err = r.stageCache(ctx, c, hidden, cache)
	}
	if err != nil {
		c.cacheProblem = err.Error()
		return unmount, nil
	}

	// Copy the process spec, so that the caller's stays unchanged.
	process := *oci.Process
	process.Env = divertBuilds(process.Env, cache.Destination, hidden)
	oci.Process = &process

	c.record.Spec, err = typeurl.MarshalAny(&oci)
	if err != nil {
		return unmount, err
	}
	c.record.Labels[cacheLabel] = source
	_, err = r.client.ContainerService().Update(ctx, c.record, "spec", "labels."+cacheLabel)
	return unmount, err
}

// findHiddenCache returns the host path, with symlinks resolved, of the directory that mounting the cache at target
// will hide.
func (r *Runtime) findHiddenCache(c *creation, root, target string, oci *specs.Spec) (string, error) {
	// If target is inside a data directory, a mount that starts out with the image's files (FromImage), the hidden
	// directory is there rather than in the root filesystem.
	for _, m := range c.spec.Mounts {
		if m.FromImage && isBelow(target, m.Target) {
			dataDir := r.mountSource(c.spec, m.Source, c.ids)
			subPath := strings.TrimPrefix(target, path.Clean(m.Target))
			// The path resolves to itself only if it has no symlinks.
			if resolved, err := tenantfiles.Resolve(dataDir, subPath); err != nil || resolved != subPath {
				return "", errCacheLocation
			}
			return filepath.Join(dataDir, subPath), nil
		}
	}

	home, err := tenantfiles.Resolve(root, path.Dir(target), kernelDirs...)
	if err != nil {
		return "", errCacheLocation
	}
	if err := checkMountPoints(root, oci); err != nil {
		return "", errCacheLocation
	}
	return filepath.Join(root, home, path.Base(target)), nil
}

// stageCache mounts the cache at mount.Source, and mounts the entries of the hidden directory on top of it. It returns
// the directory in the cache's volume that the container gets.
func (r *Runtime) stageCache(ctx context.Context, c *creation, hidden string, mount specs.Mount) (string, error) {
	staged := mount.Source
	firstHostID := int(c.ids.first) // the host ID of the container's root user
	user := c.details.user
	tree := cacheTree{uid: firstHostID + int(user.UID), gid: firstHostID + int(user.GID)} // the cache's owner

	// Some images start as root and then switch to the user who owns the home directory. Give the cache to that user.
	if user.UID == 0 {
		var home unix.Stat_t
		if err := unix.Lstat(filepath.Dir(hidden), &home); err == nil {
			tree.uid = int(home.Uid)
			tree.gid = int(home.Gid)
		}
	}

	// Create the mount point on the user's behalf. runc would make root its owner, which would break ~/.cache for a
	// later attempt that runs without the cache.
	if err := os.Mkdir(hidden, 0o700); err == nil {
		_ = os.Lchown(hidden, tree.uid, tree.gid)
	}

	// The mount point may still be missing, but if it exists, it must be a directory.
	info, err := os.Lstat(hidden)
	if ignoreNotExist(err) != nil {
		return "", errCacheLocation
	}
	if err == nil && !info.IsDir() {
		return "", errCacheLocation
	}

	// Each user gets a separate directory. One user couldn't change another's files, and tools like pip ignore a cache
	// that they don't own. The name has two IDs, as the container sees them: its user's and the cache owner's.
	ownerUID := tree.uid - firstHostID
	source := filepath.Join(c.spec.Cache, fmt.Sprintf("user-%d-%d", user.UID, ownerUID))
	if err := errors.Join(os.MkdirAll(source, 0o700), os.MkdirAll(staged, 0o700)); err != nil {
		return "", err
	}

	links := linkCleaner{
		target:  mount.Destination,
		mounts:  c.spec.Mounts,
		isInUse: func() (bool, error) { return r.isCacheInUse(ctx, source) },
	}
	if err := links.clean(unix.AT_FDCWD, source, ""); err != nil {
		return "", err
	}

	if c.ids.isUsed() { // the container has a user namespace, so the mount has to map the files' owners
		err = r.mapDisk(source, staged, c.ids)
	} else {
		err = unix.Mount(source, staged, "", unix.MS_BIND, "")
	}
	if err != nil {
		return "", err
	}

	// Make the mount private, or the mounts on top of it would propagate to every other mount of the cache.
	if err := unix.Mount("", staged, "", unix.MS_PRIVATE, ""); err != nil {
		return "", err
	}
	return source, tree.prepare(staged, hidden)
}
