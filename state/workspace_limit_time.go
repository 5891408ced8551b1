package state

import (
	"fmt"
	"reflect"
	"time"

	"berth/internal/words"
	"berth/model"
)

// A workspace has two time limits: a max duration for every run, and an idle timeout, after which an unused run is
// stopped. model.Run.FollowWorkspace applies them to a run when the run is created, and again whenever its instance or
// the limits change.

// propagateTimeLimits applies w's changed time limits to its runs. A pending run takes both new limits. An active run
// takes only the new idle timeout, since an idle stop always comes with a warning, whereas a shorter max duration could
// stop the run without one. The caller gets a notice that names the runs whose limits became shorter.
func (t workspaceRules) propagateTimeLimits(w *model.Workspace) {
	var shorterMaxDuration, shorterIdleTimeout []string // instance names
	for _, old := range t.liveRuns(w.ID) {
		inst := instanceOfLatest(t, old)
		if inst == nil {
			continue
		}
		pendingOrStaying := old.Phase == model.PhasePending || isActiveAndNotStopping(old)
		if !pendingOrStaying {
			continue
		}

		// Start over from the instance's own settings, and cap them with the new limits.
		run := *old
		run.Spec.IdleTimeout = inst.Spec.IdleTimeout
		if run.Phase == model.PhasePending {
			run.Spec.MaxDuration = inst.Spec.MaxDuration
		}
		run.FollowWorkspace(w)

		// A user can suspend the idle timeout until KeptUntil, but not for longer than the new limit.
		if limit := w.Limits.IdleTimeout; limit != nil {
			run.KeptUntil = earliest(run.KeptUntil, t.at.Add(time.Duration(*limit)*time.Second))
		}
		if reflect.DeepEqual(&run, old) {
			continue
		}

		run.Revision++ // invalidates any placement that the scheduler based on the old settings
		if isShorterTime(run.Spec.MaxDuration, old.Spec.MaxDuration) {
			shorterMaxDuration = append(shorterMaxDuration, inst.Name)
		}
		if isShorterTime(run.Spec.IdleTimeout, old.Spec.IdleTimeout) && run.Phase.IsActive() {
			shorterIdleTimeout = append(shorterIdleTimeout, inst.Name)
		}

		t.storeWithNewTimeLimits(old, &run)
	}

	if len(shorterMaxDuration) > 0 {
		t.addNotice("the workspace's max duration now applies to these queued runs: " + shortList(shorterMaxDuration))
	}
	if len(shorterIdleTimeout) > 0 {
		t.addNotice("idle timeout shortened for these runs (those already idle will get a warning immediately): " +
			shortList(shorterIdleTimeout))
	}
}

// storeWithNewTimeLimits replaces old, which is pending or active, with run, which has different time limits.
func (t workspaceRules) storeWithNewTimeLimits(old, run *model.Run) {
	if run.Phase == model.PhasePending {
		// Guaranteed lets the run preempt others to get its workspace's guaranteed GPUs. With a different max
		// duration, that right must be checked again.
		if run.Spec.MaxDuration != old.Spec.MaxDuration {
			run.Guaranteed = false
		}
		t.runs.put(run)
		return
	}

	t.runs.changeActive(old, run)

	// If the run has already been warned that it's idle, warn it again with the new stop time.
	if run.Warnings.Of(model.ReasonIdle) != nil && !run.KeptUntil.Equal(old.KeptUntil) {
		t.runs.warnIdle(run)
	}
}

// isShorterTime reports whether time limit a is shorter than b. Both are in seconds, and 0 means no limit.
func isShorterTime(a, b int64) bool { return a != 0 && (b == 0 || a < b) }

// noteMaxDuration adds a notice for the caller who is starting inst, if the workspace's limit will shorten inst's max
// duration.
func (t runRules) noteMaxDuration(inst *model.Instance) {
	w := t.workspace(inst.Workspace)
	seconds := model.CapTime(inst.Spec.MaxDuration, w.Limits.MaxDuration)
	if seconds != inst.Spec.MaxDuration {
		t.addNotice(fmt.Sprintf("runs will stop after %s (max duration in workspace %s)",
			words.Seconds(seconds), w.Slug))
	}
}

// heldTime returns how long a run has held its resources as of the given time. If the run is a restart that took over
// the resources of earlier runs, their time is included.
func heldTime(run *model.Run, at time.Time) time.Duration {
	return time.Duration(run.EarlierHoldMS)*time.Millisecond + at.Sub(run.Times.Assigned)
}

// maxDurationGap returns why w's max duration doesn't apply to an active run. It returns the empty string if it does
// apply, or if w has no max duration.
func maxDurationGap(w *model.Workspace, run *model.Run) string {
	if run.Kind == model.KindExternal || !isActiveAndNotStopping(run) {
		return ""
	}
	if model.CapTime(run.Spec.MaxDuration, w.Limits.MaxDuration) == run.Spec.MaxDuration {
		return ""
	}
	return fmt.Sprintf("started before the %s max duration was set, so the limit won't apply until the next start. To stop a run now: berth stop NAME",
		words.Seconds(*w.Limits.MaxDuration))
}
