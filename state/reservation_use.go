package state

import (
	"cmp"
	"slices"
	"time"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
	"berth/state/billing"
	"berth/state/fit"
	"berth/state/memdb"
)

// With a reservation, a cluster admin grants GPUs to its holder. So the limits on runs and GPUs at a time don't apply to
// a run that starts on the GPUs of its own active reservations. Such a run still counts for these limits, and they
// apply to all starts elsewhere. Budgets and all other admission rules apply to it as usual.

// ownReservedGPUs returns the GPUs that are reserved for a run's user at a time, and that the run could use.
func ownReservedGPUs(in memdb.Reader, run *model.Run, at time.Time) (all []*gpu.Device) {
	for r := range Reservations(in) {
		if !r.Covers(at) || !r.IsHeldBy(run.Workspace, run.User) {
			continue
		}
		for _, uuid := range reservedGPUs(r) {
			if d := devices.Get(in, "id", uuid); d != nil && fit.CheckHardware(&d.Info, &run.Resources) == 0 {
				all = append(all, d)
			}
		}
	}
	return all
}

// fitsInReservations reports whether the GPUs that are reserved for a run's user at a time are enough for the run and its
// gang, if no other run uses them.
func fitsInReservations(in memdb.Reader, run *model.Run, at time.Time) bool {
	needs, ranks, freeMilli := run.Resources.GPUMilli(), int64(0), map[string]int64{} // by node
	if needs == 0 {
		return false
	}
	for _, d := range ownReservedGPUs(in, run, at) {
		free := freeMilli[d.Node] + gpu.MilliPerDevice
		ranks = ranks + free/needs
		freeMilli[d.Node] = free % needs
	}
	return ranks >= int64(max(1, run.Size))
}

// isExemptFromLimits reports whether all GPUs of a run's place are reserved for its user. For a run without a place, it
// reports whether such a place exists.
func isExemptFromLimits(in memdb.Reader, run *model.Run, place []model.DeviceAllocation, at time.Time) bool {
	if len(place) == 0 {
		return fitsInReservations(in, run, at)
	}
	own := ownReservedGPUs(in, run, at)
	return !slices.ContainsFunc(place, func(a model.DeviceAllocation) bool {
		return !slices.ContainsFunc(own, func(d *gpu.Device) bool { return d.UUID == a.UUID })
	})
}

// hasRoomInReservations reports whether a new run fits on the GPUs that are reserved for its user, beside the runs of the
// holder there and the user's waiting interactive runs. Without this check, the user could queue any number of such runs.
func (t runRules) hasRoomInReservations(run *model.Run) bool {
	free := -CountRuns(t, RunScope{run.Workspace, run.User}, RunsWaiting).Resources.GPUMilli
	for _, d := range ownReservedGPUs(t, run, t.at) {
		free += gpu.MilliPerDevice
		for _, h := range d.Holders {
			if other := runs.Get(t, "id", h.Run); other != nil && isActiveAndNotStopping(other) {
				free -= int64(h.Milli)
			}
		}
	}
	return free >= run.Resources.GPUMilli()
}

// NeedsReservation reports whether a limit on runs or GPUs at a time lets a pending run, with its gang, start only on the
// GPUs of its own active reservations.
func (v View) NeedsReservation(run *model.Run, now time.Time) bool {
	var needs RunTotals
	needs.Add(&run.Resources, int64(max(1, run.Size)))
	return run.Phase == model.PhasePending && fitsInReservations(v, run, v.effectiveTime(now)) &&
		checkActiveLimits(v, v.Workspace(run.Workspace), run.User, needs, func(s RunScope) RunTotals { return CountRuns(v, s, RunsActive).RunTotals }) != nil
}

// withLaterReservation replaces the denial of a run that is too large for a limit, if the run can start in a later
// reservation. run may be nil.
func withLaterReservation(in memdb.Reader, denial *model.Error, run *model.Run, at time.Time) *model.Error {
	if run == nil {
		return denial
	}

	var first *model.Reservation
	for r := range Reservations(in) {
		isEarlier := r.From.After(at) && (first == nil || r.From.Before(first.From))
		if isEarlier && r.IsHeldBy(run.Workspace, run.User) && fitsInReservations(in, run, r.From) {
			first = r
		}
	}

	if first == nil {
		return denial
	}

	return model.Errorf(model.CodeConcurrency,
		"waiting for reservation %s (starts at %s): starting sooner would exceed a concurrency limit",
		first.Name, words.Time(first.From))
}

// FindObstacle says what will keep the holder from using all GPUs of a reservation to its end; empty: nothing is known.
func (m Costs) FindObstacle(r *model.Reservation) string {
	w := m.Workspace(r.Workspace)
	from := latestOf(r.From, m.at)
	var quote billing.Quote
	for _, h := range r.Hosts {
		for _, uuid := range h.GPUs {
			if d := m.Device(uuid); d != nil {
				quote.AddGPU(m, d, gpu.MilliPerDevice)
			}
		}
		quote.AddHost(m, h.Node, &model.Resources{CPUMilli: h.CPUMilli, MemoryMiB: h.MemoryMiB})
	}

	if denial := cmp.Or(checkBlocked(m, w, r.User), checkMonthlyRuns(m, admissionRequest{workspace: w, at: from}),
		m.CheckPeriod(w.ID, r.User, quote, from, r.Until)); denial != nil {
		return "the reservation can't be fully used: " + denial.Message
	}
	return ""
}
