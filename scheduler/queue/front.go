package queue

import (
	"cmp"
	"slices"
	"time"

	"berth/model"
	"berth/state"
)

// Pending holds the pending runs that one pass over the queue reads.
type Pending struct {
	Runs []*model.Run // oldest first

	// standIns marks the last run that was read from each group of identical runs, if the rest of the group was left
	// out. That run stands in for the unread ones.
	standIns map[*model.Run]bool
}

const (
	// groupDepth is how many of a user's identical runs Front returns.
	groupDepth = 16
	// maxWholeQueue is the largest number of pending runs for which Front returns all of them.
	maxWholeQueue = 500
)

// Whole returns all pending runs.
func Whole(view state.View) Pending { return Pending{Runs: slices.Collect(view.PendingRuns())} }

// Front returns the pending runs that could start next. Of a user's runs with the same request and the same reason for
// waiting, it returns only the oldest few. Its cost therefore depends on the number of distinct requests, not on the
// length of the queue.
//
// The exception is if that would leave out new runs, which haven't been placed or given a reason for waiting yet. Each
// of those needs a decision, so Front then returns all runs.
func Front(view state.View) Pending {
	front := frontOf(view, groupDepth)
	hidesNewRuns := func(r *model.Run) bool {
		return front.StandsForUnread(r) && r.Reason == model.ReasonWaitingForPlacement
	}
	if slices.ContainsFunc(front.Runs, hidesNewRuns) {
		return Whole(view)
	}
	return front
}

// HasRunsBehindFront reports whether so many runs are pending that Front may leave some out.
func HasRunsBehindFront(view state.View) bool { return view.CountPendingRuns() > maxWholeQueue }

// frontOf returns the oldest depth runs from each group of identical runs, or all runs if the queue is short.
func frontOf(view state.View, depth int) Pending {
	if !HasRunsBehindFront(view) {
		return Whole(view)
	}

	p := Pending{standIns: map[*model.Run]bool{}}
	for run, hasMore := range view.FirstPendingRuns(depth) {
		p.Runs = append(p.Runs, run)
		if hasMore {
			p.standIns[run] = true
		}
	}

	slices.SortFunc(p.Runs, func(a, b *model.Run) int {
		keyA := cmp.Or(a.QueueKey, a.ID)
		keyB := cmp.Or(b.QueueKey, b.ID)
		return cmp.Or(cmp.Compare(keyA, keyB), cmp.Compare(a.ID, b.ID))
	})
	return p
}

// StandsForUnread reports whether identical runs behind run were left out. Whatever is decided for run may apply to
// them too.
func (p Pending) StandsForUnread(run *model.Run) bool { return p.standIns[run] }

// Beginning returns at least the first count runs of the sorted queue, or all of it if it's shorter. isWhole reports
// whether the result is the entire queue.
func Beginning(view state.View, now time.Time, count int) (sorted []*model.Run, isWhole bool) {
	// Unread runs could belong anywhere after the run that stands in for them, so the order is only reliable up to the
	// first stand-in. Read more of each group until the reliable part has count runs.
	for depth := 2 * groupDepth; ; depth *= 4 {
		front := frontOf(view, depth)
		sorted = Sort(view, front.Eligible(view, now, nil))

		firstStandIn := slices.IndexFunc(sorted, front.StandsForUnread)
		if firstStandIn < 0 {
			return sorted, true
		}
		if reliable := sorted[:firstStandIn+1]; len(reliable) >= count {
			return reliable, false
		}
	}
}
