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

	"berth/internal/platform"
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
	if u.edits != nil {
		stamp(f, entry.PAXRecords[originRecord])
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

// stampAttribute is the extended attribute that holds a file's stamp (see edits.go).
const stampAttribute = "user.berth.copied"

// stamp records a new file's size and modification time, and its origin if it's from another container. A failure only
// costs an unnecessary backup later.
func stamp(f *os.File, origin string) {
	if info, err := f.Stat(); err == nil {
		_ = unix.Fsetxattr(int(f.Fd()), stampAttribute, []byte(stampText(info, origin)), 0)
	}
}

func stampText(info fs.FileInfo, origin string) string {
	if origin == "" {
		return ResultVersion(info)
	}
	return ResultVersion(info) + " " + origin
}

// hasStamp reports whether a file is unchanged since it was stamped, and came from origin or from the user's machine.
func hasStamp(root *os.Root, name string, info fs.FileInfo, origin string) bool {
	if !info.Mode().IsRegular() {
		return false
	}
	f, err := root.OpenFile(name, platform.ReadFlags, 0)
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }() // nothing was written

	want := stampText(info, origin)
	got := make([]byte, len(want))
	n, err := unix.Fgetxattr(int(f.Fd()), stampAttribute, got)
	return err == nil && (string(got[:n]) == want || string(got[:n]) == ResultVersion(info))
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
