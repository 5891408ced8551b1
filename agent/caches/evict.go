package caches

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"berth/internal/retry"
	"berth/runtime"
)

const (
	collectInterval = 10 * time.Second    // how often Run looks for unused caches
	maxIdleTime     = 14 * 24 * time.Hour // how long an unused cache is kept
	maxIdleCaches   = 500                 // how many unused caches are kept
	stopTimeout     = 10 * time.Second    // how long Run keeps unmounting caches after it's told to stop
)

// usage is a snapshot of a node's caches.
type usage struct {
	all       []runtime.Volume
	idle      []runtime.Volume // the caches that no run is using
	budgetMiB int64            // the space that's left for idle and new caches
}

// measure lists the caches and works out their budget. Together they get half of the space that would be spare without
// them, up to MaxMiB.
func (s *Store) measure(ctx context.Context) (usage, error) {
	all, listErr := s.cfg.Volumes.List(ctx)
	promisedMiB, promisedErr := s.cfg.PromisedMiB(ctx)
	freeMiB, freeErr := s.cfg.FreeMiB()
	if err := errors.Join(listErr, promisedErr, freeErr); err != nil {
		return usage{}, err
	}

	u := usage{all: all}
	// The spare space is what's free and not promised to runs' volumes, plus what the caches occupy. A cache that's in
	// use can still grow, so it counts against the budget with its full size.
	spareMiB := freeMiB - promisedMiB
	var inUseMiB int64
	for _, v := range all {
		spareMiB += v.DiskMiB
		if s.isInUse(v.ID) {
			inUseMiB += v.SizeMiB
		} else {
			u.idle = append(u.idle, v)
		}
	}

	u.budgetMiB = min(s.cfg.MaxMiB, spareMiB/2) - inUseMiB
	return u, nil
}

// evictable returns the idle caches that should be deleted. The budget goes to the most recently used ones first, since
// they're the most likely to be needed again.
func (s *Store) evictable(u usage) (ids []string) {
	s.sortByLastUse(u.idle)
	for i, v := range u.idle {
		overBudget := v.DiskMiB > u.budgetMiB || i >= maxIdleCaches
		expired := time.Since(s.lastUse(v)) > maxIdleTime
		clearedByOwner := s.instructions.Load().IsCleared(v.ID)
		if overBudget || expired || clearedByOwner {
			ids = append(ids, v.ID)
			continue
		}
		u.budgetMiB -= v.DiskMiB
	}
	return ids
}

// evict deletes the given caches, except for any that a run has started using since they were chosen. The caller must
// hold s.lock.
func (s *Store) evict(ctx context.Context, ids []string) {
	unused := slices.DeleteFunc(ids, s.isInUse)
	for _, id := range unused {
		if err := s.remove(ctx, id); err != nil {
			retry.Warn(s.cfg.Log, "failed to delete unused cache; will retry", err, "cache", id)
		}
	}
}

// noBudget is a budget that even an empty cache exceeds.
const noBudget = -1

// trim evicts the caches that won't fit once something else takes up another incomingMiB of the disk. If it can't
// measure the caches, it deletes nothing.
func (s *Store) trim(ctx context.Context, incomingMiB int64) {
	diskFull := s.diskFull.Swap(false)

	list, _ := s.cfg.Volumes.List(ctx) // an error leaves the list empty, so nothing is deleted
	if len(list) == 0 || !s.cfg.IsReady() {
		return
	}

	u, err := s.measure(ctx)
	if err != nil {
		return
	}

	// The budget is half of the spare space, so it shrinks by half of the incoming amount.
	u.budgetMiB -= incomingMiB / 2
	if diskFull {
		u.budgetMiB = noBudget
	}

	if ids := s.evictable(u); len(ids) > 0 {
		s.withLock(ctx, func() { s.evict(ctx, ids) })
	}
}

// withLock calls work while holding s.lock. It does nothing if ctx is done before it gets the lock.
func (s *Store) withLock(ctx context.Context, work func()) {
	unlock, err := s.lock.Lock(ctx, "")
	if err != nil {
		return
	}
	defer unlock()
	work()
}

// Wake makes Run look for unused caches right away. Call it when a run has released its locks.
func (s *Store) Wake() { retry.Notify(s.wake) }

// EvictAll deletes every unused cache in the background. Call it when the disk is full.
func (s *Store) EvictAll() {
	s.diskFull.Store(true)
	s.Wake()
}

// Run releases and evicts unused caches until ctx is done. Then it unmounts them, so that they don't keep an operator
// from moving or unmounting the data directory.
func (s *Store) Run(ctx context.Context) {
	if s.cfg.Volumes == nil {
		return
	}
	for retry.Sleep(ctx, collectInterval, s.wake) {
		s.collect(ctx)
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()
	if list, err := s.cfg.Volumes.List(ctx); err == nil && s.cfg.IsReady() {
		s.releaseUnused(ctx, list, 0)
	}
}

// collect releases the caches that are no longer in use, returns their space to the scheduler, and evicts those that
// shouldn't be kept. If the caches can't be listed, it leaves all that to the next call.
func (s *Store) collect(ctx context.Context) {
	list, err := s.cfg.Volumes.List(ctx)
	if err != nil || !s.cfg.IsReady() {
		return
	}

	s.releaseUnused(ctx, list, maxMountedIdle)
	if _, err := s.cfg.Volumes.FreeReleased(ctx); err != nil {
		retry.Warn(s.cfg.Log, "failed to free the space of unmounted caches; will retry", err)
	}

	s.withLock(ctx, func() {
		// List the caches again, since one may have been mounted in the meantime.
		list, err := s.cfg.Volumes.List(ctx)
		if err != nil {
			return
		}
		// Ask the scheduler to set aside only the space of the caches in use. There's no need to wait for its answer.
		neededMiB := s.offeredMiB(s.inUseMiB(list))
		s.tryHold(s.instructions.Load(), neededMiB)
	})

	s.trim(ctx, 0)
}

// YieldTo wraps volumes so that mounting or receiving a volume first evicts caches to free up space for it.
func (s *Store) YieldTo(volumes runtime.Volumes) runtime.Volumes {
	if s.cfg.Volumes == nil {
		return volumes
	}
	return evictingVolumes{volumes, s}
}

// evictingVolumes is the wrapper that YieldTo returns.
type evictingVolumes struct {
	runtime.Volumes
	store *Store
}

func (v evictingVolumes) Mount(ctx context.Context, spec runtime.VolumeSpec) (string, error) {
	v.store.trim(ctx, 0) // PromisedMiB already accounts for a run's volume
	dir, err := v.Volumes.Mount(ctx, spec)
	if !errors.Is(err, runtime.ErrNoSpace) {
		return dir, err
	}

	// That wasn't enough, so free up more space and try once more.
	v.store.trim(ctx, spec.SizeMiB)
	return v.Volumes.Mount(ctx, spec)
}

func (v evictingVolumes) Receive(
	ctx context.Context, spec runtime.VolumeSpec, stream io.Reader, progress func(mib int64),
) error {
	v.store.trim(ctx, spec.SizeMiB)
	return v.Volumes.Receive(ctx, spec, stream, progress)
}
