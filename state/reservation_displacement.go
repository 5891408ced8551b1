package state

import (
	"fmt"
	"time"

	"berth/internal/message"
	"berth/model"
	"berth/state/fit"
)

// A run is displaced, or "in the way", if it holds resources that someone else's reservation needs. A displaced run is
// first warned and then stopped.

// updateRuns warns or stops the runs that are in the way of a reservation, and withdraws the warnings of runs that no
// longer are. It reports whether it changed anything.
func (t calendarRules) updateRuns() (hasChanged bool) {
	isSeen, isInTheWay := map[string]bool{}, map[string]bool{} // by node, and by run
	for r := range Reservations(t) {
		for _, h := range r.Hosts {
			node := nodes.Get(t, "id", h.Node)
			if node == nil || isSeen[h.Node] {
				continue
			}
			isSeen[h.Node] = true
			for _, d := range CalendarOf(t, node).Displacements(t.at) {
				isInTheWay[d.Run] = true
				hasChanged = t.displace(runs.Get(t, "id", d.Run), d) || hasChanged
			}
		}
	}

	for run := range runs.Scan(t, "displaced") {
		if !isInTheWay[run.ID] {
			n := *run
			n.InTheWayOf = ""
			hasChanged = true
			t.runs.withdrawWarning(&n, model.ReasonReserved, "stop canceled: no longer blocking a reservation")
		}
	}
	return hasChanged
}

// displace warns or stops a run that is in the way of a reservation, and reports whether it did either. The run is
// warned right away, and again endWarning before the reservation starts. It is stopped early enough that its grace
// period (from SIGTERM to SIGKILL) is over when the reservation starts.
func (t calendarRules) displace(run *model.Run, d fit.Displacement) (hasChanged bool) {
	old := run.Warnings.Of(model.ReasonReserved)
	soonest := t.at.Add(model.PreemptWarningTime + stopGrace(run))
	if old != nil {
		soonest = earliest(soonest, old.EndsAt)
	}
	if d.At.Before(soonest) {
		d.At = soonest
	}

	w := model.Warning{
		Reason: model.ReasonReserved,
		EndsAt: d.At,
		Text:   message.New("reservation %s needs this run's resources on %s", d.For.Name, nodeName(t, run.Node)),
	}

	w.Message += ", so the run will be requeued" + describeGrace(run, stopGrace(run))
	if !t.at.Before(d.At.Add(-endWarning)) {
		w.Text = w.Advise("Save your work now")
	}

	due := !t.at.Before(d.At.Add(-stopGrace(run)))
	if due {
		w.EndsAt = t.at.Add(stopGrace(run))
	}

	n := *run
	n.Warnings = n.Warnings.With(w)
	n.InTheWayOf = d.For.ID
	announced := old != nil && old.Message == w.Message && run.InTheWayOf == d.For.ID && (due || old.EndsAt.Equal(w.EndsAt))
	if !announced {
		t.runs.warn(&n, w)
	}
	if due {
		t.runs.stop(&n, model.ReasonReserved, fmt.Sprintf("preempted by reservation %s, %s", d.For.Name, d.For.Period()))
	}
	return due || !announced
}

// displacedAt returns when Tick must stop a run for a reservation, or the zero time if the run isn't displaced.
func displacedAt(run *model.Run) time.Time {
	if run.Warnings.Of(model.ReasonReserved) == nil || !isActiveAndNotStopping(run) {
		return time.Time{}
	}
	return run.Warnings.Of(model.ReasonReserved).EndsAt.Add(-stopGrace(run))
}
