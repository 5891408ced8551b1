package containerd

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// mergedCacheDirs are the directories in ~/.cache whose entries are independent downloads, so that the image's and the
// cache's can be shown side by side. Merging any other directory could mix two versions of an installation.
var mergedCacheDirs = []string{
	"huggingface", "huggingface/hub", "huggingface/datasets", "torch", "torch/hub", "torch/hub/checkpoints", "whisper", "clip",
}

// maxCacheEntries limits the entries of an image's ~/.cache and its mergedCacheDirs. Each takes a mount.
const maxCacheEntries = 256

// cacheTree prepares one container's mount of a cache. Running containers can change the cache meanwhile, so each call
// names a single entry of an open directory and follows no link.
type cacheTree struct {
	uid, gid int // on the host
	entries  int
}

func (t *cacheTree) prepare(staged, hidden string) error {
	return t.withDir(unix.AT_FDCWD, staged, func(top int) error {
		_ = t.withDir(top, "huggingface", t.divertTokens) // a job may have made it a link to somewhere else
		return t.showImage(top, hidden, "")
	})
}

// withDir opens a directory of the cache, which it creates if necessary and makes usable for the container's user.
func (t *cacheTree) withDir(parent int, name string, use func(dir int) error) error {
	_ = unix.Mkdirat(parent, name, 0o755) // Openat reports what matters
	dir, err := unix.Openat(parent, name, unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	if err := cmp.Or(unix.Fchown(dir, t.uid, t.gid), unix.Fchmod(dir, 0o755)); err != nil {
		return err
	}
	return use(dir)
}

// divertTokens keeps a Hugging Face login in the container's own memory, so that it doesn't reach jobs that weren't
// given the secret.
func (t *cacheTree) divertTokens(dir int) error {
	for _, name := range []string{"token", "stored_tokens"} {
		if _, err := unix.Readlinkat(dir, name, make([]byte, 1)); errors.Is(err, unix.EINVAL) {
			_ = unix.Unlinkat(dir, name, 0)
		}
		t.addLink(dir, name, "/dev/shm/.huggingface-"+name)
	}
	return nil
}

// addLink creates a link unless the name is taken.
func (t *cacheTree) addLink(dir int, name, target string) {
	if unix.Symlinkat(target, dir, name) == nil {
		_ = unix.Fchownat(dir, name, t.uid, t.gid, unix.AT_SYMLINK_NOFOLLOW)
	}
}

// showImage mounts each entry of the directory below in hidden on the entry of dir with the same name.
func (t *cacheTree) showImage(dir int, hidden, below string) error {
	names := firstNames(filepath.Join(hidden, below), maxCacheEntries+1)
	if t.entries += len(names); t.entries > maxCacheEntries {
		return fmt.Errorf("the image has more than %d entries there", maxCacheEntries)
	}

	for _, name := range names {
		entry := path.Join(below, name)
		source := filepath.Join(hidden, entry)
		info, err := os.Lstat(source)
		switch {
		case err != nil:
		case entry == "huggingface/hub/.locks", strings.HasSuffix(name, ".lock") && info.Size() == 0: // all jobs must lock the same files
		case !info.IsDir():
			// For jobs with other images, a dangling link is a missing file that they can create. An empty file would be a corrupt one.
			t.addLink(dir, name, ".cached-"+name)
			err = bindEntry(source, dir, name)
		case slices.Contains(mergedCacheDirs, entry) || len(firstNames(source, 1)) == 0:
			err = t.withDir(dir, name, func(inner int) error { return t.showImage(inner, hidden, entry) })
		default:
			err = t.withDir(dir, name, func(inner int) error { return bindEntry(source, inner, "") })
		}

		if err != nil {
			return fmt.Errorf("can't add the image's %.80q: %w", name, err)
		}
	}
	return nil
}

// bindEntry mounts source on an entry of dir, or on dir itself if name is empty. Either may be a link, which isn't followed.
func bindEntry(source string, dir int, name string) error {
	tree, err := unix.OpenTree(unix.AT_FDCWD, source, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_SYMLINK_NOFOLLOW)
	if err != nil {
		return err
	}
	defer unix.Close(tree)
	return unix.MoveMount(tree, "", dir, name, unix.MOVE_MOUNT_F_EMPTY_PATH|unix.MOVE_MOUNT_T_EMPTY_PATH)
}
