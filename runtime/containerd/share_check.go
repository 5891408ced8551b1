package containerd

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"berth/internal/message"
	"berth/runtime"
)

// A share is a host directory that several containers use. It's "mapped" if it gets an ID-mapped mount, on which the
// container's user acts as the directory's owner (cloneShare). The "socket filter" keeps containers away from other
// processes' Unix sockets, but not every kernel supports it.

// errOwnedByRoot is the error for a writable share whose owner or group is root.
var errOwnedByRoot error = message.Errorf(
	"directory is owned by root or root's group, and containers can't write as either",
).Advise("Give it an unprivileged owner and group (chown USER:GROUP)")

// CheckShare implements runtime.Sharer. It returns an error if containers can't use the directory safely.
func (r *Runtime) CheckShare(path string, readOnly bool, private ...string) (info runtime.ShareInfo, err error) {
	dir, err := openShare(path)
	if err != nil {
		return info, err
	}
	defer dir.Close()

	if err := r.checkDataDirectory(dir, readOnly, private); err != nil {
		return info, err
	}

	mounted, err := mountOf(dir)
	if err != nil {
		return info, fmt.Errorf("can't find the directory's mount: %w", err)
	}

	var stat unix.Stat_t
	if err := unix.Fstat(int(dir.Fd()), &stat); err != nil {
		return info, fmt.Errorf("can't access filesystem: %w", err)
	}
	var disk unix.Statfs_t
	if err := unix.Fstatfs(int(dir.Fd()), &disk); err != nil {
		return info, fmt.Errorf("can't access filesystem: %w", err)
	}

	// #nosec G115 -- sizes of a file system
	info = runtime.ShareInfo{
		Type:  mounted.FSType,
		Total: int64(disk.Blocks) * disk.Bsize,
		Free:  int64(disk.Bavail) * disk.Bsize,
	}

	if readOnly {
		// An empty read-only share is most likely a mount point whose filesystem is missing.
		if _, err := dir.Readdirnames(1); errors.Is(err, io.EOF) {
			return info, message.Errorf("directory is empty").Advise("Check that its filesystem is mounted")
		}
	} else {
		if err := r.checkWritableShare(mounted, &stat); err != nil {
			return info, err
		}
	}

	// A trial mount shows whether the share can be mapped.
	anyUser := runtime.User{UID: uint32(DefaultIDRange.First), GID: uint32(DefaultIDRange.First)}
	tree, mapped, err := r.cloneShare(dir, readOnly, anyUser)
	if err != nil {
		return info, err
	}
	defer unix.Close(tree)

	info.IsPublicOnly = readOnly && !mapped // without a mapping, containers can only read world-readable files
	if _, err := r.socketFilter(); err != nil {
		info.OpenSockets = err.Error()
	}

	if !readOnly {
		const useCache = true // this check runs periodically, and shouldn't write to the share every time
		return info, r.checkWriters(dir, mapped, useCache)
	}

	return info, checkReadable(&stat, mapped)
}

// checkReadable checks that containers can list the directory of a read-only share. Its advice opens a private dataset
// to as few of the host's users as possible.
func checkReadable(stat *unix.Stat_t, mapped bool) error {
	const (
		readableByGroup = unix.S_IRGRP | unix.S_IXGRP
		readableByAll   = unix.S_IROTH | unix.S_IXOTH
	)

	switch {
	case mapped && stat.Uid == 0 && stat.Mode&readableByGroup != readableByGroup:
		return message.Errorf("directory is owned by root and closed to its group, so containers can't read it").
			Advise("Run chmod -R g+rX on it")
	case mapped || stat.Mode&readableByAll == readableByAll:
		return nil
	case stat.Uid == 0 && stat.Gid == 0:
		return message.Errorf("only root can read the directory, so containers can't").
			Advise("Give it to another user or group (chown -R), or run chmod o+rx on it if it's public")
	default:
		return message.Errorf("directory isn't world-readable, and its filesystem doesn't support ID mapping").
			Advise("Copy it to a local disk, or run chmod o+rx on it if it's public")
	}
}

// checkWritableShare checks that:
//   - Containers can't fill a disk that the host needs. This also catches a share whose filesystem isn't mounted,
//     because the directory is then on one of the host's disks.
//   - Setuid programs that containers write have no effect on the host.
//   - Containers don't write as the host's root user.
func (r *Runtime) checkWritableShare(mounted *mountinfo.Info, stat *unix.Stat_t) error {
	for _, path := range append([]string{"/"}, r.cfg.HostDirs...) {
		dir, err := os.Open(path) // #nosec G304 -- from the configuration
		if err != nil {
			return err
		}

		other, err := mountOf(dir)
		dir.Close()
		if err != nil {
			return err
		}
		if other.Major == mounted.Major && other.Minor == mounted.Minor {
			return message.Errorf(
				"containers could fill the node's disk: the share is on the same filesystem as %s", path).
				Advise("Mount a dedicated filesystem there, or set read_only = true")
		}
	}

	if !slices.Contains(strings.Split(mounted.Options, ","), "nosuid") {
		return message.Errorf("containers could leave setuid binaries in the share").
			Advise("Mount its filesystem with the nosuid option")
	}
	if stat.Uid == 0 || stat.Gid == 0 {
		return errOwnedByRoot
	}
	return nil
}

// checkWriters checks that containers act as the owner of a writable share, and can't reach any host sockets in it. If
// the share isn't mapped, it must be on a file server that "squashes" users, which means that it treats them all as the
// owner. checkSquash tests that by writing to the share. If useCache is true, an earlier successful test is enough.
func (r *Runtime) checkWriters(dir *os.File, mapped, useCache bool) error {
	if err := r.checkNoSockets(dir, mapped); err != nil {
		return err
	}
	if mapped {
		return nil
	}
	return r.checkSquash(dir, useCache)
}

// boundPath matches a line of /proc/net/unix that has a path in the last column.
var boundPath = regexp.MustCompile(`(?m)^(?:\S+ +){7}(.+)$`)

// checkNoSockets returns an error if containers could connect to a host process through a writable share. That's only
// possible without the socket filter. Containers can then reach the sockets of the share's owner, or any socket if the
// share isn't mapped.
//
// The check only finds sockets that exist now, and that were bound to a path under dir or relative to it.
func (r *Runtime) checkNoSockets(dir *os.File, mapped bool) error {
	if _, err := r.socketFilter(); err == nil {
		return nil
	}

	// This doesn't list containers' sockets, which are in other network namespaces.
	sockets, err := os.ReadFile("/proc/thread-self/net/unix")
	if err != nil {
		return fmt.Errorf("can't list sockets: %w", err)
	}
	var owner unix.Stat_t
	if err := unix.Fstat(int(dir.Fd()), &owner); err != nil {
		return fmt.Errorf("can't list sockets: %w", err)
	}

	sharePrefix := filepath.Clean(dir.Name()) + "/"
	for _, match := range boundPath.FindAllStringSubmatch(string(sockets), -1) {
		// Skip sockets that aren't in the share. Their paths are still absolute after the trim, or start with "..".
		name := strings.TrimPrefix(filepath.Clean(match[1]), sharePrefix)
		if !filepath.IsLocal(name) {
			continue
		}
		var stat unix.Stat_t
		if err := unix.Fstatat(int(dir.Fd()), name, &stat, unix.AT_SYMLINK_NOFOLLOW); err != nil {
			continue
		}

		isSocket := stat.Mode&unix.S_IFMT == unix.S_IFSOCK
		belongsToOwner := stat.Uid == owner.Uid && stat.Gid == owner.Gid
		if isSocket && (!mapped || belongsToOwner) {
			return message.Errorf("containers could reach a host process through socket %q", name).
				Advise("Move the socket out of the share, or set read_only = true")
		}
	}
	return nil
}

// mountOf returns the mount that contains an open file.
func mountOf(file *os.File) (*mountinfo.Info, error) {
	var stat unix.Statx_t
	if err := unix.Statx(int(file.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_MNT_ID, &stat); err != nil {
		return nil, err
	}

	found, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) {
		same := uint64(m.ID) == stat.Mnt_id // #nosec G115 -- not negative
		return !same, same
	})
	if err != nil {
		return nil, err
	}
	if len(found) == 0 {
		return nil, errors.New("no longer mounted")
	}
	return found[0], nil
}
