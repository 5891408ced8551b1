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

// A share is a directory of the host that several containers use. Containers must write there as the owner of the share.
// A file system that can't map owners, such as NFS, is writable for containers if the file server squashes all users:
// the server then treats every user of this host as one user, who must be the owner of the share. A client can't read
// the options of an export, so berthd tests how the server behaves.

// probePrefix begins the name of the directory that probeSquash creates in a share.
const probePrefix = ".berth-probe-"

// squashedShare identifies the directory of a share on which probeSquash has succeeded.
type squashedShare struct {
	device, inode uint64
	uid, gid      uint32
}

// checkSquash returns an error unless the file system of dir treats all users as the owner of dir. With mayUseCache, an
// earlier success is enough, so that the periodic check doesn't write to the share.
func (r *Runtime) checkSquash(dir *os.File, mayUseCache bool) error {
	var stat unix.Stat_t
	if err := unix.Fstat(int(dir.Fd()), &stat); err != nil {
		return fmt.Errorf("can't access filesystem: %w", err)
	}
	if stat.Uid == 0 || stat.Gid == 0 {
		return errOwnedByRoot
	}
	if stat.Mode&unix.S_ISVTX != 0 { // the client checks the sticky bit, with the ids of the container
		return message.Errorf("directory has the sticky bit set, so containers can't rename or delete their files").
			Advise("Run chmod -t on it")
	}

	share := squashedShare{device: stat.Dev, inode: stat.Ino, uid: stat.Uid, gid: stat.Gid}
	cached, _ := r.squashedShares.Load(dir.Name())
	if mayUseCache && cached == share {
		return nil
	}

	err := probeSquash(dir, &stat)
	full := errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT)
	if err == nil || full && cached == share { // users need a container to delete files from a full share
		r.squashedShares.Store(dir.Name(), share)
		return nil
	}

	r.squashedShares.Delete(dir.Name())
	if errors.Is(err, errOtherOwner) || errors.Is(err, os.ErrPermission) {
		return message.Errorf("containers can't write to the share: its filesystem supports neither ID mapping nor squashing to the directory owner").
			Advise("Export it with rw,all_squash,anonuid=%d,anongid=%d, or set read_only = true", stat.Uid, stat.Gid)
	}
	return fmt.Errorf("can't create test directory: %w", err)
}

var errOtherOwner = errors.New("new directories aren't owned by the share's owner")

// probeSquash creates a private directory in dir as a user whom no file server knows. In the private directory, a second
// such user and root must be able to create directories, which must belong to the owner of dir. Containers may change dir
// meanwhile, so probeSquash follows no link, and removes only empty directories.
func probeSquash(dir *os.File, owner *unix.Stat_t) error {
	return asUser(unusedID, func() (err error) {
		name := probePrefix + rand.Text()
		if err := unix.Mkdirat(int(dir.Fd()), name, 0o700); err != nil {
			return err
		}
		defer func() { err = cmp.Or(err, unix.Unlinkat(int(dir.Fd()), name, unix.AT_REMOVEDIR)) }()

		private, err := unix.Openat(int(dir.Fd()), name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
		if err != nil {
			return err
		}
		defer unix.Close(private)

		// An inherited setgid bit would hide the group that the server gives to users. Some file systems have fixed modes.
		_ = unix.Fchmod(private, 0o700)
		check := func() error { return checkNewOwner(private, owner) }
		return cmp.Or(asUser(unusedID-1, check), asUser(0, check))
	})
}

// checkNewOwner creates and removes a directory in parent, and compares the directory's user and group with owner.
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
	return cmp.Or(err, unix.Unlinkat(parent, name, unix.AT_REMOVEDIR))
}

// asUser runs do on a thread that accesses files with id as its user and group. Unless id is 0, the kernel takes root's
// rights over files from the thread meanwhile.
func asUser(id int, do func() error) error {
	done := make(chan error, 1)
	go func() {
		goruntime.LockOSThread()
		err := setFileIDs(id, id)
		if err == nil {
			err = do()
		}
		if setFileIDs(os.Geteuid(), os.Getegid()) == nil { // otherwise Go ends the thread with the goroutine
			goruntime.UnlockOSThread()
		}
		done <- err
	}()
	return <-done
}

// setFileIDs sets the user and the group with which the calling thread accesses files. The system calls report no
// errors, but return the previous id; -1 changes nothing.
func setFileIDs(uid, gid int) error {
	_, _ = unix.SetfsgidRetGid(gid)
	_, _ = unix.SetfsuidRetUid(uid)
	newGID, _ := unix.SetfsgidRetGid(-1)
	newUID, _ := unix.SetfsuidRetUid(-1)
	if newUID != uid || newGID != gid {
		return errors.New("can't switch user: berthd needs CAP_SETUID and CAP_SETGID")
	}
	return nil
}
