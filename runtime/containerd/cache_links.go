package containerd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"

	"golang.org/x/sys/unix"

	"berth/runtime"
)

// A job may replace a directory in ~/.cache with a symlink to its own volume. That link would dangle in every later
// job, which then couldn't create the directory. So such links are removed before a container gets the cache.

// cacheLabel holds the host directory that a container has mounted as its ~/.cache.
const cacheLabel = "berth.dev/cache-dir"

// maxCheckedEntries limits how many entries of each directory are checked for links, so that a huge cache can't delay
// a container's start.
const maxCheckedEntries = 10_000

// linkCleaner removes the symlinks that lead out of a cache from its top level and its mergedCacheDirs. Like cacheTree,
// it never follows a symlink.
type linkCleaner struct {
	target string          // the cache's mount point in the container
	mounts []runtime.Mount // the container's other mounts
	// isInUse reports whether another container is using the cache.
	isInUse func() (bool, error)
}

// clean removes the links from the directory name in parent. relDir is that directory's path relative to the top of the
// cache. If another container may still need one of the links, clean leaves it and returns an error.
func (l *linkCleaner) clean(parent int, name, relDir string) error {
	fd, err := unix.Openat(parent, name, unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil // a running container has just removed or replaced the directory
	}
	dir := os.NewFile(uintptr(fd), name)
	defer dir.Close()

	entries, _ := dir.ReadDir(maxCheckedEntries) // entries that can't be read are left alone
	for _, entry := range entries {
		relPath := path.Join(relDir, entry.Name())

		var err error
		switch {
		case entry.Type() == os.ModeSymlink:
			err = l.cleanLink(fd, relPath)
		case entry.IsDir() && slices.Contains(mergedCacheDirs, relPath):
			err = l.clean(fd, entry.Name(), relPath)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// cleanLink does the work of clean for the link at relPath, which is in dir.
func (l *linkCleaner) cleanLink(dir int, relPath string) error {
	name := path.Base(relPath)
	text := make([]byte, unix.PathMax)
	n, err := unix.Readlinkat(dir, name, text)
	if err != nil {
		return nil // a running container has just removed or replaced the link
	}
	if l.shouldKeep(relPath, string(text[:n])) {
		return nil
	}

	// Removing the link would take files away from the job that made it.
	inUse, err := l.isInUse()
	if err != nil {
		return err
	}
	if inUse {
		return fmt.Errorf("its symlink %.80q points outside the cache, and a running job may need it", relPath)
	}

	// Another container that's starting may have removed the link first.
	return ignoreNotExist(unix.Unlinkat(dir, name, 0))
}

// shouldKeep reports whether the link at relPath leads somewhere that doesn't belong to another job.
func (l *linkCleaner) shouldKeep(relPath, destination string) bool {
	if path.Dir(relPath) == "huggingface" && destination == divertedTokenPath(path.Base(relPath)) {
		return true
	}

	if !path.IsAbs(destination) {
		destination = path.Join(l.target, path.Dir(relPath), destination)
	}
	destination = path.Clean(destination)

	inShare := slices.ContainsFunc(l.mounts, func(m runtime.Mount) bool {
		return m.Share && isWithin(destination, path.Clean(m.Target))
	})
	return inShare || isWithin(destination, l.target)
}

// isCacheInUse reports whether a container that hasn't exited has the host directory source as its ~/.cache.
func (r *Runtime) isCacheInUse(ctx context.Context, source string) (bool, error) {
	records, err := r.client.ContainerService().List(ctx, fmt.Sprintf("labels.%q==%q", cacheLabel, source))
	if err != nil {
		return false, r.client.WrapError(err, "list containers")
	}

	for _, record := range records {
		container, err := r.Inspect(ctx, record.ID)
		if errors.Is(err, runtime.ErrNotFound) {
			continue // deleted in the meantime
		}
		if err != nil {
			return false, err
		}
		if container.State != runtime.StateExited {
			return true, nil
		}
	}
	return false, nil
}
