package state

import (
	"slices"
	"time"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
	"berth/state/billing"
	"berth/state/fit"
	"berth/state/memdb"
)

// A reservation sets aside GPUs for its holder, a user or workspace. A cluster admin has already approved that use, so
// concurrency limits (on runs and GPUs) don't block a run that starts on GPUs currently reserved for its user. The run
// still counts toward those limits, which continue to apply to runs that start elsewhere. Budgets and all other
// admission rules apply as usual.

// ownReservedGPUs returns the GPUs that are reserved for run's user at the given time and that suit the run.
func ownReservedGPUs(in memdb.Reader, run *model.Run, at time.Time) (own []*gpu.Device) {
	for r := range Reservations(in) {
		if !r.Covers(at) || !r.IsHeldBy(run.Workspace, run.User) {
			continue
		}
		for _, uuid := range reservedGPUs(r) {
			if d := devices.Get(in, "id", uuid); d != nil && fit.CheckHardware(&d.Info, &run.Resources) == 0 {
				own = append(own, d)
			}
		}
	}
	return own
}

// fitsInReservations reports whether the GPUs reserved for run's user at the given time would be enough for the run,
// assuming that no other run is using them. If the run is one rank (member) of a multi-node gang, all ranks must fit.
func fitsInReservations(in memdb.Reader, run *model.Run, at time.Time) bool {
	milliPerRank := run.Resources.GPUMilli()
	if milliPerRank == 0 {
		return false
	}

	// Count how many ranks fit, in thousandths of a GPU. Add one GPU at a time to its node's remainder, and take out as
	// many ranks as possible. Each node has its own remainder, because a rank can't span nodes.
	var ranks int64
	leftoverMilli := map[string]int64{} // keyed by node ID
	for _, d := range ownReservedGPUs(in, run, at) {
		free := leftoverMilli[d.Node] + gpu.MilliPerDevice
		ranks += free / milliPerRank
		leftoverMilli[d.Node] = free % milliPerRank
	}
	return ranks >= int64(max(1, run.Size))
}

// isExemptFromLimits reports whether every GPU in place, the run's allocation, is reserved for run's user. That exempts
// the run from concurrency limits. If place is empty, it reports whether the run could get such GPUs.
func isExemptFromLimits(in memdb.Reader, run *model.Run, place []model.DeviceAllocation, at time.Time) bool {
	if len(place) == 0 {
		return fitsInReservations(in, run, at)
	}

	own := ownReservedGPUs(in, run, at)
	for _, a := range place {
		if !slices.ContainsFunc(own, func(d *gpu.Device) bool { return d.UUID == a.UUID }) {
			return false
		}
	}
	return true
}

// hasFreeReservedGPUs reports whether a new run fits on the GPUs reserved for its user, after subtracting the runs
// already on them and the user's queued interactive runs. Without this check, the user could queue any number of runs.
func (t runRules) hasFreeReservedGPUs(run *model.Run) bool {
	var freeMilli int64
	for _, d := range ownReservedGPUs(t, run, t.at) {
		freeMilli += gpu.MilliPerDevice
		for _, h := range d.Holders {
			if other := runs.Get(t, "id", h.Run); other != nil && isActiveAndNotStopping(other) {
				freeMilli -= int64(h.Milli)
			}
		}
	}

	queued := CountRuns(t, RunScope{Workspace: run.Workspace, User: run.User}, RunsWaiting)
	freeMilli -= queued.Resources.GPUMilli
	return freeMilli >= run.Resources.GPUMilli()
}

// NeedsReservation reports whether a concurrency limit keeps a pending run and its gang from starting anywhere but on
// the GPUs currently reserved for its user.
func (v View) NeedsReservation(run *model.Run, now time.Time) bool {
	if run.Phase != model.PhasePending || !fitsInReservations(v, run, v.effectiveTime(now)) {
		return false
	}

	var needs RunTotals
	needs.Add(&run.Resources, int64(max(1, run.Size)))
	held := func(scope RunScope) RunTotals { return CountRuns(v, scope, RunsActive).RunTotals }
	return checkActiveLimits(v, v.Workspace(run.Workspace), run.User, needs, held) != nil
}

// withLaterReservation refines the denial of a run that is too large for a limit. If the run could start in an upcoming
// reservation, it returns a new denial that names the reservation. Otherwise it returns denial itself. run may be nil.
func withLaterReservation(in memdb.Reader, denial *model.Error, run *model.Run, at time.Time) *model.Error {
	if run == nil {
		return denial
	}

	var soonest *model.Reservation
	for r := range Reservations(in) {
		startsSooner := r.From.After(at) && (soonest == nil || r.From.Before(soonest.From))
		if startsSooner && r.IsHeldBy(run.Workspace, run.User) && fitsInReservations(in, run, r.From) {
			soonest = r
		}
	}
	if soonest == nil {
		return denial
	}

	return model.Errorf(model.CodeConcurrency,
		"waiting for reservation %s (starts at %s): starting sooner would exceed a concurrency limit",
		soonest.Name, words.Time(soonest.From))
}

// FindObstacle explains what will keep r's holder from using all the reserved GPUs for the whole period, such as a
// budget running out. It returns the empty string if no obstacle is known.
func (m Costs) FindObstacle(r *model.Reservation) string {
	w := m.Workspace(r.Workspace)
	from := latestOf(r.From, m.at)

	// Work out the hourly price of using the whole reservation.
	var quote billing.Quote
	for _, reserved := range r.Nodes {
		for _, uuid := range reserved.GPUs {
			if d := m.Device(uuid); d != nil {
				quote.AddGPU(m, d, gpu.MilliPerDevice)
			}
		}
		quote.AddHost(m, reserved.Node, &model.Resources{CPUMilli: reserved.CPUMilli, MemoryMiB: reserved.MemoryMiB})
	}

	denial := checkBlocked(m, w, r.User)
	if denial == nil {
		denial = checkMonthlyRuns(m, admissionRequest{workspace: w, at: from})
	}
	if denial == nil {
		denial = m.CheckPeriod(w.ID, r.User, quote, from, r.Until)
	}
	if denial != nil {
		return "the reservation can't be fully used: " + denial.Message
	}
	return ""
}
