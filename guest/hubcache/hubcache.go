// Package hubcache links files from shared Hugging Face caches into a user's private cache. A single shared cache
// wouldn't work: anyone could poison a writable one, and a read-only one fails on every missing model.
//
// Only blobs, which are named by checksum, are linked. If a link dangles, the library downloads the blob.
package hubcache

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

var errTooMany = errors.New("links to the shared cache would use more than 10% of the free space. Use a larger --storage")

// Dir returns the cache directory that the huggingface_hub library would use, given this process's environment.
func Dir() string {
	cacheHome := cmp.Or(os.Getenv("XDG_CACHE_HOME"), "~/.cache")
	home := cmp.Or(os.Getenv("HF_HOME"), cacheHome+"/huggingface")
	dir := cmp.Or(os.Getenv("HF_HUB_CACHE"), os.Getenv("HUGGINGFACE_HUB_CACHE"), home+"/hub")
	if strings.HasPrefix(dir+"/", "~/") {
		dir = "${HOME}" + dir[1:]
	}
	return filepath.Clean(os.ExpandEnv(dir))
}

// Link adds a symlink to the directory cache for each blob that it's missing. shares are the directories of the shared
// caches. If a repository (a model or dataset) fails, Link continues with the others and returns the first error.
func Link(cache string, shares []string) error {
	if err := os.MkdirAll(cache, 0o777); err != nil {
		return err
	}
	var disk unix.Statfs_t
	if err := unix.Statfs(cache, &disk); err != nil {
		return err
	}

	// Use at most a tenth of the free blocks and inodes.
	l := linker{cache: cache, budget: int64(disk.Bavail / 10)}
	if disk.Files > 0 { // some filesystems have no inode limit
		l.budget = min(l.budget, int64(disk.Ffree/10))
	}
	return l.linkShares(shares)
}

// linker is the state of one call to Link.
type linker struct {
	cache string // the user's private cache

	// budget is how many more links and directories may be created. Each takes a block and an inode.
	budget int64
}

func (l *linker) linkShares(shares []string) error {
	var firstErr error

	// Link models first, because a single dataset can have enough files to use up the budget.
	for _, kind := range []string{"models--", "datasets--"} {
		for _, share := range shares {
			repositories, err := os.ReadDir(share)
			if firstErr == nil {
				firstErr = err
			}

			for _, repository := range repositories {
				name := repository.Name()
				if !strings.HasPrefix(name, kind) {
					continue
				}
				err := l.linkRepository(filepath.Join(share, name), filepath.Join(l.cache, name))
				if firstErr == nil {
					firstErr = err
				}
			}
		}
	}
	return firstErr
}

// linkRepository links the blobs of one shared model or dataset into its directory in the private cache.
func (l *linker) linkRepository(shared, private string) error {
	blobs, err := os.ReadDir(shared + "/blobs")
	if errors.Is(err, fs.ErrNotExist) { // the shared copy has only just started downloading
		return nil
	}
	if err != nil {
		return err
	}

	needed := countMissing(private, blobs)
	if needed > l.budget {
		return errTooMany
	}
	l.budget -= needed

	// Without a snapshots directory, huggingface_hub reports the cache as corrupted.
	if err := os.MkdirAll(private+"/blobs", 0o777); err != nil {
		return err
	}
	if err := os.MkdirAll(private+"/snapshots", 0o777); err != nil {
		return err
	}

	for _, blob := range blobs {
		if strings.Contains(blob.Name(), ".") {
			continue // an incomplete download
		}
		if err := linkBlob(shared+"/blobs/"+blob.Name(), private+"/blobs/"+blob.Name()); err != nil {
			return err
		}
	}
	return nil
}

// countMissing returns how many links and directories have to be created for a private repository.
func countMissing(private string, blobs []fs.DirEntry) (count int64) {
	names := []string{"", "/blobs", "/snapshots"}
	for _, blob := range blobs {
		names = append(names, "/blobs/"+blob.Name())
	}

	for _, name := range names {
		if _, err := os.Lstat(private + name); err != nil {
			count++
		}
	}
	return count
}

// linkBlob creates a symlink to a shared blob. It keeps whatever the user already has there, except for a dangling
// link, which is left behind when the share moves to a different path in the container.
func linkBlob(target, link string) error {
	if oldTarget, err := os.Readlink(link); err == nil && oldTarget != target {
		if _, err := os.Stat(link); errors.Is(err, fs.ErrNotExist) {
			_ = os.Remove(link) // if this fails, the dangling link is harmless
		}
	}

	if err := os.Symlink(target, link); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}
