// Package tenantfiles safely reads, deletes and chowns files in images and containers. Those files are controlled by a
// tenant, an untrusted user of the cluster. Any path component may be a symlink, and any file may turn out to be a
// pipe, a device, an endless stream, or an arbitrarily deep tree. Code that runs as root on the host must access such
// files only through this package or package resultfiles.
package tenantfiles

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	securejoin "github.com/cyphar/filepath-securejoin"
	"golang.org/x/sys/unix"
)

// Resolve resolves the symlinks in name as they'd be resolved for a process chrooted to root. The
// result starts with "/" and is relative to root. Path components that don't exist are kept, as runc
// does when it creates mount points. The files under root must not change until the caller is done
// with the result.
//
// mounts lists the process's mount points, relative to root. If name leads to or through one of them,
// Resolve returns a MountError.
func Resolve(root, name string, mounts ...string) (string, error) {
	path, err := securejoin.SecureJoinVFS(root, name, mountedFiles{root: filepath.Clean(root), mounts: mounts})
	if err != nil {
		return "", err
	}
	relative := strings.TrimPrefix(path, filepath.Clean(root))
	return filepath.Join("/", relative), nil
}

// MountError reports that a path leads to or through a mount point.
type MountError struct{ Mount string }

func (e *MountError) Error() string { return "path resolves to " + e.Mount }

// mountedFiles is a securejoin.VFS for the files under root that returns a MountError at each mount point. The
// container doesn't see the files that a mount hides, so following them would give the wrong path.
type mountedFiles struct {
	root   string
	mounts []string
}

// Lstat implements securejoin.VFS.
func (f mountedFiles) Lstat(name string) (os.FileInfo, error) {
	relative := strings.TrimPrefix(filepath.Clean(name), f.root)
	path := filepath.Join("/", relative)
	if slices.Contains(f.mounts, path) {
		return nil, &MountError{Mount: path}
	}
	return os.Lstat(name)
}

// Readlink implements securejoin.VFS.
func (mountedFiles) Readlink(name string) (string, error) { return os.Readlink(name) }

// Open opens a regular file for reading. Symlinks are resolved inside root, as they would be in the container. If the
// file doesn't exist, the error is fs.ErrNotExist. A tenant can't make Open block or escape from root, even by
// changing files during the call.
func Open(root, name string) (*os.File, os.FileInfo, error) {
	path, err := Resolve(root, name)
	if err != nil {
		return nil, nil, err
	}

	dir, err := os.OpenRoot(root)
	if err != nil {
		return nil, nil, err
	}
	defer func() { _ = dir.Close() }()

	// Check the type before opening the file, because merely opening a device can have side effects.
	path = "." + path
	info, err := dir.Lstat(path)
	if err != nil {
		return nil, nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, nil, errNotRegular(name)
	}

	file, err := dir.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, nil, err
	}

	// Check again, because the tenant may have replaced the file in the meantime.
	info, err = file.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return nil, nil, errors.Join(errNotRegular(name), err, file.Close())
	}
	return file, info, nil
}

// ReadFile opens a file as Open does, and returns its content. It fails if the file is larger than limit bytes.
func ReadFile(root, name string, limit int64) ([]byte, error) {
	file, _, err := Open(root, name)
	if err != nil {
		return nil, err
	}
	defer file.Close()

	content, err := io.ReadAll(io.LimitReader(file, limit+1))
	if err != nil {
		return nil, err
	}
	if int64(len(content)) > limit {
		return nil, fmt.Errorf("%s is too large (max %d bytes)", name, limit)
	}
	return content, nil
}

func errNotRegular(name string) error { return fmt.Errorf("%s isn't a regular file", name) }
