package setup

import (
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"berth/model/setupcache"
)

func statOf(info fs.FileInfo) *syscall.Stat_t { return info.Sys().(*syscall.Stat_t) }

func exists(name string) bool {
	_, err := os.Lstat(name)
	return err == nil
}

func isFileOrLink(info fs.FileInfo) bool { return info.Mode().Type()&^fs.ModeSymlink == 0 }

// versionOf returns the version of a file or symlink, as in a setupcache.Tree. Anything else has the version "other".
func versionOf(name string) (string, error) {
	info, err := os.Lstat(name)
	switch {
	case err != nil:
		return "", err
	case !isFileOrLink(info):
		return "other", nil
	case !info.Mode().IsRegular():
		target, err := os.Readlink(name)
		return setupcache.LinkVersion(target), err
	}
	file, err := os.Open(name) // #nosec G304 -- inside the user's container
	if err != nil {
		return "", err
	}
	defer file.Close()
	return setupcache.FileVersion(file, info.Mode()&0o100 != 0)
}

// replace atomically replaces a file or symlink with the one that create makes.
func replace(name string, create func(temp string) error) error {
	temp := filepath.Join(filepath.Dir(name), ".berth-"+rand.Text())
	defer os.Remove(temp) //nolint:errcheck // gone after the rename
	if err := create(temp); err != nil {
		return err
	}
	return os.Rename(temp, name)
}

// move moves a file or directory, also between filesystems.
func move(from, to string) error {
	if err := os.Rename(from, to); !errors.Is(err, syscall.EXDEV) {
		return err
	}
	err := filepath.Walk(from, func(name string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		return copyEntry(name, to+strings.TrimPrefix(name, from), info.ModTime())
	})
	if err != nil {
		return err
	}
	return os.RemoveAll(from)
}

// copyEntry copies a file, a symlink, or a directory without its entries. Only root can keep the owner.
func copyEntry(from, to string, modified time.Time) error {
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
		if err := os.Chtimes(to, modified, modified); err != nil {
			return err
		}
	case isFileOrLink(info):
		target, err := os.Readlink(from)
		if err != nil {
			return err
		}
		if err := os.Symlink(target, to); err != nil {
			return err
		}
	default:
		return nil // sockets and pipes end with their programs
	}

	if os.Getuid() != 0 {
		return nil
	}
	return os.Lchown(to, int(statOf(info).Uid), int(statOf(info).Gid))
}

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

// copyParents creates the missing parents of to, like those of from.
func copyParents(from, to string) error {
	if from, to = filepath.Dir(from), filepath.Dir(to); exists(to) {
		return nil
	}
	if err := copyParents(from, to); err != nil {
		return err
	}
	return copyEntry(from, to, time.Time{})
}
