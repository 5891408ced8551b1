package state

import (
	"fmt"
	"time"

	"berth/internal/message"
	"berth/model"
	"berth/state/fit"
)

// A reservation sets aside GPUs for a user or workspace during a period of time. A run is displaced, or "in the way",
// if it holds resources that someone else's reservation needs. A displaced run is first warned and then stopped.

// updateRuns warns or stops the runs that are in the way of a reservation, and withdraws the warnings of runs that no
// longer are. It reports whether it changed anything.
func (t calendarRules) updateRuns() (changed bool) {
	// Check each node that has reservations, once.
	seen := map[string]bool{}     // keyed by node ID
	inTheWay := map[string]bool{} // keyed by run ID
	for r := range Reservations(t) {
		for _, reserved := range r.Nodes {
			node := nodes.Get(t, "id", reserved.Node)
			if node == nil || seen[reserved.Node] {
				continue
			}
			seen[reserved.Node] = true

			for _, d := range CalendarOf(t, node).Displacements(t.at) {
				inTheWay[d.Run] = true
				if t.displace(runs.Get(t, "id", d.Run), d) {
					changed = true
				}
			}
		}
	}

	// Withdraw the warnings of runs that are no longer in the way.
	for run := range runs.Scan(t, "displaced") {
		if !inTheWay[run.ID] {
			updated := *run
			updated.InTheWayOf = ""
			t.runs.withdrawWarning(&updated, model.ReasonReserved, "stop canceled: no longer blocking a reservation")
			changed = true
		}
	}
	return changed
}

// displacementDeadline returns when a displaced run must be gone. That's neededAt, when the reservation needs the run's
// resources, unless that would give the run too little notice, as when a reservation starts immediately or has just
// moved here from a broken GPU. oldWarning is the run's current warning, or nil.
func (t calendarRules) displacementDeadline(
	neededAt time.Time, grace time.Duration, oldWarning *model.Warning,
) time.Time {
	noticeEnds := t.at.Add(model.PreemptWarningTime + grace)
	if oldWarning != nil {
		noticeEnds = earliest(noticeEnds, oldWarning.EndsAt) // the notice period doesn't start over
	}
	if neededAt.Before(noticeEnds) {
		return noticeEnds
	}
	return neededAt
}

// displace warns or stops a run that is in the way of a reservation, and reports whether it did either. The run is
// warned right away, and again when the start of the reservation is endWarning away. It is stopped early enough that
// its grace period (from SIGTERM to SIGKILL) is over when the reservation starts.
func (t calendarRules) displace(run *model.Run, d fit.Displacement) (changed bool) {
	grace := stopGrace(run)
	oldWarning := run.Warnings.Of(model.ReasonReserved)
	deadline := t.displacementDeadline(d.At, grace, oldWarning)

	w := model.Warning{
		Reason: model.ReasonReserved,
		EndsAt: deadline,
		Text:   message.New("reservation %s needs this run's resources on %s", d.For.Name, nodeName(t, run.Node)),
	}
	w.Message += ", so the run will be requeued" + describeGrace(run, grace)
	w.IsFinal = !t.at.Before(deadline.Add(-endWarning))
	if w.IsFinal {
		w.Text = w.Advise("Save your work now")
	}

	stopNow := !t.at.Before(deadline.Add(-grace))
	if stopNow {
		w.EndsAt = t.at.Add(grace)
	}

	updated := *run
	updated.Warnings = updated.Warnings.With(w)
	updated.InTheWayOf = d.For.ID

	// Warn the owner again only if something has changed. The end time doesn't matter once the stop is due.
	sameWarning := oldWarning != nil && run.InTheWayOf == d.For.ID && !t.isNews(oldWarning.Message, w.Message)
	if sameWarning && t.env.IgnoresProse {
		sameWarning = oldWarning.IsFinal == w.IsFinal
	}
	announced := sameWarning && (stopNow || oldWarning.EndsAt.Equal(w.EndsAt))
	if !announced {
		t.runs.warn(&updated, w)
	}
	if stopNow {
		why := fmt.Sprintf("preempted by reservation %s, %s", d.For.Name, d.For.Period())
		t.runs.stop(&updated, model.ReasonReserved, why)
	}
	return stopNow || !announced
}

// displacedAt returns when Tick must stop a run for a reservation, or the zero time if the run isn't displaced.
func displacedAt(run *model.Run) time.Time {
	warning := run.Warnings.Of(model.ReasonReserved)
	if warning == nil || !isActiveAndNotStopping(run) {
		return time.Time{}
	}
	return warning.EndsAt.Add(-stopGrace(run))
}
