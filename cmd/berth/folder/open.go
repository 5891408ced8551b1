package folder

import (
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

// A project's berth.yaml may have come from a stranger, so this file enforces two rules. The files that a berth.yaml
// names must be inside its own directory (OpenFile and OpenDir). A berth.yaml that is found in a parent directory must
// belong to the user (ReadOwnFile).

// ErrOutside means that a file or directory isn't inside the folder.
var ErrOutside = errors.New("outside the directory")

// OpenFile opens a regular file for reading. The file must be inside the folder, even after following symlinks.
func (f *Folder) OpenFile(path string) (*os.File, error) { return openInside(f, path, openRegular) }

// openRegular opens a regular file for reading. With O_NONBLOCK, a named pipe is refused instead of blocking the open.
func openRegular(root *os.Root, name string) (*os.File, error) {
	file, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}

	info, err := file.Stat()
	if err != nil {
		file.Close()
		return nil, err
	}
	if !info.Mode().IsRegular() {
		file.Close()
		return nil, fmt.Errorf("%s isn't a regular file", file.Name())
	}
	return file, nil
}

// OpenDir opens a directory. It must be inside the folder, even after following symlinks.
func (f *Folder) OpenDir(path string) (*os.Root, error) {
	return openInside(f, path, (*os.Root).OpenRoot)
}

// openInside opens path by calling open with an os.Root for the folder. It returns ErrOutside if path leads outside the
// folder.
func openInside[T any](f *Folder, path string, open func(*os.Root, string) (T, error)) (opened T, err error) {
	root, err := os.OpenRoot(f.Path)
	if err != nil {
		return opened, err
	}
	defer root.Close()

	rel, err := filepath.Rel(f.Path, path)
	if err != nil {
		return opened, err
	}

	opened, err = open(root, rel)
	if err == nil || errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return opened, err
	}

	// os.Root has no error type for a path that escapes, so find out whether that's what happened.
	if target, linkErr := platform.ResolveLinks(path); linkErr == nil && !f.Contains(target) {
		return opened, fmt.Errorf("%s is %w %s", target, ErrOutside, f.Path)
	}
	return opened, err
}

// Contains reports whether a path is inside the folder. The path's symlinks must already be resolved.
func (f *Folder) Contains(path string) bool { return isInside(f.Path, path) }

// IsOnOtherDrive reports whether an absolute Windows path is on a different drive or server than the folder. Callers
// must not even stat such a path, because accessing \\server\share makes Windows log in to that server as the user.
func (f *Folder) IsOnOtherDrive(path string) bool {
	return !strings.EqualFold(filepath.VolumeName(path), filepath.VolumeName(f.Path))
}

// ErrOtherOwner means that another user could have written a file.
var ErrOtherOwner = errors.New("is owned by another user")

// ReadOwnFile returns a file's contents. The file and its directory must belong to the user or to root, or under sudo,
// to the user who ran sudo. Git has the same rule for repositories (safe.directory).
func ReadOwnFile(env local.Env, file string) ([]byte, error) {
	dir := filepath.Dir(file)
	if err := checkOwner(env, dir, func() (os.FileInfo, error) { return os.Stat(dir) }); err != nil {
		return nil, err
	}

	// The file may be a symlink. Check the owner of the link now, and the owner of the target once it's open.
	if err := checkOwner(env, file, func() (os.FileInfo, error) { return os.Lstat(file) }); err != nil {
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
