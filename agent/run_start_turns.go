package agent

import (
	"slices"
	"sync"
	"time"

	"berth/internal/retry"
)

// longestTurn is how long a run may hold a start slot. After that, a slow start no longer counts against maxStarts.
const longestTurn = 5 * time.Second

// startTurns limits how many runs start at the same time, by handing out a fixed number of slots. If a hundred runs
// started together, the first would be ready no sooner than the last.
//
// A free slot goes to the user who currently holds the fewest, so that one user's many runs can't delay everyone
// else's. Each user's runs start in the order in which they arrived.
type startTurns struct {
	maxStarts int // number of slots

	mu    sync.Mutex
	queue []turn // in order of arrival
}

// turn is the queue entry for a run that holds a slot or is waiting for one.
type turn struct {
	runner *runner
	user   string
	// began is when the run got its slot, on the boot clock, or 0 while it's waiting.
	began time.Duration
}

// take reports whether a run of a user may go on with its start. If not, the runner calls take again when leave wakes
// the runner, or at the latest at askAgain (on the boot clock).
func (s *startTurns) take(r *runner, user string, now time.Duration) (ok bool, askAgain time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()

	at := slices.IndexFunc(s.queue, func(t turn) bool { return t.runner == r })
	if at < 0 {
		at = len(s.queue)
		s.queue = append(s.queue, turn{runner: r, user: user})
	}

	if s.queue[at].began != 0 {
		return true, 0
	}

	free, busy := s.maxStarts, map[string]int{} // busy has the number of turns of each user
	for _, t := range s.queue {
		if end := t.began + longestTurn; t.began != 0 && now < end {
			busy[t.user]++
			free--
			askAgain = earliest(askAgain, end)
		}
	}

	if !s.isAmongNext(at, free, busy) {
		// A run ahead in the queue may take a turn later. If that turn expires, nothing wakes this runner, so it asks
		// again after longestTurn at the latest.
		return false, earliest(askAgain, now+longestTurn)
	}

	s.queue[at].began = now
	return true, 0
}

// isAmongNext reports whether the waiting run s.queue[at] gets one of the free turns. busy has the number of current
// turns of each user; isAmongNext changes busy.
func (s *startTurns) isAmongNext(at, free int, busy map[string]int) bool {
	isNext := make([]bool, len(s.queue))
	for ; free > 0; free-- {
		next := -1
		for i, t := range s.queue {
			if t.began == 0 && !isNext[i] && (next < 0 || busy[t.user] < busy[s.queue[next].user]) {
				next = i
			}
		}

		if next < 0 || next == at {
			return next == at
		}

		isNext[next] = true
		busy[s.queue[next].user]++
	}
	return false
}

// leave removes r from the queue, which frees its slot if it has one, and wakes the waiting runners.
func (s *startTurns) leave(r *runner) {
	s.mu.Lock()
	defer s.mu.Unlock()

	i := slices.IndexFunc(s.queue, func(t turn) bool { return t.runner == r })
	if i < 0 {
		return
	}

	s.queue = slices.Delete(s.queue, i, i+1)
	for _, t := range s.queue {
		if t.began == 0 {
			retry.Notify(t.runner.wake)
		}
	}
}

// hasTurn acquires or releases the runner's start slot, as its next action requires, and reports whether the action
// can go ahead. If it can't, the runner should try again by retryAt.
func (r *runner) hasTurn(next verb, in *input) (ok bool, askAgain time.Duration) {
	turns := &r.agent.turns
	switch next {
	case doPrepare, doCreate:
		return turns.take(r, in.assignment.Owner, in.now)
	case doCheckDevices, doAskGoAhead, doAnnounceStart, doSetDeadline, doStart: // these actions neither need a turn nor end it
		return true, 0
	}

	// Any other action frees the slot, unless the run's volume and network are still being prepared in the background.
	if !in.preparing {
		turns.leave(r)
	}
	return true, 0
}
