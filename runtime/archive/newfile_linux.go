package archive

import (
	"archive/tar"
	"errors"
	"io/fs"
	"os"
	"path"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// addFile adds a regular file with an entry's content and modification time. The file only gets its name once it's
// complete, so killing the process never leaves a partial file behind.
func (u *unpacker) addFile(name string, entry *tar.Header) (err error) {
	dir, err := u.openDir(path.Dir(name))
	if err != nil {
		return err
	}

	mode := uint32(entry.FileInfo().Mode().Perm())
	fd, err := unix.Openat(int(dir.Fd()), ".", unix.O_TMPFILE|unix.O_WRONLY|unix.O_CLOEXEC, mode)
	if err != nil { // the filesystem doesn't support unnamed files
		return u.replace(name, func(temporary string) error { return u.addNamedFile(temporary, entry) })
	}

	f := os.NewFile(uintptr(fd), name)
	defer func() { err = errors.Join(err, f.Close()) }()

	if err := u.fill(f, entry); err != nil {
		return err
	}
	if err := setTime(f, entry.ModTime); err != nil {
		return err
	}

	// link gives the unnamed file a name in dir. It can't overwrite an existing file.
	link := func(name string) error {
		err := unix.Linkat(fd, "", int(dir.Fd()), path.Base(name), unix.AT_EMPTY_PATH)
		if err == nil || errors.Is(err, fs.ErrExist) {
			return err
		}
		// Before Linux 6.10, AT_EMPTY_PATH requires a privilege. Linking through /proc is slower, but works without it.
		return unix.Linkat(unix.AT_FDCWD, pathOf(f), int(dir.Fd()), path.Base(name), unix.AT_SYMLINK_FOLLOW)
	}

	err = link(name)
	if errors.Is(err, fs.ErrExist) {
		// Link the file under a temporary name, and rename it over the existing one.
		return u.replace(name, link)
	}
	return err
}

// setTime sets the access and modification times of an open file.
func setTime(f *os.File, t time.Time) error {
	times := []unix.Timespec{unix.NsecToTimespec(t.UnixNano()), unix.NsecToTimespec(t.UnixNano())}
	if err := unix.UtimesNanoAt(int(f.Fd()), "", times, unix.AT_EMPTY_PATH); err == nil {
		return nil
	}
	return os.Chtimes(pathOf(f), t, t) // for kernels before Linux 5.8
}

// pathOf returns a path that refers to an open file, even an unnamed one.
func pathOf(f *os.File) string {
	return "/proc/self/fd/" + strconv.Itoa(int(f.Fd()))
}

// openDir opens a directory and caches it until the next call with a different name. The caller must not close it.
func (u *unpacker) openDir(name string) (*os.File, error) {
	if u.dir != nil && u.dirName == name {
		return u.dir, nil
	}

	u.closeDir()
	dir, err := u.root.Open(name)
	if err != nil {
		return nil, err
	}
	u.dir = dir
	u.dirName = name
	return dir, nil
}
