package setup

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"berth/model/setupcache"
)

func statOf(info fs.FileInfo) *syscall.Stat_t { return info.Sys().(*syscall.Stat_t) }

// exists reports whether anything is at the path name, even a dangling symlink.
func exists(name string) bool {
	_, err := os.Lstat(name)
	return err == nil
}

func isSymlink(info fs.FileInfo) bool { return info.Mode().Type() == fs.ModeSymlink }

func isFileOrLink(info fs.FileInfo) bool { return info.Mode().IsRegular() || isSymlink(info) }

// isMountPoint reports whether dir is on a different filesystem from its parent, as a mounted network share is.
func isMountPoint(dir string) bool {
	var own, parent syscall.Stat_t
	if err := syscall.Lstat(dir, &own); err != nil {
		return false
	}
	if err := syscall.Lstat(path.Dir(dir), &parent); err != nil {
		return false
	}
	return own.Dev != parent.Dev
}

// versionOf returns the version of the file at name, which is a string that identifies its content. For a regular file
// that's a hash and the executable bit, and for a symlink it's the target. Anything else, including a directory, has
// the version "other".
func versionOf(name string) (string, error) {
	info, err := os.Lstat(name)
	if err != nil {
		return "", err
	}
	if isSymlink(info) {
		target, err := os.Readlink(name)
		return setupcache.LinkVersion(target), err
	}
	if !info.Mode().IsRegular() {
		return "other", nil
	}

	file, err := os.Open(name) // #nosec G304 -- inside the user's container
	if err != nil {
		return "", err
	}
	defer file.Close()

	executable := info.Mode()&0o100 != 0
	return setupcache.FileVersion(file, executable)
}

// replaceAtomically creates or replaces the file at name in one step. It calls create to make the new file at a
// temporary path, and then renames that. If name is a symlink, the symlink itself is replaced rather than followed.
func replaceAtomically(name string, create func(temp string) error) error {
	temp := filepath.Join(filepath.Dir(name), ".berth-"+rand.Text())
	defer os.Remove(temp) //nolint:errcheck // gone after the rename

	if err := create(temp); err != nil {
		return err
	}
	return os.Rename(temp, name)
}

// ensureSymlink makes name a symlink to target, unless it already is one. It replaces any other file or symlink at
// name.
func ensureSymlink(target, name string) error {
	current, _ := os.Readlink(name) // empty if name isn't a symlink
	if current == target {
		return nil
	}
	return replaceAtomically(name, func(temp string) error {
		return os.Symlink(target, temp)
	})
}

// writeJSON atomically writes value to the named file as JSON.
func writeJSON(name string, value any) error {
	data, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return replaceAtomically(name, func(temp string) error {
		return os.WriteFile(temp, data, 0o644) // #nosec G306 -- for the image's user
	})
}

func readJSON(name string, value any) error {
	data, err := os.ReadFile(name) // #nosec G304 -- inside the user's container
	if err != nil {
		return err
	}
	return json.Unmarshal(data, value)
}

// move moves a file or directory. Unlike os.Rename, it also works across filesystems.
func move(from, to string) error {
	err := os.Rename(from, to)
	crossesFilesystems := errors.Is(err, syscall.EXDEV)
	if !crossesFilesystems {
		return err
	}

	// Copy the tree, and delete the original only once all of it has been copied.
	err = filepath.Walk(from, func(name string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		target := to + strings.TrimPrefix(name, from)
		return copyEntry(name, target, info.ModTime())
	})
	if err != nil {
		return err
	}
	return os.RemoveAll(from)
}

// copyEntry copies a regular file, a symlink, or a directory without its contents. The copy has the same permissions
// and, if this process is root, the same owner. modTime becomes the copy's modification time unless it's a directory.
func copyEntry(from, to string, modTime time.Time) error {
	info, err := os.Lstat(from)
	if err != nil {
		return err
	}

	switch {
	case info.IsDir():
		if err := os.Mkdir(to, 0o700); err != nil {
			return err
		}
		if err := os.Chmod(to, info.Mode().Perm()); err != nil {
			return err
		}
	case info.Mode().IsRegular():
		if err := copyContent(from, to); err != nil {
			return err
		}
		if err := os.Chmod(to, info.Mode().Perm()); err != nil {
			return err
		}
		if err := os.Chtimes(to, modTime, modTime); err != nil {
			return err
		}
	case isSymlink(info):
		target, err := os.Readlink(from)
		if err != nil {
			return err
		}
		if err := os.Symlink(target, to); err != nil {
			return err
		}
		if err := setLinkTime(to, modTime); err != nil {
			return err
		}
	default:
		// Skip special files. Sockets and pipes are useless without the processes that created them.
		return nil
	}

	return copyOwner(from, to)
}

// setLinkTime is like os.Chtimes, but changes a symlink instead of its target.
func setLinkTime(name string, modTime time.Time) error {
	t := unix.NsecToTimespec(modTime.UnixNano())
	err := unix.UtimesNanoAt(unix.AT_FDCWD, name, []unix.Timespec{t, t}, unix.AT_SYMLINK_NOFOLLOW)
	if err != nil {
		return &fs.PathError{Op: "utimensat", Path: name, Err: err}
	}
	return nil
}

// copyOwner gives the file or symlink to the same owner as from. It does nothing unless this process is root.
func copyOwner(from, to string) error {
	if os.Getuid() != 0 {
		return nil
	}

	info, err := os.Lstat(from)
	if err != nil {
		return err
	}
	stat := statOf(info)
	return os.Lchown(to, int(stat.Uid), int(stat.Gid))
}

// copyContent copies a regular file's bytes to a new file. It fails if the destination already exists.
func copyContent(from, to string) error {
	source, err := os.Open(from) // #nosec G304 -- inside the user's container
	if err != nil {
		return err
	}
	defer source.Close()

	target, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600) // #nosec G304 -- as above
	if err != nil {
		return err
	}
	if _, err := io.Copy(target, source); err != nil {
		_ = target.Close() // the copy's error is the one to report
		return err
	}
	return target.Close()
}

// copyParents creates any missing directories above the path to. Each one takes its permissions and owner from the
// corresponding directory above the path from.
func copyParents(from, to string) error {
	fromDir := filepath.Dir(from)
	toDir := filepath.Dir(to)
	if exists(toDir) {
		return nil
	}

	if err := copyParents(fromDir, toDir); err != nil {
		return err
	}
	return copyEntry(fromDir, toDir, time.Time{}) // the time is ignored for directories
}

// removeAllExcept deletes name and everything under it, except the paths in kept and the directories that lead to them.
func removeAllExcept(name string, kept []string) error {
	if slices.Contains(kept, name) {
		return nil
	}

	info, err := os.Lstat(name)
	leadsToKept := slices.ContainsFunc(kept, func(path string) bool { return isInside(path, name) })
	if err != nil || !info.IsDir() || !leadsToKept {
		return os.RemoveAll(name)
	}

	entries, err := os.ReadDir(name)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if err := removeAllExcept(filepath.Join(name, entry.Name()), kept); err != nil {
			return err
		}
	}
	return nil
}

func isInside(name, dir string) bool { return strings.HasPrefix(name, dir+"/") }
