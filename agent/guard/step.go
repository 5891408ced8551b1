package guard

import "fmt"

// action is the next thing to do to enforce a run's deadline.
type action int

const (
	actNone   action = iota
	actTerm          // write the notice file and send SIGTERM
	actKill          // send SIGKILL, including to processes that appear later
	actForget        // remove an old entry
)

// endedRetentionMS is how long an entry is kept after the run's last process exits, so that a restarted berthd can
// read the outcome.
const endedRetentionMS = 24 * 3600 * 1000

// step returns the action that's due for an entry. A run is sent SIGTERM at e.Term, if set, and SIGKILL from e.Kill
// on. If nothing is due, step returns actNone and how long to wait.
//
// Term and Kill are planned times. Termed, Killed and Emptied record when SIGTERM was sent, when SIGKILL was first
// sent, and when the last process was gone, and are 0 until then. All times are in milliseconds on the boot clock.
func step(e *Entry, now int64) (due action, wait int64) {
	if isEnded(e, now) {
		if e.Emptied != 0 && now >= e.Emptied+endedRetentionMS {
			return actForget, 0
		}
		return actKill, 0
	}

	termPending := e.Term != 0 && e.Termed == 0
	if !termPending {
		return actNone, e.Kill - now
	}
	if now < e.Term {
		return actNone, e.Term - now
	}
	return actTerm, 0
}

// isEnded reports whether the entry's SIGKILL has been sent or is due.
func isEnded(e *Entry, now int64) bool { return e.Killed != 0 || now >= e.Kill }

// ReplaceDeadline returns a run's entry with its deadline changed to d. If the old deadline has already passed, or
// there's an error, the entry is returned unchanged.
//
// stop is true when the run is being stopped (Client.Stop), and then there's never an error. Otherwise, it's an error
// to move the deadline earlier, or to extend one that has already passed.
func ReplaceDeadline(old *Entry, d *Deadline, stop bool, now int64) (Entry, error) {
	if d.Kill < old.Kill && !stop {
		return *old, fmt.Errorf("%w for run %s (current %d, requested %d)", ErrEarlier, d.Run, old.Kill, d.Kill)
	}
	if isEnded(old, now) {
		if d.Kill > old.Kill && !stop {
			return *old, fmt.Errorf("run %s: %w at %d and can't be moved to %d", d.Run, ErrEnded, old.Kill, d.Kill)
		}
		return *old, nil
	}

	// If the new SIGTERM time is later than the SIGTERM that was already sent, clear Termed so that it's sent again.
	next := Entry{Deadline: *d, Termed: old.Termed}
	if d.Term > old.Termed {
		next.Termed = 0
	}
	return next, nil
}
