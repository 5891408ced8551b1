package guard

import "fmt"

// action is what to do for an Entry, the stored deadline of one run. In an Entry, Term and Kill are the planned times of
// SIGTERM and SIGKILL. Termed and Killed say when the signals were sent, and Emptied when the last process ended. All
// times are ms on the boot clock.
type action int

const (
	actNone   action = iota
	actTerm          // write the file Deadline.Notice and send SIGTERM
	actKill          // send SIGKILL, also to processes that appear later
	actForget        // remove an old entry
)

// endedRetentionMS is how long an entry is kept after the end of the last process,
// so that a restarted daemon can read the outcome.
const endedRetentionMS = 24 * 3600 * 1000

// step returns the action that is due now, or actNone and the time in ms until the
// next action.
func step(e *Entry, now int64) (due action, wait int64) {
	switch {
	case isEnded(e, now) && e.Emptied != 0 && now >= e.Emptied+endedRetentionMS:
		return actForget, 0
	case isEnded(e, now):
		return actKill, 0
	case e.Term != 0 && e.Termed == 0 && now >= e.Term:
		return actTerm, 0
	case e.Term != 0 && e.Termed == 0:
		return actNone, e.Term - now
	}
	return actNone, e.Kill - now
}

func isEnded(e *Entry, now int64) bool { return e.Killed != 0 || now >= e.Kill }

// ReplaceDeadline returns the entry of a run with a new deadline. stop allows an
// earlier deadline. An entry whose deadline was reached doesn't change.
func ReplaceDeadline(old *Entry, d *Deadline, stop bool, now int64) (Entry, error) {
	switch {
	case d.Kill < old.Kill && !stop:
		return *old, fmt.Errorf("%w for run %s (current %d, requested %d)", ErrEarlier, d.Run, old.Kill, d.Kill)
	case isEnded(old, now) && d.Kill > old.Kill && !stop:
		return *old, fmt.Errorf("run %s: %w at %d and can't be moved to %d", d.Run, ErrEnded, old.Kill, d.Kill)
	case isEnded(old, now):
		return *old, nil
	}

	next := Entry{Deadline: *d, Termed: old.Termed}
	if d.Term > old.Termed {
		next.Termed = 0
	}
	return next, nil
}
