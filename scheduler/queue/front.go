package queue

import (
	"cmp"
	"slices"
	"time"

	"berth/model"
	"berth/state"
)

// Pending has the pending runs that a pass over the queue reads.
type Pending struct {
	Runs []*model.Run // oldest first
	// isBeforeUnread has the runs that stand for younger, equal runs, which are left out.
	isBeforeUnread map[*model.Run]bool
}

const (
	// groupDepth is the number of equal runs of a user that Front returns.
	groupDepth = 16
	// maxWholeQueue is the number of pending runs up to which Front returns them all.
	maxWholeQueue = 500
)

// Whole returns all pending runs.
func Whole(view state.View) Pending { return Pending{Runs: slices.Collect(view.PendingRuns())} }

// Front returns the pending runs that can start next: of the runs of a user that ask for the same and wait for the same
// reason, only the oldest. So the cost follows the number of different requests, and not the length of the queue.
// If many equal runs are new, Front returns all runs, because each new run needs a place or a reason.
func Front(view state.View) Pending {
	front := frontOf(view, groupDepth)
	if slices.ContainsFunc(front.Runs, func(r *model.Run) bool {
		return front.StandsForUnread(r) && r.Reason == model.ReasonWaitingForPlacement
	}) {
		return Whole(view)
	}
	return front
}

// HasRunsBehindFront reports whether so many runs are pending that Front may leave some out.
func HasRunsBehindFront(view state.View) bool { return view.CountPendingRuns() > maxWholeQueue }

func frontOf(view state.View, depth int) Pending {
	if !HasRunsBehindFront(view) {
		return Whole(view)
	}

	p := Pending{isBeforeUnread: map[*model.Run]bool{}}
	for run, hasMore := range view.FirstPendingRuns(depth) {
		if p.Runs = append(p.Runs, run); hasMore {
			p.isBeforeUnread[run] = true
		}
	}

	slices.SortFunc(p.Runs, func(a, b *model.Run) int {
		return cmp.Or(cmp.Compare(cmp.Or(a.QueueKey, a.ID), cmp.Or(b.QueueKey, b.ID)), cmp.Compare(a.ID, b.ID))
	})
	return p
}

// StandsForUnread reports whether equal runs behind a run are left out. What is decided for the run may hold for them too.
func (p Pending) StandsForUnread(run *model.Run) bool { return p.isBeforeUnread[run] }

// Beginning returns the beginning of the sorted queue, with at least a number of runs. isWhole says that no run follows.
func Beginning(view state.View, now time.Time, count int) (sorted []*model.Run, isWhole bool) {
	for depth := 2 * groupDepth; ; depth *= 4 {
		front := frontOf(view, depth)
		sorted = Sort(view, front.Eligible(view, now, nil))
		switch last := slices.IndexFunc(sorted, front.StandsForUnread); {
		case last < 0:
			return sorted, true
		case last+1 >= count:
			return sorted[:last+1], false
		}
	}
}
