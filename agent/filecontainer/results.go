package filecontainer

import (
	"context"
	"errors"
	"sync"
	"time"

	"berth/agent/locks"
	"berth/internal/retry"
	"berth/model"
	"berth/runtime/resultfiles"
)

// This file reads a finished run's results (the files that it wrote to $BERTH_RESULTS) without starting a container.
// Small results come from a pack, which is a copy that the node keeps outside the volume, so the volume doesn't even
// have to be mounted. Other results are read directly from the mounted volume.

const (
	// packWait is how long Open waits for a run that has just finished to pack its results.
	packWait     = 2 * time.Second
	packInterval = 5 * time.Millisecond
	// postponeTime is how long the ID that Open returns stays valid if the mount was postponed.
	postponeTime = 2 * idleTime
	// maxReads limits the concurrent reads of one disk's results.
	maxReads = 32
)

// scanLimits keeps the index of a mounted disk's results to about 8 MB. Results with more files are read through a
// container, because starting one takes little time compared to copying that many files.
var scanLimits = resultfiles.Limits{Entries: 20_000}

var errTooManyReads = model.Errorf(model.CodeTooManyRequests,
	"too many concurrent downloads of these results (max %d)", maxReads).
	Advise("Try again when one finishes")

// postpone puts off mounting a disk if its results are packed, and reports whether it did. The disk is then mounted
// only when a request needs more than the pack.
func (s *Server) postpone(ctx context.Context, disk model.StoredDisk) bool {
	id := ID(disk.Volume)

	// A run that still holds the volume's lock may be about to write the pack, so wait briefly.
	retry.Poll(ctx, packInterval, packWait, func() (done bool) {
		// If the volume's file container is open, the lock is that container's and not a run's.
		heldByRun := s.cfg.Locks.IsLocked(locks.Volume(disk.Volume)) && !s.IsOpen(id)
		return !heldByRun || s.cfg.Packs.Has(disk.Volume)
	})
	if !s.cfg.Packs.Has(disk.Volume) {
		return false
	}

	s.postponed.Store(id, &disk)
	time.AfterFunc(postponeTime, func() { s.postponed.CompareAndDelete(id, &disk) })
	return true
}

// postponedDisk returns the disk with this ID if its mount was postponed, and nil otherwise.
func (s *Server) postponedDisk(id string) *model.StoredDisk {
	value, _ := s.postponed.Load(id)
	disk, _ := value.(*model.StoredDisk)
	return disk
}

// ReadResults calls read with the results of a disk that Open has opened. The results come from the pack if there is
// one, and otherwise from the mounted disk.
//
// resultfiles.ErrNeedsContainer means that the caller must fall back to Use, which reads the files through a running
// container. That's always the case if id belongs to a run's container rather than a file container, or if path is
// outside the results.
func (s *Server) ReadResults(
	ctx context.Context, id, path string, read func(context.Context, *resultfiles.Tree) error,
) error {
	if !IsFileContainer(id) || !resultfiles.Contains(path) {
		return resultfiles.ErrNeedsContainer
	}

	reads := s.countReads(id, 1)
	defer s.countReads(id, -1)
	if reads > maxReads {
		return errTooManyReads
	}

	if disk := s.postponedDisk(id); disk != nil {
		packed, err := s.cfg.Packs.Read(disk.Volume, func(t *resultfiles.Tree) error { return read(ctx, t) })
		if packed {
			return explainRead(ctx, err)
		}
	}

	// There's no pack, so read from the mounted disk.
	c, err := s.find(ctx, id)
	if err != nil {
		return err
	}

	return s.request(ctx, c, func(ctx context.Context) error { return c.readMountedResults(ctx, read) })
}

// readMountedResults calls read with the results on c's mounted disk, or returns resultfiles.ErrNeedsContainer.
func (c *container) readMountedResults(ctx context.Context, read func(context.Context, *resultfiles.Tree) error) error {
	// Another request has asked for the container to start, and may be changing the files through it.
	if c.needsStart.Load() {
		return resultfiles.ErrNeedsContainer
	}

	tree, err := c.results()
	if err != nil {
		// The container will copy what it can and report what it can't.
		return resultfiles.ErrNeedsContainer
	}

	// c.unanswered counts the callers that opened the disk and may still send a request. This caller is done, unless it
	// has to follow up with Use.
	err = read(ctx, tree)
	if !errors.Is(err, resultfiles.ErrNeedsContainer) {
		c.unanswered.Add(-1)
	}
	return explainRead(ctx, err)
}

// scanOnce returns the function for c.results. Its first call waits for c's disk to be mounted and indexes the results.
// Later calls return the same index or error.
func (c *container) scanOnce() func() (*resultfiles.Tree, error) {
	return sync.OnceValues(func() (*resultfiles.Tree, error) {
		<-c.mounted
		if c.ctx.Err() != nil {
			return nil, errClosed
		}
		return resultfiles.Scan(c.ctx, c.dir, c.disk.VolumePath, scanLimits)
	})
}

// countReads adds delta to the number of reads in progress for a disk, and returns the new number.
func (s *Server) countReads(id string, delta int) int {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.reads[id] += delta
	if s.reads[id] == 0 {
		delete(s.reads, id)
	}
	return s.reads[id]
}

// explainRead converts a read error to the API error that the user would have seen if berth-helper had read the files
// inside a container.
func explainRead(ctx context.Context, err error) error {
	switch {
	case err == nil, errors.Is(err, resultfiles.ErrNeedsContainer):
		return err
	case ctx.Err() != nil:
		return context.Cause(ctx)
	}
	return model.Errorf(model.CodeInvalid, "in the container: %v", err)
}
