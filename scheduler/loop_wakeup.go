package scheduler

import (
	"context"
	"slices"
	"time"

	"berth/model"
	"berth/scheduler/queue"
	"berth/state"
)

// wakeTopics are the changes after which a waiting run may get a place.
var wakeTopics = []state.Topic{
	state.TopicRuns, state.TopicInstances, state.TopicNodes, state.TopicDevices, state.TopicVolumes, state.TopicBackups, state.TopicObsoleteFiles,
	state.TopicWorkspaces, state.TopicCluster, state.TopicMembers, state.TopicPrices, state.TopicReservations,
}

// waitForChange waits until a waiting run may get a place. view is the state of the last round.
func (l *Loop) waitForChange(ctx context.Context, view state.View, now time.Time) error {
	if view.Changed(wakeTopics...) { // avoids timeUntilDue, which reads the queue
		return ctx.Err()
	}

	wait := ctx
	d, ok := timeUntilDue(view, now)
	if queue.HasRunsBehindFront(view) && (!ok || d > wholeInterval) {
		d = wholeInterval
		ok = true
	}

	if ok {
		var cancel context.CancelFunc
		wait, cancel = context.WithTimeout(ctx, d)
		defer cancel()
	}

	_ = view.Wait(wait, wakeTopics...)
	return ctx.Err()
}

// overdueRetryDelay is the pause before the next round if a run is due by the loop's clock, but not yet by the
// time in the log.
const overdueRetryDelay = time.Second

// recheckInterval is the longest time between two rounds while runs wait for resources. Reserved places begin and end
// as time passes (hold_gap.go), and the owners of the runs in the way are reminded.
const recheckInterval = 20 * time.Second

// timeUntilDue returns when a waiting run may get a place without any change: when a reserved place may have ended, at
// the next delayed restart, when a run must give back GPUs that are guaranteed to another workspace (borrowed GPUs), after
// a failed move, or at the end of the UTC day, when budgets start again.
func timeUntilDue(view state.View, now time.Time) (d time.Duration, ok bool) {
	consider := func(left time.Duration) {
		if left <= 0 {
			left = overdueRetryDelay
		}
		if !ok || left < d {
			d = left
			ok = true
		}
	}

	// Messages of waiting runs suggest a max duration that ends before a reservation. That advice gets out of date.
	considerAdvice(view, now, consider)
	for _, r := range queue.Front(view).Runs {
		switch {
		case r.Reason == model.ReasonRestartBackoff:
			consider(r.NotBefore.Sub(now))
		case r.Reason == string(CodeWaitingForOtherPlace):
			consider(timeUntilRetry(view.FailedPlaces(r), now))
		case r.Reason == string(CodeWaitingForBorrowedGPUs):
			consider(recheckInterval) // a run that was told to give the GPUs back may fail to stop
			if end := state.NextPreemptionEnd(view, now); !end.IsZero() {
				consider(end.Sub(now))
			}
		case slices.Contains(resourceWaits, Code(r.Reason)), r.Reason == string(CodeGangUnreachable),
			r.Reason == model.ReasonWaitingForKeptPlace, r.Reason == string(CodeWaitingForVolume), r.Reason == model.ReasonCrashLoop:
			consider(recheckInterval)
		case model.Code(r.Reason).IsAdmission(): // a limit or a budget keeps the run waiting
			consider((model.DayOf(now) + 1).Start().Sub(now))
		case r.Spec.VolumePath != "":
			if v := state.VolumeOf(view, r); v != nil && v.MoveFailure.RetryAt().After(now) {
				consider(v.MoveFailure.RetryAt().Sub(now))
			}
		}
	}
	return d, ok
}
