package datadir

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"berth/internal/durablefile"
)

// Copy makes the new data directory match the original, which is the one that berthd used last. It doesn't change the
// original. Nothing may be using either directory.
//
// The operator may already have copied some or all of the files, for example with rsync. Copy skips those, but repairs
// what such a tool leaves out: later changes, holes and extended attributes. It can be interrupted and called again.
// It calls progress whenever it has done some work.
func (m *Move) Copy(ctx context.Context, progress func()) error {
	// The operator's copy includes the original's stamp, which shows when the copy was made.
	copied := readStamp(m.To)
	hasStamp := copied.ID != ""
	copiedWhileRunning := copied.PID != 0
	usedSinceCopy := copied != m.last.Stamp

	c := copier{
		from:     m.original,
		to:       m.To,
		outdated: hasStamp && (usedSinceCopy || copiedWhileRunning),
		links:    map[uint64]string{},
		step: func() error {
			progress()
			return ctx.Err()
		},
	}

	if err := c.emptyMountPoints(); err != nil {
		return err
	}
	if !m.HasOriginal() {
		return nil
	}

	// Write a stamp with the original's ID and a count of zero. If the copy is interrupted, that marks the directory
	// as an outdated copy, so that it's neither used nor mistaken for another cluster's.
	if !hasStamp {
		if err := writeJSON(filepath.Join(m.To, StampFile), stamp{ID: m.last.Stamp.ID}); err != nil {
			return err
		}
	}

	if err := c.copyChildren("."); err != nil {
		return err
	}
	if err := durablefile.SyncFilesystem(m.To); err != nil {
		return err
	}
	return writeJSON(filepath.Join(m.To, StampFile), m.last.Stamp)
}

// A copier copies one directory tree into another. Its methods take paths relative to both. It never follows a symlink
// in either tree, because the symlinks in unpacked container images can point anywhere.
type copier struct {
	from, to string
	outdated bool              // berthd has worked in the original since the operator copied it
	links    map[uint64]string // the first copy of each file that has several names, by inode
	aside    string            // the directory for files that are set aside, once there are any
	step     func() error      // reports progress, and returns an error if the copy should stop
}

// notCopied lists the top-level files that describe the data directory itself, rather than holding the node's data.
var notCopied = map[string]bool{"lock": true, "lost+found": true, StampFile: true}

func (c *copier) copyChildren(dir string) error {
	entries, err := os.ReadDir(filepath.Join(c.from, dir))
	if err != nil {
		return err
	}

	for _, entry := range entries {
		name := filepath.Join(dir, entry.Name())
		if notCopied[name] || entry.Type() == fs.ModeSocket {
			continue
		}
		if err := c.copyEntry(name); err != nil {
			return err
		}
	}
	return c.setAsideExtras(dir)
}

// emptyMountPoints sets aside any files in the new directory's mount points. They're there if the operator made the
// copy while volumes were mounted, and berthd won't mount a volume over existing files.
func (c *copier) emptyMountPoints() error {
	for _, pattern := range []string{"volumes/mounts/*", "volumes/caches/mounts/*"} {
		mountPoints, _ := fs.Glob(os.DirFS(c.to), pattern) // the pattern is valid
		for _, name := range mountPoints {
			if files, _ := os.ReadDir(filepath.Join(c.to, name)); len(files) == 0 {
				continue
			}
			if err := c.setAside(name); err != nil {
				return err
			}
		}
	}
	return nil
}

// setAsideExtras sets aside the files in dir that the copy has but the original doesn't. berthd deleted them after the
// copy was made, and an old Raft segment or volume must not come back.
//
// It does nothing if the copy is current, because then the operator may have begun to delete the original. It also
// leaves the top directory alone, since extra files there may not be berth's at all.
func (c *copier) setAsideExtras(dir string) error {
	if dir == "." || !c.outdated {
		return nil
	}

	entries, err := os.ReadDir(filepath.Join(c.to, dir))
	if err != nil {
		return err
	}
	for _, entry := range entries {
		name := filepath.Join(dir, entry.Name())
		_, err := os.Lstat(filepath.Join(c.from, name))
		if errors.Is(err, fs.ErrNotExist) {
			err = c.setAside(name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// setAside moves a file or directory in the copy to c.aside. It isn't deleted, because the data may exist nowhere
// else.
func (c *copier) setAside(name string) (err error) {
	if c.aside == "" {
		if c.aside, err = os.MkdirTemp(c.to, "before-move-"); err != nil {
			return err
		}
	}

	target := filepath.Join(c.aside, name)
	if err := os.MkdirAll(filepath.Dir(target), 0o700); err != nil {
		return err
	}
	return os.Rename(filepath.Join(c.to, name), target)
}

// copyEntry makes one file or directory tree in the copy match the original.
func (c *copier) copyEntry(name string) error {
	if err := c.step(); err != nil {
		return err
	}

	source := filepath.Join(c.from, name)
	target := filepath.Join(c.to, name)
	want, err := os.Lstat(source)
	if err != nil {
		return err
	}
	if want.IsDir() && isSameFile(source, c.to) {
		return nil // the new directory is inside the previous one
	}

	missing, err := c.clearMismatch(name, want)
	if err != nil {
		return err
	}
	if missing {
		if err := c.create(source, target, want); err != nil {
			return err
		}
	}

	if want.IsDir() {
		if err := c.copyChildren(name); err != nil {
			return err
		}
	}
	if err := copyAttributes(source, target, want); err != nil {
		return fmt.Errorf("copy the attributes of %s: %w", name, err)
	}
	return nil
}

// clearMismatch takes the copy's entry at name out of the way, unless it matches want, the original's entry. It
// reports whether the entry is now missing from the copy.
func (c *copier) clearMismatch(name string, want fs.FileInfo) (missing bool, err error) {
	target := filepath.Join(c.to, name)
	have, err := os.Lstat(target)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return true, nil
	case err != nil:
		return false, err
	case have.Mode().Type() != want.Mode().Type():
		return true, c.setAside(name)
	case !want.IsDir() && !isGoodCopy(have, want):
		return true, os.Remove(target)
	}
	return false, nil
}

func statOf(info fs.FileInfo) *syscall.Stat_t {
	stat, _ := info.Sys().(*syscall.Stat_t) // always that type on Linux
	return stat
}

// isGoodCopy reports whether a file has the size and time of its original, and takes about as much space. Without
// --sparse, rsync fills in a file's holes, and a volume's file is mostly holes.
func isGoodCopy(have, want fs.FileInfo) bool {
	const slackBlocks = 16 << 20 / 512 // 16 MiB, in stat's 512-byte blocks
	inflated := statOf(have).Blocks > 2*statOf(want).Blocks+slackBlocks
	return have.Size() == want.Size() && have.ModTime().Equal(want.ModTime()) && !inflated
}

// create creates target as a copy of source, without its attributes. A directory is created empty.
func (c *copier) create(source, target string, info fs.FileInfo) error {
	stat := statOf(info)
	switch info.Mode().Type() {
	case fs.ModeDir:
		return os.Mkdir(target, 0o700)
	case fs.ModeSymlink:
		destination, err := os.Readlink(source)
		if err != nil {
			return err
		}
		return os.Symlink(destination, target)
	case 0: // a regular file
		if stat.Nlink > 1 {
			if first := c.links[stat.Ino]; first != "" {
				return os.Link(first, target)
			}
			c.links[stat.Ino] = target
		}
		return c.copyContents(source, target, info.Size())
	}

	// Images contain pipes and devices, including the ones that mark a file as deleted in a layer.
	return os.NewSyscallError("mknod "+target, unix.Mknod(target, stat.Mode, int(stat.Rdev))) // #nosec G115 -- a device
}

// copyContents copies a regular file, and leaves holes wherever it has only zeros.
func (c *copier) copyContents(source, target string, size int64) (err error) {
	in, err := os.Open(source) // #nosec G304 -- in the data directory
	if err != nil {
		return err
	}
	defer in.Close()

	out, err := os.OpenFile(target, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600) // #nosec G304 -- as above
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()

	block := make([]byte, min(size, 256<<10))
	for offset := int64(0); offset < size; {
		if err := c.step(); err != nil {
			return err
		}

		offset, err = in.Seek(offset, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			break // the rest is a hole
		}
		if err != nil {
			return err
		}

		n, err := io.ReadFull(in, block[:min(int64(len(block)), size-offset)])
		if err != nil {
			return fmt.Errorf("read %s: %w", source, err)
		}
		allZeros := bytes.Count(block[:n], []byte{0}) == n
		if !allZeros {
			if _, err := out.WriteAt(block[:n], offset); err != nil {
				return err
			}
		}
		offset += int64(n)
	}
	return out.Truncate(size)
}

// copyAttributes copies a file's owner, mode, extended attributes and time, in that order. Changing the owner clears
// setuid bits and capabilities, and the time marks the copy as complete.
func copyAttributes(source, target string, info fs.FileInfo) error {
	stat := statOf(info)
	if isSameEntry(target, info) {
		return nil // a disk that's mounted in both directories
	}

	if err := os.Lchown(target, int(stat.Uid), int(stat.Gid)); err != nil {
		return err
	}
	if info.Mode().Type() != fs.ModeSymlink {
		if err := unix.Chmod(target, stat.Mode&0o7777); err != nil {
			return err
		}
	}
	if err := copyExtendedAttributes(source, target); err != nil {
		return err
	}

	modified := unix.NsecToTimespec(info.ModTime().UnixNano())
	return unix.UtimesNanoAt(unix.AT_FDCWD, target, []unix.Timespec{modified, modified}, unix.AT_SYMLINK_NOFOLLOW)
}

func isSameEntry(path string, info fs.FileInfo) bool {
	other, err := os.Lstat(path)
	return err == nil && os.SameFile(info, other)
}

// copyExtendedAttributes copies a file's extended attributes. Image layers use them to hide directories in lower
// layers, and to give programs capabilities.
func copyExtendedAttributes(source, target string) error {
	size, err := unix.Llistxattr(source, nil)
	if size == 0 || errors.Is(err, unix.ENOTSUP) {
		return nil
	}
	if err != nil {
		return err
	}

	const maxSize = 64 << 10 // the kernel's limit for a value, and for the list of names
	buffer := make([]byte, maxSize)
	if size, err = unix.Llistxattr(source, buffer); err != nil {
		return err
	}

	for name := range strings.SplitSeq(string(buffer[:size]), "\x00") {
		if name == "" || name == "security.selinux" { // the new disk has its own labels
			continue
		}
		n, err := unix.Lgetxattr(source, name, buffer)
		if err != nil {
			return err
		}
		if err := unix.Lsetxattr(target, name, buffer[:n], 0); err != nil {
			return fmt.Errorf("set %s: %w", name, err)
		}
	}
	return nil
}
