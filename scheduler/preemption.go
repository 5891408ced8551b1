package scheduler

import (
	"cmp"
	"slices"
	"time"

	"berth/model"
	"berth/state"
)

// A waiting run may stop preemptible runs with a lower priority, its victims. The search begins with all such runs of a
// host, and then spares each run whose end isn't needed.

// hasPreemptibleRuns reports whether an active run may be stopped for another run.
func (r *round) hasPreemptibleRuns() bool {
	return state.CountRuns(r.view, state.RunScope{}, state.RunsActive).Preemptible > 0
}

// startWithPreemption returns an immediate start, for which as few runs as possible are stopped; nil:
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
	if len(victims) == 0 || d.request.volume.hasFreeHost || !d.fitsOn(h.without(ending, victims)) {
		return nil
	}
	slices.SortStableFunc(victims, compareVictims)
	victims = spareVictims(victims, func(fewer []*allocation) bool { return d.fitsOn(h.without(ending, fewer)) })
	if len(victims) == 0 { // runs that end anyway make enough room
		return nil
	}
	e := h.newEarliestStart(h.without(ending, victims), d)
	e.start, e.byPreemption, e.maxVictimPriority = now, true, model.MinPriority
	for _, a := range victims {
		e.victims = append(e.victims, a.run.ID)
		e.maxVictimPriority = max(e.maxVictimPriority, a.run.Priority)
	}
	return e
}

// spareVictims removes each victim whose end the run doesn't need. Earlier victims in the slice are spared first.
func spareVictims(victims []*allocation, fits func(victims []*allocation) bool) []*allocation {
	for i := 0; i < len(victims); {
		if fewer := slices.Delete(slices.Clone(victims), i, i+1); fits(fewer) {
			victims = fewer
		} else {
			i++
		}
	}
	return victims
}

// compareVictims puts the runs that should be spared at the front: runs with a higher priority, then runs that were
// placed earlier.
func compareVictims(a, b *allocation) int {
	return cmp.Or(cmp.Compare(b.run.Priority, a.run.Priority), a.run.Times.Assigned.Compare(b.run.Times.Assigned))
}
