package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
	"berth/state/fit"
)

// A run's max duration is its time limit, and the scheduler relies on it. A short run can overtake a queued run, that
// is, start ahead of it (backfill). It can also use reserved GPUs until the reservation starts. That's why an active
// run can't always be extended.

// MaxDurationBlocker returns why the caller can't change an active run's max duration to the given number of seconds,
// or the empty string if the change is allowed. An extension is checked like a new start, and must not delay a queued
// run that this one has overtaken.
func (v View) MaxDurationBlocker(run *model.Run, seconds int64, by Caller, now time.Time) string {
	current := run.Spec.MaxDuration
	if seconds == current {
		return ""
	}
	changed := *run
	changed.Spec.MaxDuration = seconds

	// Shortening is allowed as long as there's still time to stop the run gracefully.
	if isShorterTime(seconds, current) {
		end := changed.LatestEnd()
		graceStart := end.Add(-changed.Spec.MaxDurationGrace())
		if !end.IsZero() && !graceStart.After(now) {
			return "the shorter limit would stop the run without a grace period"
		}
		return ""
	}

	// An extension costs the run's user more, so only they or a workspace manager may ask for one.
	if run.User != by.Principal && !roleOf(v, by, run.Workspace).IsManager() {
		return "the run was started by and is billed to " + run.User
	}

	// The run must be one that could start now.
	denial := checkBlocked(v, v.Workspace(run.Workspace), run.User)
	if denial == nil {
		denial = v.checkLimitsWithout(run, run) // the run doesn't count against itself
	}
	if denial != nil {
		return "the run wouldn't be allowed to start now (" + words.Reason(string(denial.Code)) + ")"
	}
	if r := v.findCrossedReservation(&changed, now); r != nil {
		return fmt.Sprintf("the run would overlap reservation %s, %s. Choose a max duration that ends before then",
			r.Name, r.Period())
	}

	// A run that was allowed to start ahead of others must not make them wait longer than planned.
	const retryAdvice = ". Try again once that run has started"
	// PlaceReserved means that the scheduler is keeping resources free for the waiting run.
	reservedOrLarger := func(waiting *model.Run) bool { return waiting.PlaceReserved || isLarger(waiting, run) }
	if run.IsBackfill && v.hasOvertaken(run, reservedOrLarger) {
		return "it was backfilled ahead of a queued run" + retryAdvice
	}
	anyRun := func(*model.Run) bool { return true }
	if run.IsPlacedByPriority && !by.isClusterAdmin() && v.hasOvertaken(run, anyRun) {
		return "it started ahead of a queued run because of its priority, so only a cluster admin can extend it" +
			retryAdvice
	}
	return ""
}

// findCrossedReservation returns a reservation that would displace some run only because an active run is being
// extended, or nil if there is none. extended is the active run with its new max duration.
func (v View) findCrossedReservation(extended *model.Run, now time.Time) *model.Reservation {
	c := CalendarOf(v, v.Node(extended.Node))
	if c == nil {
		return nil
	}

	// Compare the runs that would be displaced with and without the extension.
	before := c.Displacements(now)
	for i := range c.Runs {
		if c.Runs[i].Run == extended.ID {
			c.Runs[i] = occupantOf(v, extended, extended.Times.Assigned)
		}
	}

	for _, d := range c.Displacements(now) {
		if !slices.ContainsFunc(before, func(old fit.Displacement) bool { return old.Run == d.Run }) {
			return d.For
		}
	}
	return nil
}

// ExtensionCommand returns the CLI command that doubles an active run's max duration, as far as limits allow. It
// returns the empty string if the caller can't extend the run right now.
func (v View) ExtensionCommand(run *model.Run, by Caller, now time.Time) string {
	doubled := min(2*run.Spec.MaxDuration, model.LongestMaxDuration)
	seconds := model.CapTime(doubled, v.Workspace(run.Workspace).Limits.MaxDuration)
	if seconds <= run.Spec.MaxDuration {
		return ""
	}
	if run.Priority > 0 && !by.isClusterAdmin() {
		return ""
	}
	if v.MaxDurationBlocker(run, seconds, by, now) != "" {
		return ""
	}

	inst := v.Instance(cmp.Or(run.JobID(), run.Instance))
	return fmt.Sprintf("berth set %s --max-duration %s", inst.Name, words.Seconds(seconds))
}

// hasOvertaken reports whether the active run was placed ahead of a run that is still pending and for which matches
// returns true. A pending run only counts if it is waiting for hardware, or for a GPU limit that the active run also
// counts against.
func (v View) hasOvertaken(active *model.Run, matches func(waiting *model.Run) bool) bool {
	for waiting := range v.PendingRuns() {
		if waiting.Times.Created.After(active.Times.Assigned) || !matches(waiting) {
			continue
		}
		// An admission code means that the run is waiting because of a limit.
		waitsForHardware := !model.Code(waiting.Reason).IsAdmission()
		if waitsForHardware || v.waitsForGPUsOf(waiting, active) {
			return true
		}
	}
	return false
}

// waitsForGPUsOf reports whether the waiting run is held back by a workspace or cluster GPU limit that the active run
// counts against.
func (v View) waitsForGPUsOf(waiting, active *model.Run) bool {
	if active.Resources.GPUCount <= 0 {
		return false
	}

	needs := waiting.Resources.GPUMilli() * int64(max(1, waiting.Size))
	for _, limit := range activeLimitsOf(v, v.Workspace(waiting.Workspace), waiting.User) {
		sharedGPULimit := limit.Holds == "gpus" && !limit.IsPerUser()
		coversActive := limit.scope.Workspace == "" || limit.scope.Workspace == active.Workspace
		if !sharedGPULimit || !coversActive {
			continue
		}

		allowed := limit.value * milliPerUnit
		if needs > allowed {
			continue // the run exceeds the limit all by itself, so it isn't waiting for other runs
		}
		used := CountRuns(v, limit.scope, RunsActive).milli(limit.Limit)
		if used+needs > allowed {
			return true
		}
	}
	return false
}

// isLarger reports whether a needs more of some resource than b. If a is part of a gang (a group of runs that start
// together), it always counts as larger.
func isLarger(a, b *model.Run) bool {
	inGang := a.Size > 0
	if inGang {
		return true
	}

	// Resources include the values that a placed run's node filled in, and RequestedResources don't. a only counts as
	// larger if it's larger by both measures.
	if a.Resources.IsWithin(&b.Resources) {
		return false
	}
	return !a.RequestedResources().IsWithin(b.RequestedResources())
}

// runWarningDueAt returns when to warn a run that it is about to reach its max duration, or the zero time if no warning
// is needed.
func runWarningDueAt(r *model.Run) time.Time {
	end := r.LatestEnd()
	if end.IsZero() || r.Phase != model.PhaseRunning || r.Desired == model.RunDesiredStopped {
		return time.Time{}
	}

	// Don't warn a second time. Also skip the warning if a budget will stop the run sooner.
	if r.Warnings.Of(model.ReasonMaxDuration) != nil || r.Warnings.Of(model.ReasonAnyBudget) != nil {
		return time.Time{}
	}

	// Cap the notice at a tenth of the max duration. Otherwise short runs that will finish in time would be listed
	// as ending soon.
	notice := min(endWarning, maxDuration(r)/10)
	return end.Add(-r.Spec.MaxDurationGrace() - notice)
}

func maxDuration(r *model.Run) time.Duration {
	return time.Duration(r.Spec.MaxDuration) * time.Second
}

// warnOfMaxDuration warns a run's owner that it is about to reach its max duration.
func (t runRules) warnOfMaxDuration(r *model.Run) {
	t.warn(r, model.Warning{
		Reason: model.ReasonMaxDuration,
		EndsAt: r.LatestEnd(),
		Fix:    model.Fix{Command: t.view().ExtensionCommand(r, callerOf(r), t.at)},
		Text: message.New("max duration is %s%s",
			words.Seconds(r.Spec.MaxDuration), describeGrace(r, r.Spec.MaxDurationGrace())),
	})
}

// recordFrozenTime records how long an active run has been frozen on a full disk, which postpones its end.
func (t runRules) recordFrozenTime(id string, frozenMS int64) {
	if frozenMS <= 0 {
		return
	}
	run := runs.Get(t, "id", id)
	if frozenMS <= run.FrozenMS {
		return
	}

	updated := *run
	updated.FrozenMS = frozenMS

	// The run has as much time left as before, so its owner needs no second notification.
	if old := run.Warnings.Of(model.ReasonMaxDuration); old != nil {
		postponed := *old
		postponed.EndsAt = updated.LatestEnd()
		updated.Warnings = run.Warnings.With(postponed)
	}
	t.put(&updated)
}
