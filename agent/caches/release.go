package caches

import (
	"context"
	"os"
	"path/filepath"
	"slices"

	"berth/internal/retry"
	"berth/runtime"
)

// Unmounting a cache drops its files from the page cache, so the next job would read its weights from the disk again.
// An unused cache therefore stays mounted, read-only. Like an unmounted one, it's safe from power cuts and takes only
// the space of its files. There's no time limit, because the kernel drops the pages whenever it needs the memory.

// maxMountedIdle is how many unused caches stay mounted. Each takes a loop device, and lengthens the mount table that's
// copied whenever a container starts.
const maxMountedIdle = 16

// releaseUnused makes the unused caches in list durable. The most recently used ones stay mounted, up to keepMounted.
func (s *Store) releaseUnused(ctx context.Context, list []runtime.Volume, keepMounted int) {
	unused := slices.DeleteFunc(slices.Clone(list), func(v runtime.Volume) bool {
		return !v.Mounted || s.isInUse(v.ID)
	})
	s.sortByLastUse(unused)

	for i, v := range unused {
		stayMounted := i < keepMounted
		released := v.ReadOnly && !isDirty(v.Path)
		if !released || !stayMounted {
			s.release(ctx, v, stayMounted)
		}
	}
}

// release marks a cache as clean, and makes it read-only or unmounts it. It does nothing if a run has started using the
// cache again.
func (s *Store) release(ctx context.Context, v runtime.Volume, stayMounted bool) {
	// Syncing is slow, so do it before taking the lock.
	err := s.cfg.Volumes.Sync(ctx, v.ID)

	s.withLock(ctx, func() {
		if s.isInUse(v.ID) {
			return
		}
		if isWritable(v) {
			s.touch(v.ID)
		}

		// A short run may have come and gone during the first sync. If none did, this one has nothing to write.
		if err == nil {
			err = s.cfg.Volumes.Sync(ctx, v.ID)
		}

		// If a sync failed, files may be truncated. In that case dirtyMarker stays, so that the next Acquire
		// replaces the cache.
		if err == nil && isDirty(v.Path) {
			err = os.Remove(filepath.Join(v.Path, dirtyMarker))
		}
		if err == nil && stayMounted {
			err = s.cfg.Volumes.RemountReadOnly(ctx, v.ID)
			if err == nil {
				return
			}
		}
		if err != nil {
			retry.Warn(s.cfg.Log, "failed to flush unused cache; unmounting it", err, "cache", v.ID)
		}

		if err := s.cfg.Volumes.Unmount(ctx, v.ID); err != nil {
			retry.Warn(s.cfg.Log, "failed to unmount unused cache", err, "cache", v.ID)
		}
	})
}
