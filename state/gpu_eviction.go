package state

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/state/memdb"
)

// EvictRuns stops runs because their GPUs are broken. The runs start again on other GPUs. The leader proposes only runs
// that would fit on other GPUs. A run stays if the fault policy, the state of its GPUs or the rate limit (evictionLimit)
// doesn't allow the eviction.
type EvictRuns struct {
	Runs []string `cbor:"1,keyasint"`
}

func (c *EvictRuns) apply(t *entryTx) error {
	limit := newEvictionLimit(t, t.at)
	for _, id := range c.Runs {
		run := runs.Get(t, "id", id)
		if run == nil || !wantsEviction(t, run) {
			continue
		}

		gpus := emptiedGPUs(t, run)
		if !limit.allowedAt(gpus).IsZero() {
			continue
		}

		limit.count(gpus, t.at)
		t.devices.markEmptied(gpus)
		t.runs.stop(run, model.ReasonGPUFailed, describeFault(t, faultyGPUsOfGang(t, run)[0])+"; restarting on another GPU")
	}
	return nil
}

// wantsEviction reports whether the fault policy moves a run from its faulty GPUs.
// The policy (OnFault) of the run has precedence over that of the host. Without both, a started run moves only if it is a
// job and its GPU is lost.
func wantsEviction(in memdb.Reader, run *model.Run) bool {
	inst := instanceOfLatest(in, run)
	node := nodes.Get(in, "id", run.Node)
	wanted := inst != nil && inst.Desired == model.DesiredRunning && inst.NextRun == ""
	if !wanted || !isActiveAndNotStopping(run) || node == nil || !node.Reachable {
		return false
	}

	gpus := faultyDevicesOf(in, run)
	own := run.Spec.OnFault
	host := node.Facts.OnFault
	switch {
	case len(gpus) == 0 || mayCauseGPUFaults(run, gpus) || host.AcceptsFaults(own) || !mayRunAgain(inst, run):
		return false
	case !hasStarted(run): // no new run starts on a faulty GPU
		return true
	case !gpus[0].Problem().Severity.IsBroken():
		return false
	case own != "":
		return own == model.FaultEvict
	case host != "":
		return host == model.FaultEvict
	}
	return run.Kind == model.KindJob && gpus[0].IsLost()
}

// mayCauseGPUFaults reports whether so many runs in a row had a broken GPU that the program may be the cause. gpus has the
// faulty GPUs of the run.
func mayCauseGPUFaults(run *model.Run, gpus []*gpu.Device) bool {
	return gpuFailuresUntil(run, gpus[0].FaultySince) >= maxGPUFailures
}

// mayRunAgain reports whether a run may start again after the failure of its GPU.
func mayRunAgain(inst *model.Instance, run *model.Run) bool {
	return !hasStarted(run) || RestartsAfterGPUFailure(inst, run)
}

// RestartsAfterGPUFailure reports whether a started run is retried if its GPU fails, which the restart policy treats
// like the loss of a node. The fault policy "evict" overrides the restart policy, but only if it was set for the run
// itself, and not for its workspace or its host.
func RestartsAfterGPUFailure(inst *model.Instance, run *model.Run) bool {
	return run.Spec.OnFault == model.FaultEvict && !run.InheritsOnFault || inst.RestartPolicy.WithDefault(inst.Kind).ShouldRestart(model.PhaseLost)
}

// faultyGPUsOfGang returns the faulty GPUs of a run, or of all runs of its gang, the most serious fault first.
func faultyGPUsOfGang(in memdb.Reader, run *model.Run) (gpus []*gpu.Device) {
	inst := instances.Get(in, "id", run.Instance)
	if inst == nil || inst.Group == "" {
		return faultyDevicesOf(in, run)
	}

	for _, rank := range gangRanks(in, inst) {
		run := runs.Get(in, "id", rank.Run)
		if !run.Phase.IsActive() { // the GPUs may belong to another run already
			continue
		}
		for _, d := range faultyDevicesOf(in, run) {
			if !slices.ContainsFunc(gpus, isSameDevice(d)) {
				gpus = append(gpus, d)
			}
		}
	}

	slices.SortStableFunc(gpus, compareFaults)
	return gpus
}

// faultyDevicesOf returns the GPUs of a run whose hardware or driver has a fault, the most serious fault first. For a
// MIG slice it returns the GPU.
func faultyDevicesOf(in memdb.Reader, run *model.Run) (faulty []*gpu.Device) {
	for _, a := range run.Devices {
		d := devices.Get(in, "id", a.UUID)
		if d == nil || d.Node != run.Node {
			continue
		}

		if parent := devices.Get(in, "id", d.Parent); parent != nil && parent.Node == d.Node && parent.Problem().Severity != "" {
			d = parent
		}
		if d.Problem().Severity != "" && !slices.Contains(faulty, d) {
			faulty = append(faulty, d)
		}
	}

	slices.SortStableFunc(faulty, compareFaults)
	return faulty
}

// compareFaults puts the most serious fault first.
func compareFaults(a, b *gpu.Device) int {
	rank := func(d *gpu.Device) int {
		switch {
		case d.IsLost():
			return 0
		case d.Problem().Severity.IsBroken():
			return 1
		}
		return 2
	}
	return cmp.Compare(rank(a), rank(b))
}

// runsOnFaultyGPUs returns the active runs that use faulty GPUs, in the order of their ids.
func runsOnFaultyGPUs(in memdb.Reader) (all []*model.Run) {
	for d := range devices.Scan(in, "faulty") {
		for _, h := range holdersOf(in, d) {
			if run := runs.Get(in, "id", h.Run); run != nil && run.Phase.IsActive() {
				all = append(all, run)
			}
		}
	}
	slices.SortFunc(all, func(a, b *model.Run) int { return strings.Compare(a.ID, b.ID) })
	return slices.Compact(all)
}

// EvictionPlan has the runs that leave their broken GPUs.
type EvictionPlan struct {
	Now     []string  // ids of the runs to evict now, one of each gang
	Waiting int       // number of runs that the limit delays
	Next    time.Time // when the limit allows the next eviction; zero: no run waits
}

// PlanEvictions returns the runs that leave their broken GPUs. canMove reports whether another place could hold a run.
func (v View) PlanEvictions(now time.Time, canMove func(*model.Run) bool) (plan EvictionPlan) {
	var limit *evictionLimit
	isPlanned := map[string]bool{} // by gang
	for _, run := range runsOnFaultyGPUs(v.txn) {
		if isPlanned[run.Group] || !wantsEviction(v.txn, run) || !canMove(run) {
			continue
		}

		isPlanned[run.Group] = run.Group != ""
		if limit == nil {
			limit = newEvictionLimit(v.txn, now)
		}

		gpus := emptiedGPUs(v.txn, run)
		if at := limit.allowedAt(gpus); !at.IsZero() {
			plan.Waiting++
			plan.Next = earliestKnown(plan.Next, at)
			continue
		}

		limit.count(gpus, now)
		plan.Now = append(plan.Now, run.ID)
	}
	return plan
}
