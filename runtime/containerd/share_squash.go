package containerd

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	goruntime "runtime"

	"golang.org/x/sys/unix"

	"berth/internal/message"
)

// A share is a host directory that several containers use, and they must write to it as its owner. Some filesystems,
// such as NFS, don't support ID mapping. Containers can still write to those if the file server squashes all users,
// which means that it treats everyone on this host as the share's owner. Clients can't read an export's options, so
// berthd tests how the server behaves.

// probePrefix is the name prefix of the directory that probeSquash creates in a share.
const probePrefix = ".berth-probe-"

// squashedShare identifies a share's directory that has passed probeSquash.
type squashedShare struct {
	device, inode uint64
	uid, gid      uint32
}

// checkSquash returns an error unless dir's filesystem treats all users as dir's owner. If useCache is true, it skips
// the probe for a directory that has passed before, so that periodic checks don't write to the share.
func (r *Runtime) checkSquash(dir *os.File, useCache bool) error {
	var stat unix.Stat_t
	if err := unix.Fstat(int(dir.Fd()), &stat); err != nil {
		return fmt.Errorf("can't access filesystem: %w", err)
	}
	if stat.Uid == 0 || stat.Gid == 0 {
		return errOwnedByRoot
	}
	if stat.Mode&unix.S_ISVTX != 0 { // this host's kernel enforces the sticky bit with the container's unsquashed IDs
		return message.Errorf("directory has the sticky bit set, so containers can't rename or delete their files").
			Advise("Run chmod -t on it")
	}

	share := squashedShare{device: stat.Dev, inode: stat.Ino, uid: stat.Uid, gid: stat.Gid}
	cached, _ := r.squashedShares.Load(dir.Name())
	passedBefore := cached == share
	if useCache && passedBefore {
		return nil
	}

	// The probe fails on a full share, but users need a container to delete files from it. Trust an earlier success.
	err := probeSquash(dir, &stat)
	full := errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT)
	if err == nil || (full && passedBefore) {
		r.squashedShares.Store(dir.Name(), share)
		return nil
	}

	r.squashedShares.Delete(dir.Name())
	if errors.Is(err, errOtherOwner) || errors.Is(err, os.ErrPermission) {
		return message.Errorf(
			"containers can't write to the share: its filesystem supports neither ID mapping nor squashing to the directory owner").
			Advise("Export it with rw,all_squash,anonuid=%d,anongid=%d, or set read_only = true", stat.Uid, stat.Gid)
	}
	return fmt.Errorf("can't create test directory: %w", err)
}

var errOtherOwner = errors.New("new directories aren't owned by the share's owner")

// probeSquash tests whether the file server treats all users as dir's owner. It creates a private directory in dir as a
// user that no file server knows. A second unknown user and root must then both be able to create subdirectories there,
// and the subdirectories must belong to dir's owner.
//
// Containers can change dir at the same time, so probeSquash never follows symlinks, and only removes empty
// directories.
func probeSquash(dir *os.File, owner *unix.Stat_t) error {
	return asUser(unusedID, func() (err error) {
		name := probePrefix + rand.Text()
		if err := unix.Mkdirat(int(dir.Fd()), name, 0o700); err != nil {
			return err
		}
		defer func() {
			removeErr := unix.Unlinkat(int(dir.Fd()), name, unix.AT_REMOVEDIR)
			err = cmp.Or(err, removeErr)
		}()

		const flags = unix.O_RDONLY | unix.O_DIRECTORY | unix.O_NOFOLLOW | unix.O_CLOEXEC
		private, err := unix.Openat(int(dir.Fd()), name, flags, 0)
		if err != nil {
			return err
		}
		defer unix.Close(private)

		// Clear any inherited setgid bit, which would hide the group that the server assigns to users. Ignore errors,
		// because some filesystems have fixed modes.
		_ = unix.Fchmod(private, 0o700)

		check := func() error { return checkNewOwner(private, owner) }
		const secondUnusedID = unusedID - 1
		if err := asUser(secondUnusedID, check); err != nil {
			return err
		}
		return asUser(0, check)
	})
}

// checkNewOwner creates a temporary directory in parent, and checks that it gets the same user and group as owner.
func checkNewOwner(parent int, owner *unix.Stat_t) error {
	name := rand.Text()
	if err := unix.Mkdirat(parent, name, 0o700); err != nil {
		return err
	}

	var stat unix.Stat_t
	err := unix.Fstatat(parent, name, &stat, unix.AT_SYMLINK_NOFOLLOW)
	if err == nil && (stat.Uid != owner.Uid || stat.Gid != owner.Gid) {
		err = errOtherOwner
	}

	removeErr := unix.Unlinkat(parent, name, unix.AT_REMOVEDIR)
	return cmp.Or(err, removeErr)
}

// asUser runs do on a thread whose filesystem UID and GID are id. Unless id is 0, the kernel drops the thread's root
// privileges over files in the meantime.
func asUser(id int, do func() error) error {
	done := make(chan error, 1)
	go func() {
		goruntime.LockOSThread()
		err := setFileIDs(id, id)
		if err == nil {
			err = do()
		}

		// If the IDs can't be restored, leave the thread locked, so that Go destroys it when the goroutine returns.
		if restoreErr := setFileIDs(os.Geteuid(), os.Getegid()); restoreErr == nil {
			goruntime.UnlockOSThread()
		}
		done <- err
	}()
	return <-done
}

// setFileIDs sets the calling thread's filesystem UID and GID.
func setFileIDs(uid, gid int) error {
	_, _ = unix.SetfsgidRetGid(gid)
	_, _ = unix.SetfsuidRetUid(uid)

	// These system calls don't report errors, but they do return the previous ID. Call them again with -1, which
	// changes nothing, to see whether the IDs were set.
	newGID, _ := unix.SetfsgidRetGid(-1)
	newUID, _ := unix.SetfsuidRetUid(-1)
	if newUID != uid || newGID != gid {
		return errors.New("can't switch user: berthd needs CAP_SETUID and CAP_SETGID")
	}
	return nil
}
