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

const claimTimeout = 10 * time.Second

var errNoAnswer = errors.New("timed out reserving its disk space")

// HeldMiB returns how much of the node's offered storage the scheduler must leave to caches.
func (s *Store) HeldMiB() int64 { return s.heldMiB.Load() }

// SetOrders passes on the cluster's latest orders. It doesn't block.
func (s *Store) SetOrders(o model.CacheOrders) {
	if !reflect.DeepEqual(s.orders.Swap(&o), &o) {
		retry.Notify(s.answered)
		s.Wake()
	}
}

// claim waits until the scheduler counts caches of totalMiB, and returns how much of that it had already given to
// volumes. The caller holds s.turn.
func (s *Store) claim(ctx context.Context, totalMiB int64) (excessMiB int64, err error) {
	mib := s.offeredMiB(totalMiB)
	if mib == 0 {
		return 0, nil
	}

	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()

	for {
		if o := s.orders.Load(); s.hold(o, mib) {
			return o.ExcessMiB, nil
		}
		if !retry.Sleep(ctx, claimTimeout, s.answered) {
			return 0, errNoAnswer
		}
	}
}

// hold reports whether the scheduler counts mib, and otherwise asks it to. Only one change is under way at a time, or
// the answer to an earlier claim of the same size could pass for this one's. The caller holds s.turn.
func (s *Store) hold(o *model.CacheOrders, mib int64) bool {
	if !s.heldMiB.CompareAndSwap(o.CountedMiB, mib) {
		return false
	}
	if o.CountedMiB != mib {
		s.cfg.Changed()
	}
	return o.CountedMiB == mib
}

// holdMounted keeps a restarted agent's first report from giving away the space of caches in use.
func (s *Store) holdMounted() {
	if s.cfg.Volumes == nil {
		return
	}
	list, _ := s.cfg.Volumes.List(context.Background()) // collect tries again
	var mib int64
	for _, v := range list {
		if v.Mounted {
			mib += v.SizeMiB
		}
	}
	s.heldMiB.Store(s.offeredMiB(mib))
}

func (s *Store) offeredMiB(takenMiB int64) int64 {
	if takenMiB == 0 {
		return 0
	}
	return s.cfg.OfferedMiB(takenMiB)
}

func (s *Store) inUseMiB(list []runtime.Volume) (mib int64) {
	for _, v := range list {
		if s.isInUse(v.ID) {
			mib += v.SizeMiB
		}
	}
	return mib
}
