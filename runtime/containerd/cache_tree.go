package containerd

import (
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// A cache is a volume that several containers share as ~/.cache. Mounting it hides the image's own ~/.cache, so
// cacheTree mounts the image's entries back on top of it. Those mounts are private to one container.

// mergedCacheDirs are the directories in ~/.cache whose entries are independent downloads, so a container can see the
// image's entries next to the cache's. Merging any other directory could mix two versions of an installation.
var mergedCacheDirs = []string{
	"huggingface", "huggingface/hub", "huggingface/datasets",
	"torch", "torch/hub", "torch/hub/checkpoints",
	"whisper", "clip",
}

// maxCacheEntries limits the number of entries in an image's ~/.cache and its mergedCacheDirs, since each needs a
// mount.
const maxCacheEntries = 256

// cacheTree prepares one container's mount of a cache. Running containers can change the cache at the same time, so
// every system call names a single entry in an open directory and never follows symlinks.
type cacheTree struct {
	uid, gid int // the container's user, as host IDs
	entries  int // how many of the image's entries have been seen
}

// prepare sets up the cache that's mounted at staged. hidden is the image's own cache directory.
func (t *cacheTree) prepare(staged, hidden string) error {
	return t.withDir(unix.AT_FDCWD, staged, func(top int) error {
		// Ignore errors, because a job may have replaced this directory with a file or a symlink.
		_ = t.withDir(top, "huggingface", t.divertTokens)
		return t.showImage(top, hidden, "")
	})
}

// withDir opens a directory in the cache and calls use with its file descriptor. It creates the directory if necessary,
// and makes the container's user its owner.
func (t *cacheTree) withDir(parent int, name string, use func(dir int) error) error {
	_ = unix.Mkdirat(parent, name, 0o755) // it may exist already, and Openat reports any other problem
	dir, err := unix.Openat(parent, name, unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(dir)

	if err := unix.Fchown(dir, t.uid, t.gid); err != nil {
		return err
	}
	if err := unix.Fchmod(dir, 0o755); err != nil {
		return err
	}
	return use(dir)
}

// divertTokens replaces Hugging Face's token files with symlinks into /dev/shm, which is private to each container.
// Otherwise, one job's login would leak to jobs that weren't given the secret.
func (t *cacheTree) divertTokens(dir int) error {
	for _, name := range []string{"token", "stored_tokens"} {
		// EINVAL means that the entry exists but isn't a symlink.
		if _, err := unix.Readlinkat(dir, name, make([]byte, 1)); errors.Is(err, unix.EINVAL) {
			_ = unix.Unlinkat(dir, name, 0)
		}
		t.addLink(dir, name, divertedTokenPath(name))
	}
	return nil
}

func divertedTokenPath(name string) string { return "/dev/shm/.huggingface-" + name }

// addLink creates a link unless the name is taken.
func (t *cacheTree) addLink(dir int, name, target string) {
	if err := unix.Symlinkat(target, dir, name); err == nil {
		_ = unix.Fchownat(dir, name, t.uid, t.gid, unix.AT_SYMLINK_NOFOLLOW)
	}
}

// showImage makes the image's cache entries visible by mounting each one over the entry with the same name in dir.
// hidden is the image's cache directory, and relDir is dir's path relative to the top of the cache.
func (t *cacheTree) showImage(dir int, hidden, relDir string) error {
	names := firstNames(filepath.Join(hidden, relDir), maxCacheEntries+1)
	t.entries += len(names)
	if t.entries > maxCacheEntries {
		return fmt.Errorf("the image has more than %d entries there", maxCacheEntries)
	}

	for _, name := range names {
		if err := t.showEntry(dir, hidden, relDir, name); err != nil {
			return fmt.Errorf("can't add the image's %.80q: %w", name, err)
		}
	}
	return nil
}

// showEntry does the work of showImage for the one entry called name.
func (t *cacheTree) showEntry(dir int, hidden, relDir, name string) error {
	entry := path.Join(relDir, name)
	source := filepath.Join(hidden, entry)
	info, err := os.Lstat(source)
	if err != nil {
		return err
	}

	// Skip the image's lock files, because all jobs must lock the same ones.
	isLockFile := strings.HasSuffix(name, ".lock") && info.Size() == 0
	if isLockFile || entry == "huggingface/hub/.locks" {
		return nil
	}

	// A file needs a mount point, so add a dangling link. Jobs with other images see it as a missing file that they can
	// create, whereas an empty file would look corrupt.
	if !info.IsDir() {
		t.addLink(dir, name, ".cached-"+name)
		return bindEntry(source, dir, name)
	}

	// Merge a directory entry by entry if that's safe, so that the cache's contents stay visible.
	if slices.Contains(mergedCacheDirs, entry) || !hasEntries(source) {
		return t.withDir(dir, name, func(inner int) error { return t.showImage(inner, hidden, entry) })
	}

	// Any other directory replaces the cache's as a whole.
	return t.withDir(dir, name, func(inner int) error { return bindEntry(source, inner, "") })
}

// bindEntry mounts source on an entry in dir, or on dir itself if name is empty. If the source or the entry is a
// symlink, it isn't followed.
func bindEntry(source string, dir int, name string) error {
	const flags = unix.OPEN_TREE_CLONE | unix.OPEN_TREE_CLOEXEC | unix.AT_SYMLINK_NOFOLLOW
	tree, err := unix.OpenTree(unix.AT_FDCWD, source, flags)
	if err != nil {
		return err
	}
	defer unix.Close(tree)

	return unix.MoveMount(tree, "", dir, name, unix.MOVE_MOUNT_F_EMPTY_PATH|unix.MOVE_MOUNT_T_EMPTY_PATH)
}
