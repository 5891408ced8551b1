package folder

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"berth/cmd/berth/local"
	"berth/internal/platform"
)

// berth.yaml may come from a stranger. So the files that it names must be inside of its folder, and a berth.yaml in a
// parent directory must belong to the user.

// ErrOutside is the error for a file or directory that isn't inside of the folder.
var ErrOutside = errors.New("outside the directory")

// OpenFile opens a regular file for reading that must be inside of the folder, also if a part of the path is a link.
func (f *Folder) OpenFile(path string) (*os.File, error) { return openInside(f, path, openRegular) }

// openRegular opens a regular file for reading. With O_NONBLOCK, a named pipe is refused instead of blocking the open.
func openRegular(root *os.Root, name string) (*os.File, error) {
	file, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	if info, err := file.Stat(); err != nil || !info.Mode().IsRegular() {
		file.Close()
		return nil, cmp.Or(err, fmt.Errorf("%s isn't a regular file", file.Name()))
	}
	return file, nil
}

// OpenDir opens a directory that must be inside of the folder, also if a part of the path is a link.
func (f *Folder) OpenDir(path string) (*os.Root, error) {
	return openInside(f, path, (*os.Root).OpenRoot)
}

func openInside[T any](f *Folder, path string, open func(*os.Root, string) (T, error)) (opened T, err error) {
	root, err := os.OpenRoot(f.Path)
	if err != nil {
		return opened, err
	}
	defer root.Close()

	below, err := filepath.Rel(f.Path, path)
	if err != nil {
		return opened, err
	}

	opened, err = open(root, below)
	if err == nil || errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return opened, err
	}
	if target, linkErr := platform.ResolveLinks(path); linkErr == nil && !f.Contains(target) {
		return opened, fmt.Errorf("%s is %w %s", target, ErrOutside, f.Path)
	}
	return opened, err
}

// Contains reports whether a path without links is in the folder.
func (f *Folder) Contains(path string) bool { return isInside(f.Path, path) }

// IsOnOtherDrive reports whether an absolute path of Windows is on another drive or server than the folder. Such a path must
// not even be looked up: for \\server\share, Windows logs in to the server as the user.
func (f *Folder) IsOnOtherDrive(path string) bool {
	return !strings.EqualFold(filepath.VolumeName(path), filepath.VolumeName(f.Path))
}

// ErrOtherOwner is the error for a file that another user could have written.
var ErrOtherOwner = errors.New("is owned by another user")

// ReadOwnFile returns the content of a file. The file and its folder must belong to the user or to root. If root uses
// sudo, they may also belong to the user before sudo. Git has the same rule for repositories (safe.directory).
func ReadOwnFile(env local.Env, file string) ([]byte, error) {
	dir := filepath.Dir(file)
	if err := checkOwner(env, dir, func() (os.FileInfo, error) { return os.Stat(dir) }); err != nil {
		return nil, err
	}
	if err := checkOwner(env, file, func() (os.FileInfo, error) { return os.Lstat(file) }); err != nil { // a link has an owner too
		return nil, err
	}

	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	if err := checkOwner(env, file, f.Stat); err != nil {
		return nil, err
	}
	return io.ReadAll(f)
}

func checkOwner(env local.Env, path string, stat func() (os.FileInfo, error)) error {
	info, err := stat()
	if err != nil {
		return err
	}
	if owner := platform.OtherOwner(path, info, env.Get("SUDO_UID")); owner != "" {
		return fmt.Errorf("%s %w (%s)", path, ErrOtherOwner, owner)
	}
	return nil
}
