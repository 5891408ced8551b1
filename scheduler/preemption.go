package scheduler

import (
	"cmp"
	"slices"
	"time"

	"berth/model"
	"berth/state"
)

// A waiting run may stop preemptible runs with a lower priority, its victims. The search begins with the lowest priority,
// and adds higher priorities until the run would fit.

// hasPreemptibleRuns reports whether an active run may be stopped for another run.
func (r *round) hasPreemptibleRuns() bool {
	return state.CountRuns(r.view, state.RunScope{}, state.RunsActive).Preemptible > 0
}

// startWithPreemption returns an immediate start, for which as little work as possible is lost; nil:
// stopping runs doesn't help, or isn't necessary.
func (h *host) startWithPreemption(d *demand, now time.Time) *earliestStart {
	var ending, victims []*allocation
	for i := range h.forecast.allocations {
		switch a := &h.forecast.allocations[i]; {
		case a.run.IsPreemptibleBy(d.request.Workspace, d.request.Priority):
			victims = append(victims, a)
		case !a.endsBy.IsZero() && !a.endsBy.After(now):
			ending = append(ending, a)
		}
	}
	fits := func(victims []*allocation) bool { return d.fitsOn(h.without(ending, victims)) }
	if len(victims) == 0 || d.request.volume.hasFreeHost || !fits(victims) {
		return nil
	}
	slices.SortStableFunc(victims, func(a, b *allocation) int { return cmp.Compare(a.run.Priority, b.run.Priority) })
	for n := 1; n < len(victims); n++ {
		if victims[n].run.Priority > victims[n-1].run.Priority && fits(victims[:n]) {
			victims = victims[:n]
		}
	}
	victims = chooseVictims(now, victims, fits)
	if len(victims) == 0 { // runs that end anyway make enough room
		return nil
	}
	e := h.newEarliestStart(h.without(ending, victims), d)
	e.start, e.byPreemption, e.maxVictimPriority, e.victimCost = now, true, model.MinPriority, costOf(now, victims...)
	for _, a := range victims {
		e.victims = append(e.victims, a.run.ID)
		e.maxVictimPriority = max(e.maxVictimPriority, a.run.Priority)
	}
	return e
}
