//go:build unix

package platform

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
)

// ReadFlags are the flags for opening a file that another process may have replaced. With them, open neither follows a
// symlink nor blocks on a named pipe.
const ReadFlags = os.O_RDONLY | syscall.O_NOFOLLOW | syscall.O_NONBLOCK

// ResolveLinks returns the path of an existing file with all symlinks resolved.
func ResolveLinks(path string) (string, error) { return filepath.EvalSymlinks(path) }

// CreatePrivate creates a new file that only this user can read.
func CreatePrivate(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
}

// FindExposure describes how other users can access a file, or returns nil if they can't.
func FindExposure(path string, info fs.FileInfo) *Exposure {
	if mode := info.Mode().Perm(); mode&0o077 != 0 {
		return &Exposure{Cause: fmt.Sprintf("mode %04o", mode), Remedy: "run chmod 600 " + path}
	}
	return nil
}

// OtherOwner returns a description of a file's owner if the file belongs to someone else. It returns "" if the owner is
// this user, root, or the user who ran sudo. sudoUID is the value of $SUDO_UID.
func OtherOwner(_ string, info fs.FileInfo, sudoUID string) string {
	uid := info.Sys().(*syscall.Stat_t).Uid
	if slices.Contains(ownUIDs(sudoUID), uid) {
		return ""
	}
	return fmt.Sprintf("uid %d", uid)
}

func ownUIDs(sudoUID string) []uint32 {
	own := []uint32{0, uint32(os.Geteuid())}
	if uid, err := strconv.ParseUint(sudoUID, 10, 32); err == nil && os.Geteuid() == 0 {
		own = append(own, uint32(uid))
	}
	return own
}
