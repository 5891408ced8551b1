// Package tenantfiles safely reads, deletes and chowns tenant-controlled files in images and containers. Any path
// component may be a symlink, and any file may turn out to be a pipe, a device, endless, or an arbitrarily deep tree.
// Code running as host root must access such files only through this package or resultfiles.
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

// Resolve returns the path without symbolic links that a process with the root directory root would
// reach by name. The result begins with "/" and is relative to root. Missing parts of the path are
// kept, as runc does when it creates mount points. The files below root must not change during the
// call and during the use of the result.
//
// mounts lists the paths, relative to root, at which the process sees other files than those below
// root. If name leads to or through one of them, the error is a MountError.
func Resolve(root, name string, mounts ...string) (string, error) {
	path, err := securejoin.SecureJoinVFS(root, name, mountedFiles{root: filepath.Clean(root), mounts: mounts})
	if err != nil {
		return "", err
	}
	return filepath.Join("/", strings.TrimPrefix(path, filepath.Clean(root))), nil
}

// MountError says that a path leads to or through a mount.
type MountError struct{ Mount string }

func (e *MountError) Error() string { return "path resolves to " + e.Mount }

// mountedFiles is a securejoin.VFS for the files below root that returns a MountError at each mount point. The
// container sees the mounted files there, so the hidden files below root would resolve a path wrongly.
type mountedFiles struct {
	root   string
	mounts []string
}

// Lstat implements securejoin.VFS.
func (f mountedFiles) Lstat(name string) (os.FileInfo, error) {
	path := filepath.Join("/", strings.TrimPrefix(filepath.Clean(name), f.root))
	if slices.Contains(f.mounts, path) {
		return nil, &MountError{Mount: path}
	}
	return os.Lstat(name)
}

// Readlink implements securejoin.VFS.
func (mountedFiles) Readlink(name string) (string, error) { return os.Readlink(name) }

// Open opens a regular file for reading. Symbolic links lead to files below root, as for a process in the container.
// If the file doesn't exist, the error is fs.ErrNotExist. A tenant who changes the files during the call can't
// make Open block or leave root.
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

	path = "." + path
	if info, err := dir.Lstat(path); err != nil {
		return nil, nil, err
	} else if !info.Mode().IsRegular() { // opening a device can change the device
		return nil, nil, errNotRegular(name)
	}

	file, err := dir.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, nil, err
	}

	info, err := file.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return nil, nil, errors.Join(errNotRegular(name), err, file.Close())
	}
	return file, info, nil
}

// ReadFile returns the content of a file that Open accepts and that has at most limit bytes.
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
