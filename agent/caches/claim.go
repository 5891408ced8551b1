package caches

import (
	"context"
	"errors"
	"reflect"
	"time"

	"berth/internal/retry"
	"berth/model"
	"berth/runtime"
)

// Caches share the node's disk with the volumes that the scheduler places, so the node has to claim space before it
// mounts a cache. The node reports the amount that it wants as HeldMiB. The scheduler confirms the claim by sending the
// same amount back as CacheInstructions.CountedMiB.

// claimTimeout limits how long claim waits for the scheduler's confirmation.
const claimTimeout = 10 * time.Second

var errNoAnswer = errors.New("timed out reserving its disk space")

// HeldMiB returns how much of the node's offered storage the scheduler must leave to caches.
func (s *Store) HeldMiB() int64 { return s.heldMiB.Load() }

// SetInstructions records the cluster's latest instructions for this node's caches. It doesn't block.
func (s *Store) SetInstructions(instructions model.CacheInstructions) {
	previous := s.instructions.Swap(&instructions)
	if !reflect.DeepEqual(previous, &instructions) {
		retry.Notify(s.instructionsChanged)
		s.Wake()
	}
}

// claim asks the scheduler to set aside space for caches that total totalMiB, and waits for it to confirm. It returns
// how much of that space the scheduler had already given to volumes. The caller must hold s.lock.
func (s *Store) claim(ctx context.Context, totalMiB int64) (excessMiB int64, err error) {
	mib := s.offeredMiB(totalMiB)
	if mib == 0 {
		return 0, nil
	}

	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()

	for {
		instructions := s.instructions.Load()
		confirmed := s.tryHold(instructions, mib)
		if confirmed {
			return instructions.ExcessMiB, nil
		}
		if !retry.Sleep(ctx, claimTimeout, s.instructionsChanged) {
			return 0, errNoAnswer
		}
	}
}

// tryHold reports whether the scheduler has set aside exactly mib for caches. If it hasn't, tryHold requests that
// amount. The caller must hold s.lock.
func (s *Store) tryHold(instructions *model.CacheInstructions, mib int64) bool {
	// Change heldMiB only once the scheduler has confirmed its current value. With several changes in flight, the
	// confirmation of an earlier claim for the same size could be mistaken for this one's.
	confirmedMiB := instructions.CountedMiB
	if !s.heldMiB.CompareAndSwap(confirmedMiB, mib) {
		return false // the last change is still waiting for confirmation
	}
	if confirmedMiB == mib {
		return true
	}

	s.cfg.Changed() // report the new amount to the scheduler
	return false
}

// holdWritable claims the space of the caches that may be in use. Otherwise a restarted agent's first report would
// tell the scheduler that this space is free.
func (s *Store) holdWritable() {
	if s.cfg.Volumes == nil {
		return
	}

	list, _ := s.cfg.Volumes.List(context.Background()) // if this fails, collect corrects the amount later
	var mib int64
	for _, v := range list {
		if isWritable(v) {
			mib += v.SizeMiB
		}
	}
	s.heldMiB.Store(s.offeredMiB(mib))
}

// offeredMiB returns how much of the node's offered storage is lost if caches take up takenMiB on disk.
func (s *Store) offeredMiB(takenMiB int64) int64 {
	if takenMiB == 0 {
		return 0
	}
	return s.cfg.OfferedMiB(takenMiB)
}

// inUseMiB returns the total size of the caches in list that runs are using.
func (s *Store) inUseMiB(list []runtime.Volume) (mib int64) {
	for _, v := range list {
		if s.isInUse(v.ID) {
			mib += v.SizeMiB
		}
	}
	return mib
}
