package agent

import (
	"slices"
	"sync"
	"time"

	"berth/internal/retry"
)

// maxSlotTime is how long a run may hold a start slot. After that, a slow start no longer counts against maxStarts.
const maxSlotTime = 5 * time.Second

// startLimiter limits how many runs start at the same time, by handing out a fixed number of slots. If a hundred runs
// started together, they'd compete for the host, and the first would be ready no sooner than the last.
//
// A free slot goes to the user who currently holds the fewest, so that one user's many runs can't delay everyone
// else's. Each user's runs start in the order in which they arrived.
type startLimiter struct {
	maxStarts int // number of slots

	mu    sync.Mutex
	queue []startEntry // in order of arrival
}

// startEntry is the queue entry for a run that holds a slot or is waiting for one.
type startEntry struct {
	runner *runner // the goroutine that manages the run
	user   string
	// acquiredAt is when the run got its slot, on the boot clock, or 0 while it's waiting.
	acquiredAt time.Duration
}

func (e startEntry) isWaiting() bool { return e.acquiredAt == 0 }

// tryAcquire queues r if it's new, and reports whether it holds a slot. If it doesn't, the runner should try again when
// it's woken, or at retryAt on the boot clock, whichever comes first.
func (l *startLimiter) tryAcquire(r *runner, user string, now time.Duration) (ok bool, retryAt time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()

	index := l.indexOf(r)
	if index < 0 {
		index = len(l.queue)
		l.queue = append(l.queue, startEntry{runner: r, user: user})
	}
	if !l.queue[index].isWaiting() {
		return true, 0
	}

	// Count the slots in use, and find when the first of them expires.
	free := l.maxStarts
	heldByUser := map[string]int{}
	for _, entry := range l.queue {
		expiresAt := entry.acquiredAt + maxSlotTime
		if !entry.isWaiting() && now < expiresAt {
			heldByUser[entry.user]++
			free--
			retryAt = earliest(retryAt, expiresAt)
		}
	}

	if !l.isAmongNext(index, free, heldByUser) {
		// Retry within maxSlotTime at the latest. A run that's ahead in the queue may yet take a slot, and when a slot
		// expires instead of being released, nothing wakes the waiting runners.
		return false, earliest(retryAt, now+maxSlotTime)
	}

	l.queue[index].acquiredAt = now
	return true, 0
}

// indexOf returns r's position in the queue, or -1 if it isn't queued.
func (l *startLimiter) indexOf(r *runner) int {
	return slices.IndexFunc(l.queue, func(entry startEntry) bool { return entry.runner == r })
}

// isAmongNext reports whether the waiting run at l.queue[index] would get a slot if all the free ones were handed out
// now. It modifies heldByUser, which counts the slots that each user holds.
func (l *startLimiter) isAmongNext(index, free int, heldByUser map[string]int) bool {
	chosen := make([]bool, len(l.queue))
	for range free {
		// Choose the waiting run whose user holds the fewest slots. The earliest arrival wins a tie.
		next := -1
		for i, entry := range l.queue {
			if !entry.isWaiting() || chosen[i] {
				continue
			}
			if next < 0 || heldByUser[entry.user] < heldByUser[l.queue[next].user] {
				next = i
			}
		}

		if next < 0 {
			return false
		}
		if next == index {
			return true
		}

		chosen[next] = true
		heldByUser[l.queue[next].user]++
	}
	return false
}

// release removes r from the queue, which frees its slot if it has one, and wakes the waiting runners.
func (l *startLimiter) release(r *runner) {
	l.mu.Lock()
	defer l.mu.Unlock()

	i := l.indexOf(r)
	if i < 0 {
		return
	}

	l.queue = slices.Delete(l.queue, i, i+1)
	for _, entry := range l.queue {
		if entry.isWaiting() {
			retry.Notify(entry.runner.wake)
		}
	}
}

// updateStartSlot acquires or releases the runner's start slot, depending on the kind of action that comes next, and
// reports whether that action can go ahead. If it can't, the runner should try again by retryAt.
func (r *runner) updateStartSlot(next verb, in *input) (ok bool, retryAt time.Duration) {
	limiter := &r.agent.startLimiter
	switch next {
	case doPrepare, doCreate:
		// These are the steps of a start that put load on the host.
		return limiter.tryAcquire(r, in.assignment.Owner, in.now)
	case doCheckDevices, doAskGoAhead, doAnnounceStart, doSetDeadline, doStart:
		// These steps don't need a slot, but a run that has one keeps it.
		return true, 0
	}

	// Any other action frees the slot, unless the run's volume and network are still being prepared in the background.
	if !in.preparing {
		limiter.release(r)
	}
	return true, 0
}
