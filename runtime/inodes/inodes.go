// Package inodes keeps some of a volume's inodes for berth itself. Unlike a volume that's full of bytes, one without a
// free inode can't even be mounted in a container, because overlayfs creates files for that. ext4 can reserve blocks
// but not inodes, so a reserve is a directory of empty files at the top of the volume, where containers can't reach it.
package inodes

import (
	"os"
	"path"
	"strconv"

	"golang.org/x/sys/unix"
)

// A Reserve is a number of inodes that are kept for one purpose. Its methods take the directory at which a volume is
// mounted, and must not be called while a container is running on it.
//
// They return no errors. A reserve only matters once a volume has run out of inodes, and the work that needs them then
// reports its own failure.
type Reserve struct {
	dir   string
	count int
}

var (
	// ForSetup is for mounting a container's files, and for writing berth's own records. Its users fill it again.
	ForSetup = Reserve{dir: "inodes-setup", count: 32}
	// ForResults is for the directories of a job's results. It's separate, because those can use up all of it.
	ForResults = Reserve{dir: "inodes-results", count: 256}
)

// Fill takes as many of the reserve's missing inodes as the volume has free.
func (r Reserve) Fill(volume string) {
	root, err := os.OpenRoot(volume)
	if err != nil {
		return
	}
	defer func() { _ = root.Close() }() // only a handle

	// The files are created in order, so a reserve that has the last one is full.
	if _, err := root.Lstat(r.file(r.count - 1)); err == nil {
		return
	}

	_ = root.Mkdir(r.dir, 0o700) // it usually exists, and any other failure shows below
	for i := range r.count {
		// With O_EXCL, nothing that came with a volume from another node is opened.
		file, err := root.OpenFile(r.file(i), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if os.IsExist(err) {
			continue
		}
		if err != nil {
			return
		}
		_ = file.Close() // it's empty
	}
}

// Release frees the reserve's inodes, unless the volume has that many free already. It reports whether it did.
func (r Reserve) Release(volume string) bool {
	var stat unix.Statfs_t
	err := unix.Statfs(volume, &stat)
	unlimited := stat.Files == 0 // as on Btrfs
	if err != nil || unlimited || stat.Ffree >= uint64(r.count) {
		return false
	}

	root, err := os.OpenRoot(volume)
	if err != nil {
		return false
	}
	defer func() { _ = root.Close() }() // only a handle

	for i := r.count - 1; i >= 0; i-- {
		_ = root.Remove(r.file(i)) // the reserve may not be full
	}
	return true
}

// Borrow is like Release, and returns a function that takes the released inodes back.
func (r Reserve) Borrow(volume string) (giveBack func()) {
	if !r.Release(volume) {
		return func() {}
	}
	return func() { r.Fill(volume) }
}

func (r Reserve) file(i int) string { return path.Join(r.dir, strconv.Itoa(i)) }
