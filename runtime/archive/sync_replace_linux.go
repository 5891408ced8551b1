package archive

import (
	"errors"
	"os"
	"path"

	"golang.org/x/sys/unix"

	"berth/internal/platform"
)

// hasWriter reports whether any process has a file open or mapped for writing. It asks for a read lease (see fcntl(2)),
// which the kernel refuses in that case. It can't detect writers of a file that another user owns.
func hasWriter(root *os.Root, name string) bool {
	if info, err := root.Lstat(name); err != nil || !info.Mode().IsRegular() {
		return false
	}

	f, err := root.OpenFile(name, platform.ReadFlags, 0)
	if err != nil {
		return errors.Is(err, unix.EAGAIN)
	}
	defer f.Close() // releases the lease

	_, err = unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_RDLCK)
	return errors.Is(err, unix.EAGAIN)
}

// exchange swaps two entries in the same directory.
func exchange(root *os.Root, a, b string) error {
	return renameSibling(root, a, b, unix.RENAME_EXCHANGE, exchangeInSteps)
}

// renameIfFree renames an entry within its directory. It returns fs.ErrExist if the new name is taken.
func renameIfFree(root *os.Root, from, to string) error {
	return renameSibling(root, from, to, unix.RENAME_NOREPLACE, renameAfterCheck)
}

// renameSibling calls renameat2 on two entries in the same directory, or fallback if the filesystem rejects the flags.
func renameSibling(root *os.Root, from, to string, flags uint, fallback func(*os.Root, string, string) error) error {
	dir, err := root.Open(path.Dir(to))
	if err != nil {
		return err
	}
	defer dir.Close()

	err = unix.Renameat2(int(dir.Fd()), path.Base(from), int(dir.Fd()), path.Base(to), flags)
	if errors.Is(err, unix.EINVAL) {
		return fallback(root, from, to)
	}
	return err
}
