package containerd

import (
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

// openShare opens a share: a directory of the host that several containers use. The path must not have symbolic links:
// if the directory is below another share, containers could replace a part of the path by a link to any directory of
// the host.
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
		return nil, message.Errorf("path contains a symlink").Advise("Configure the resolved path instead (see realpath)")
	}
	return nil, fmt.Errorf("can't open directory: %w", err)
}

// cloneShare returns a mount of a share that isn't attached to a path yet. The mount is idmapped: the files of the
// directory's owner appear to belong to user, the container's user as the host sees it. No other ids are mapped: so all
// files that a container writes belong to the owner, and none belong to root of the host. If the file system can't map
// ids or the owner is root, isMapped is false, and a writable mount is allowed only if the file server treats all users
// as the owner (checkSquash).
//
// A read-only mount includes the file systems that are mounted below the directory. A writable mount
// doesn't, because checkWritableShare checks only the file system of the directory.
//
// The socket filter keeps containers from the Unix sockets of other processes, but not every kernel supports it.
// On a host without the socket filter, a read-only mount maps no group. The kernel then refuses to write to any file of
// the mount, which includes connections to sockets.
func (r *Runtime) cloneShare(dir *os.File, readOnly bool, user runtime.User) (tree int, isMapped bool, err error) {
	var stat unix.Stat_t
	if err := unix.Fstat(int(dir.Fd()), &stat); err != nil {
		return -1, false, err
	}

	flags := uint(unix.OPEN_TREE_CLONE | unix.OPEN_TREE_CLOEXEC | unix.AT_EMPTY_PATH)
	if readOnly {
		flags |= unix.AT_RECURSIVE
	}

	tree, err = unix.OpenTree(int(dir.Fd()), "", flags)
	if err != nil {
		return -1, false, fmt.Errorf("clone mount: %w", err)
	}

	attributes := unix.MountAttr{Attr_set: unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NODEV, Propagation: unix.MS_PRIVATE}
	if readOnly {
		attributes.Attr_set |= unix.MOUNT_ATTR_RDONLY
	}
	if err := unix.MountSetattr(tree, "", unix.AT_EMPTY_PATH|unix.AT_RECURSIVE, &attributes); err != nil {
		return -1, false, errors.Join(fmt.Errorf("set mount attributes (requires Linux 5.12 or later): %w", err), unix.Close(tree))
	}

	uid := stat.Uid
	gid := stat.Gid
	isOfRoot := stat.Uid == 0 || stat.Gid == 0
	if isOfRoot {
		uid = unusedID
		gid = unusedID
	}

	if _, err := r.socketFilter(); err != nil && readOnly {
		gid = unusedID
	}

	namespace, err := r.namespaces.open(fmt.Sprintf("%d:%d:1", uid, user.UID), fmt.Sprintf("%d:%d:1", gid, user.GID))
	if err != nil {
		return -1, false, errors.Join(err, unix.Close(tree))
	}
	defer namespace.Close()

	mapped := unix.MountAttr{Attr_set: unix.MOUNT_ATTR_IDMAP, Userns_fd: uint64(namespace.Fd())}
	err = unix.MountSetattr(tree, "", unix.AT_EMPTY_PATH|unix.AT_RECURSIVE, &mapped)
	return tree, err == nil && !isOfRoot, nil
}

// unusedID is a user and group id that no file has. A user namespace must map at least one id.
const unusedID = math.MaxInt32 - 1

// sharesLabel marks a container with shares.
const sharesLabel = "berth.dev/shares"

// filterSockets applies the socket filter to a created container with shares. If the host has no filter, the container
// starts nevertheless; CheckShare tells the operator.
func (r *Runtime) filterSockets(record containers.Container) error {
	if record.Labels[sharesLabel] == "" {
		return nil
	}
	filter, err := r.socketFilter()
	switch {
	case err == nil:
		return filter.Attach(r.cgroups.UnifiedDir(r.recordedCgroupPath(record)))
	case socketfilter.IsTemporary(err):
		return fmt.Errorf("load share socket filter: %w", err)
	}
	return nil
}

// sharePath returns the path at which runc finds a share while it creates a container. i is the index of
// the mount in the spec.
func (r *Runtime) sharePath(container string, i int) string {
	return filepath.Join(r.cfg.tempMountsDir(), "share-"+container+"-"+strconv.Itoa(i))
}

// mountShares mounts the shares of a container at sharePath. The caller must call the returned function,
// which unmounts the shares, when runc has created the container: the container then has mounts of its own. If a file
// server doesn't answer, mountShares returns at the end of ctx.
func (r *Runtime) mountShares(ctx context.Context, spec runtime.Spec, user specs.User, ids idMapping) (func(), error) {
	var shares []int
	for i, m := range spec.Mounts {
		if m.Share {
			shares = append(shares, i)
		}
	}

	unmount := func() {
		for _, i := range shares {
			_ = removeMount(r.sharePath(spec.ID, i)) // after a failure, removeStaleMounts unmounts the share
		}
	}

	if len(shares) == 0 {
		return unmount, nil
	}

	onHost := runtime.User{UID: user.UID + uint32(ids.first), GID: user.GID + uint32(ids.first)} // #nosec G115 -- checked by newIDTable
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

	tree, mapped, err := r.cloneShare(dir, m.ReadOnly, user)
	if err != nil {
		return err
	}
	defer unix.Close(tree)

	if !m.ReadOnly {
		if err := r.checkWriters(dir, mapped, false); err != nil { // the options of an NFS export can change at any time
			return err
		}
	}

	if err := os.MkdirAll(target, 0o700); err != nil {
		return err
	}
	return os.NewSyscallError("move_mount", unix.MoveMount(tree, "", unix.AT_FDCWD, target, unix.MOVE_MOUNT_F_EMPTY_PATH))
}
