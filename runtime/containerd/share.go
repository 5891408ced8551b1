package containerd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strconv"

	"github.com/containerd/containerd/v2/core/containers"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"berth/internal/message"
	"berth/runtime"
	"berth/runtime/containerd/socketfilter"
)

// A share is a host directory that several containers use. Each container gets its own ID-mapped mount of it, on which
// the container's user acts as the directory's owner. A share could contain other processes' Unix sockets, so the
// "socket filter" is attached to the container's cgroup to block connections to them.

// openShare opens a share's directory, and fails if the path contains a symlink. If the directory is inside another
// share, containers could otherwise replace part of the path with a link to any directory on the host.
func openShare(dir string) (*os.File, error) {
	fd, err := unix.Openat2(unix.AT_FDCWD, dir, &unix.OpenHow{
		Flags:   unix.O_RDONLY | unix.O_DIRECTORY | unix.O_CLOEXEC,
		Resolve: unix.RESOLVE_NO_SYMLINKS,
	})
	switch {
	case err == nil:
		return os.NewFile(uintptr(fd), dir), nil // #nosec G115 -- a file descriptor isn't negative
	case errors.Is(err, unix.ENOENT):
		return nil, errors.New("directory doesn't exist")
	case errors.Is(err, unix.ENOTDIR):
		return nil, errors.New("path isn't a directory")
	case errors.Is(err, unix.ELOOP):
		return nil, message.Errorf("path contains a symlink").
			Advise("Configure the resolved path instead (see realpath)")
	}
	return nil, fmt.Errorf("can't open directory: %w", err)
}

// cloneShare returns the file descriptor of a new, detached mount of a share. The mount is ID-mapped so that the
// directory owner's files appear to belong to user, the container's user as the host sees it. No other IDs are mapped,
// so every file that a container writes belongs to the owner, and never to the host's root user.
//
// isMapped is false if the filesystem doesn't support ID mapping, or if root is the owner that would be mapped. A
// writable mount is then only allowed if the file server treats all users as the owner, which the caller must verify
// with checkWriters.
func (r *Runtime) cloneShare(dir *os.File, readOnly bool, user runtime.User) (tree int, isMapped bool, err error) {
	var stat unix.Stat_t
	if err := unix.Fstat(int(dir.Fd()), &stat); err != nil {
		return -1, false, err
	}

	// A read-only mount includes filesystems that are mounted under the directory. A writable one doesn't, because
	// checkWritableShare only checks the directory's own filesystem.
	flags := uint(unix.OPEN_TREE_CLONE | unix.OPEN_TREE_CLOEXEC | unix.AT_EMPTY_PATH)
	if readOnly {
		flags |= unix.AT_RECURSIVE
	}

	tree, err = unix.OpenTree(int(dir.Fd()), "", flags)
	if err != nil {
		return -1, false, fmt.Errorf("clone mount: %w", err)
	}

	attributes := unix.MountAttr{
		Attr_set:    unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NODEV,
		Propagation: unix.MS_PRIVATE,
	}
	if readOnly {
		attributes.Attr_set |= unix.MOUNT_ATTR_RDONLY
	}
	if err := unix.MountSetattr(tree, "", unix.AT_EMPTY_PATH|unix.AT_RECURSIVE, &attributes); err != nil {
		err = fmt.Errorf("set mount attributes (requires Linux 5.12 or later): %w", err)
		return -1, false, errors.Join(err, unix.Close(tree))
	}

	// Map the directory's user and group to the container's. The host's root is never mapped, so unusedID takes the
	// place of ID 0. For reading, one of the two is enough, as in a dataset that belongs to root:lab. Writing needs
	// both.
	uid := cmp.Or(stat.Uid, unusedID)
	gid := cmp.Or(stat.Gid, unusedID)
	if !readOnly && (uid == unusedID || gid == unusedID) {
		uid = unusedID
		gid = unusedID
	}

	// Not every kernel supports the socket filter. Without it, protect the sockets in a read-only share by leaving the
	// group unmapped, unless the user already is. The kernel refuses all writes to files with an unmapped user or
	// group, and connecting to a socket counts as a write.
	_, filterErr := r.socketFilter()
	hasSocketFilter := filterErr == nil
	if readOnly && !hasSocketFilter && uid != unusedID {
		gid = unusedID
	}

	uidMap := fmt.Sprintf("%d:%d:1", uid, user.UID)
	gidMap := fmt.Sprintf("%d:%d:1", gid, user.GID)
	namespace, err := r.namespaces.open(uidMap, gidMap)
	if err != nil {
		return -1, false, errors.Join(err, unix.Close(tree))
	}
	defer namespace.Close()

	idMapAttr := unix.MountAttr{Attr_set: unix.MOUNT_ATTR_IDMAP, Userns_fd: uint64(namespace.Fd())}
	if err := unix.MountSetattr(tree, "", unix.AT_EMPTY_PATH|unix.AT_RECURSIVE, &idMapAttr); err != nil {
		return tree, false, nil // the filesystem doesn't support ID mapping
	}

	isMapped = uid != unusedID || gid != unusedID
	return tree, isMapped, nil
}

// unusedID is a user and group ID that no file has. It stands in when no real ID should be mapped, since a user
// namespace must map at least one.
const unusedID = math.MaxInt32 - 1

// sharesLabel marks a container with shares.
const sharesLabel = "berth.dev/shares"

// filterSockets applies the socket filter to a created container, if it has shares. If the host doesn't support the
// filter, the container starts anyway, and CheckShare tells the operator.
func (r *Runtime) filterSockets(record containers.Container) error {
	if record.Labels[sharesLabel] == "" {
		return nil
	}

	filter, err := r.socketFilter()
	if err != nil {
		if socketfilter.IsTemporary(err) {
			return fmt.Errorf("load share socket filter: %w", err)
		}
		return nil // the host doesn't support the filter
	}

	cgroupPath := r.recordedCgroupPath(record)
	return filter.Attach(r.cgroups.UnifiedDir(cgroupPath))
}

// sharePath returns where runc finds a share while it creates a container. i is the share's index in Spec.Mounts.
func (r *Runtime) sharePath(container string, i int) string {
	return filepath.Join(r.cfg.tempMountsDir(), "share-"+container+"-"+strconv.Itoa(i))
}

// mountShares mounts each of a container's shares at its sharePath, and returns a function that unmounts them. The
// caller must call it once runc has created the container, which then has its own mounts. If a file server isn't
// responding, mountShares returns when ctx is done.
func (r *Runtime) mountShares(ctx context.Context, spec runtime.Spec, user specs.User, ids idMapping) (func(), error) {
	var shares []int
	for i, m := range spec.Mounts {
		if m.Share {
			shares = append(shares, i)
		}
	}

	unmount := func() {
		for _, i := range shares {
			_ = removeMount(r.sharePath(spec.ID, i)) // on failure, removeStaleMounts retries at the next startup
		}
	}

	if len(shares) == 0 {
		return unmount, nil
	}

	firstID := uint32(ids.first) // #nosec G115 -- checked by newIDTable
	onHost := runtime.User{UID: user.UID + firstID, GID: user.GID + firstID}

	// Mount in a goroutine, because calls to an unresponsive file server can't be interrupted.
	var failure error
	done := make(chan struct{})
	go func() {
		defer close(done)
		for _, i := range shares {
			if err := r.mountShare(spec.Mounts[i], r.sharePath(spec.ID, i), onHost); err != nil {
				failure = fmt.Errorf("mount share at %s: %w", spec.Mounts[i].Target, err)
				return
			}
		}
	}()

	select {
	case <-done:
		if failure != nil {
			unmount()
		}
		return unmount, failure
	case <-ctx.Done():
		// The goroutine may still succeed, so undo its mounts whenever it finishes.
		go func() {
			<-done
			unmount()
		}()
		return nil, fmt.Errorf("mount shares: filesystem isn't responding: %w", ctx.Err())
	}
}

// mountShare mounts a share at target. user is the container's user as the host sees it.
func (r *Runtime) mountShare(m runtime.Mount, target string, user runtime.User) error {
	dir, err := openShare(m.Source)
	if err != nil {
		return err
	}
	defer dir.Close()

	if err := r.checkDataDirectory(dir, m.ReadOnly, m.Private); err != nil {
		return err
	}

	tree, mapped, err := r.cloneShare(dir, m.ReadOnly, user)
	if err != nil {
		return err
	}
	defer unix.Close(tree)

	if !m.ReadOnly {
		// Don't rely on a cached result, because an NFS export's options can change at any time.
		const useCache = false
		if err := r.checkWriters(dir, mapped, useCache); err != nil {
			return err
		}
	}

	if err := os.MkdirAll(target, 0o700); err != nil {
		return err
	}
	err = unix.MoveMount(tree, "", unix.AT_FDCWD, target, unix.MOVE_MOUNT_F_EMPTY_PATH)
	return os.NewSyscallError("move_mount", err)
}
