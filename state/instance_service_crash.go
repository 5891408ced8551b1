package state

import (
	"fmt"
	"time"

	"berth/internal/words"
	"berth/model"
)

// By default, a service that crashes goes to sleep, and the next request wakes it after a backoff. That way it heals
// itself, but doesn't hold GPUs or spend money on a crash loop while nobody is calling it.

// maxFailedStarts is the number of failed starts in a row after which a service stays off. A failed start is a run that
// fails before it's ready for requests.
//
// A crash after the service was ready doesn't count, and only lengthens the backoff. Otherwise a caller could turn the
// service off for everybody by repeating a request that crashes it.
const maxFailedStarts = 3

// failedStartDelays holds the minimum backoff after each number of failed starts in a row. It spreads the starts over
// long enough to outlast the restart of something that the service needs, such as a database.
var failedStartDelays = [maxFailedStarts]time.Duration{0, 20 * time.Second, 80 * time.Second}

// sleepAfterCrash handles a service's failed run, and reports whether it did. It leaves the run to the caller if the
// owner has chosen a restart policy that says what happens after a failure: never, on-failure or always.
func (t restarter) sleepAfterCrash(inst *model.Instance, ended *model.Run, policy model.RestartPolicy) bool {
	if !inst.Spec.IsService() || ended.Phase != model.PhaseFailed || policy.Mode != model.RestartOnLoss {
		return false
	}

	failedStarts := t.countFailedStarts(ended)
	neverWorked := failedStarts == ended.Attempt // Attempt is the number of runs so far
	switch {
	case neverWorked:
		// Leave the service off. Its command or settings are probably wrong, and a retry won't fix that.
	case failedStarts >= maxFailedStarts:
		t.giveUp(ended, fmt.Sprintf("%d starts in a row failed", maxFailedStarts))
	default:
		// Setting WakeAfter puts the service to sleep.
		_, delay := model.CountRestart(inst.Kind, ended.Restarts, resetsCounts(inst, ended))
		asleep := *ended
		asleep.WakeAfter = t.at.Add(max(delay, failedStartDelays[failedStarts]))
		t.runs.put(&asleep)
	}
	return true
}

// countFailedStarts returns how many consecutive runs, up to and including last, failed before they were ready.
func (t restarter) countFailedStarts(last *model.Run) (count int) {
	for run := last; run != nil && hasFailedToStart(run); run = runs.Get(t, "id", run.Replaces) {
		count++
	}
	return count
}

// hasFailedToStart reports whether a service's run failed before it was ready. A run that timed out in the queue never
// got to try.
func hasFailedToStart(run *model.Run) bool {
	return run.Phase == model.PhaseFailed && run.Times.Running.IsZero() && run.Reason != model.ReasonStartTimeout
}

// backOffAfterCrash makes next, which a request has just queued, wait out the backoff of the run that crashed. It also
// counts next as a restart, so that the backoff grows if it crashes too.
func (t restarter) backOffAfterCrash(inst *model.Instance, crashed, next *model.Run) {
	updated := *next
	updated.Restarts, _ = model.CountRestart(inst.Kind, crashed.Restarts, resetsCounts(inst, crashed))
	if !crashed.WakeAfter.After(t.at) {
		t.runs.put(&updated)
		return
	}

	updated.NotBefore = crashed.WakeAfter
	why := fmt.Sprintf("restarting at %s after run %d %s",
		words.ExactTime(crashed.WakeAfter), crashed.Attempt, describeCrash(crashed))
	t.runs.requeue(&updated, model.ReasonRestartBackoff, why)
}

// describeCrash says how a service's run failed.
func describeCrash(run *model.Run) string {
	if hasFailedToStart(run) {
		return "failed to start: " + run.Message
	}
	return "crashed: " + run.Message
}
