package scheduler

import (
	"context"
	"slices"
	"time"

	"berth/model"
	"berth/scheduler/queue"
	"berth/state"
)

// wakeTopics lists the kinds of state change that may let a waiting run start.
var wakeTopics = []state.Topic{
	state.TopicRuns, state.TopicInstances, state.TopicNodes, state.TopicDevices,
	state.TopicVolumes, state.TopicBackups, state.TopicObsoleteFiles,
	state.TopicWorkspaces, state.TopicCluster, state.TopicMembers, state.TopicPrices, state.TopicReservations,
}

// waitForChange blocks until another round (a pass over the queue) might be able to place a waiting run. view is the
// state that the last round saw. waitForChange only returns an error if ctx is canceled.
func (l *Loop) waitForChange(ctx context.Context, view state.View, now time.Time) error {
	if view.Changed(wakeTopics...) { // a round is due already, so skip timeUntilDue, which reads the queue
		return ctx.Err()
	}

	// Most rounds only read the front of a long queue, so also wake up in time to read the rest.
	timeout, hasTimeout := timeUntilDue(view, now)
	if queue.HasRunsBehindFront(view) && (!hasTimeout || timeout > fullReadInterval) {
		timeout = fullReadInterval
		hasTimeout = true
	}

	waitCtx := ctx
	if hasTimeout {
		var cancel context.CancelFunc
		waitCtx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}

	_ = view.Wait(waitCtx, wakeTopics...) // a timeout just means that the next round is due
	return ctx.Err()
}

// overdueRetryDelay is the pause before the next round when a run is due according to the loop's clock, but not yet
// according to the time in the log.
const overdueRetryDelay = time.Second

// recheckInterval is the longest time between rounds while runs are waiting for resources. Rounds are needed even if
// nothing changes: whether resources are reserved for a run depends on how long it has waited (hold_gap.go), and the
// owners of the runs in its way get reminders.
const recheckInterval = 20 * time.Second

// timeUntilDue returns how long it will be until a waiting run might get a place without any change to the state. That
// can happen when a reserved place lapses, a delayed restart is due, borrowed GPUs must be given back, a failed volume
// move may be retried, or budgets reset at the end of the UTC day. ok is false if nothing is due.
func timeUntilDue(view state.View, now time.Time) (soonest time.Duration, ok bool) {
	// consider takes note of something that's due after left.
	consider := func(left time.Duration) {
		if left <= 0 {
			left = overdueRetryDelay
		}
		if !ok || left < soonest {
			soonest = left
			ok = true
		}
	}

	// Messages may advise a max duration that fits before a reservation. Wake up when that advice has to shrink.
	considerAdvice(view, now, consider)

	for _, r := range queue.Front(view).Runs {
		switch {
		case r.Reason == model.ReasonRestartBackoff:
			consider(r.NotBefore.Sub(now))
		case r.Reason == string(CodeWaitingForOtherPlace): // the run avoids the places where it has failed, for a while
			consider(timeUntilRetry(view.FailedPlaces(r), now))
		case r.Reason == string(CodeWaitingForBorrowedGPUs):
			consider(recheckInterval) // a run that was told to give the GPUs back may fail to stop
			if end := state.NextPreemptionEnd(view, now); !end.IsZero() {
				consider(end.Sub(now))
			}
		case needsRechecks(r):
			consider(recheckInterval)
		case model.Code(r.Reason).IsAdmission(): // a limit or a budget keeps the run waiting
			tomorrow := model.DayOf(now) + 1
			consider(tomorrow.Start().Sub(now))
		case r.Spec.VolumePath != "": // whatever the reason, a failed move of the run's volume may be retried
			if v := state.VolumeOf(view, r); v != nil && v.MoveFailure.RetryAt().After(now) {
				consider(v.MoveFailure.RetryAt().Sub(now))
			}
		}
	}
	return soonest, ok
}

// needsRechecks reports whether run is waiting for something that has to be checked every recheckInterval.
func needsRechecks(run *model.Run) bool {
	switch Code(run.Reason) {
	case CodeGangUnreachable, CodeWaitingForVolume, model.ReasonWaitingForKeptPlace, model.ReasonCrashLoop:
		return true
	}
	return slices.Contains(resourceWaits, Code(run.Reason))
}
