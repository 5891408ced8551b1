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

// To evict a run is to stop it because one of its GPUs is faulty, so that it starts again on other GPUs. The leader
// picks the runs with PlanEvictions and proposes EvictRuns. Whether a run may be evicted depends on its fault policy
// (OnFault, set on the run or its node), and on a cluster-wide rate limit (evictionLimit).

// EvictRuns stops runs whose GPUs are broken, so that they start again on other GPUs. The leader proposes only runs
// that would fit elsewhere. A run is left alone if its fault policy, the state of its GPUs or the evictionLimit doesn't
// allow the eviction.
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
		allowedNow := limit.allowedAt(gpus).IsZero()
		if !allowedNow {
			continue
		}

		limit.count(gpus, t.at)
		t.devices.markEmptied(gpus)

		worst := faultyGPUsOfGang(t, run)[0] // sorted with the most serious fault first
		t.runs.stop(run, model.ReasonGPUFailed, describeFault(t, worst)+"; restarting on another GPU")
	}
	return nil
}

// wantsEviction reports whether the fault policy calls for moving a run off its faulty GPUs. The run's OnFault takes
// precedence over its node's. If neither is set, a started run moves only if it's a job and its GPU is lost.
func wantsEviction(in memdb.Reader, run *model.Run) bool {
	// Eviction is pointless if no new run would follow this one, or if a replacement is already on its way.
	inst := instanceOfLatest(in, run)
	if inst == nil || inst.Desired != model.DesiredRunning || inst.NextRun != "" {
		return false
	}
	node := nodes.Get(in, "id", run.Node)
	if node == nil || !node.Reachable || !isActiveAndNotStopping(run) {
		return false
	}

	faulty := faultyDevicesOf(in, run)
	if len(faulty) == 0 || mayCauseGPUFaults(run, faulty) {
		return false
	}

	runPolicy := run.Spec.OnFault
	nodePolicy := node.Facts.OnFault
	if nodePolicy.AcceptsFaults(runPolicy) || !canRunAgain(inst, run) {
		return false
	}

	if !hasStarted(run) {
		return true // nothing new may start on a faulty GPU, and no work is lost
	}
	worst := faulty[0]
	if !worst.Problem().Severity.IsBroken() {
		return false // the GPU needs repair, but still works
	}
	if policy := cmp.Or(runPolicy, nodePolicy); policy != "" {
		return policy == model.FaultEvict
	}
	return run.Kind == model.KindJob && worst.IsLost()
}

// mayCauseGPUFaults reports whether so many attempts in a row have hit a broken GPU that the workload may be the cause.
// gpus holds the run's faulty devices, as returned by faultyDevicesOf, and must not be empty.
func mayCauseGPUFaults(run *model.Run, gpus []*gpu.Device) bool {
	return gpuFailuresUntil(run, gpus[0].FaultySince) >= maxGPUFailures
}

// canRunAgain reports whether a run would be retried after its GPU failed.
func canRunAgain(inst *model.Instance, run *model.Run) bool {
	return !hasStarted(run) || RestartsAfterGPUFailure(inst, run)
}

// RestartsAfterGPUFailure reports whether a started run is retried if its GPU fails. The restart policy treats that
// like losing a node. The fault policy "evict" overrides the restart policy, but only if it was set on the run itself
// rather than on its workspace or node.
func RestartsAfterGPUFailure(inst *model.Instance, run *model.Run) bool {
	if run.Spec.OnFault == model.FaultEvict && !run.InheritsOnFault {
		return true
	}
	return inst.RestartPolicy.WithDefault(inst.Kind).ShouldRestart(model.PhaseLost)
}

// faultyGPUsOfGang is like faultyDevicesOf, but if the run is one rank of a multi-node job (a gang), it covers the runs
// of all ranks.
func faultyGPUsOfGang(in memdb.Reader, run *model.Run) (gpus []*gpu.Device) {
	inst := instances.Get(in, "id", run.Instance)
	if inst == nil || inst.Group == "" {
		return faultyDevicesOf(in, run)
	}

	for _, rank := range gangRanks(in, inst) {
		rankRun := runs.Get(in, "id", rank.Run)
		if !rankRun.Phase.IsActive() {
			continue // its GPUs may already belong to another run
		}
		for _, d := range faultyDevicesOf(in, rankRun) {
			if !slices.ContainsFunc(gpus, isSameDevice(d)) {
				gpus = append(gpus, d)
			}
		}
	}

	slices.SortStableFunc(gpus, compareFaults)
	return gpus
}

// faultyDevicesOf returns the run's devices that have a hardware or driver fault, most serious first. If a MIG slice's
// GPU has a fault, it returns the GPU instead of the slice.
func faultyDevicesOf(in memdb.Reader, run *model.Run) (faulty []*gpu.Device) {
	for _, a := range run.Devices {
		d := devices.Get(in, "id", a.UUID)
		if d == nil || d.Node != run.Node {
			continue
		}

		parent := devices.Get(in, "id", d.Parent)
		if parent != nil && parent.Node == d.Node && hasGPUFault(parent) {
			d = parent
		}
		if hasGPUFault(d) && !slices.Contains(faulty, d) {
			faulty = append(faulty, d)
		}
	}

	slices.SortStableFunc(faulty, compareFaults)
	return faulty
}

// hasGPUFault reports whether a device has a hardware or driver fault that affects every run. Only such faults have a
// severity. Other problems, like another process using the GPU, don't.
func hasGPUFault(d *gpu.Device) bool { return d.Problem().Severity != "" }

// compareFaults puts the most serious fault first.
func compareFaults(a, b *gpu.Device) int {
	order := func(d *gpu.Device) int {
		switch {
		case d.IsLost():
			return 0
		case d.Problem().Severity.IsBroken():
			return 1
		}
		return 2
	}
	return cmp.Compare(order(a), order(b))
}

// runsOnFaultyGPUs returns the active runs that use faulty GPUs, sorted by ID.
func runsOnFaultyGPUs(in memdb.Reader) (affected []*model.Run) {
	for d := range devices.Scan(in, "faulty") {
		for _, h := range holdersOf(in, d) {
			if run := runs.Get(in, "id", h.Run); run != nil && run.Phase.IsActive() {
				affected = append(affected, run)
			}
		}
	}

	slices.SortFunc(affected, func(a, b *model.Run) int { return strings.Compare(a.ID, b.ID) })
	return slices.Compact(affected)
}

// EvictionPlan says which runs to evict from broken GPUs, and when.
type EvictionPlan struct {
	// Now holds the IDs of the runs to evict now. It has at most one run per gang.
	Now []string
	// Waiting is the number of runs that the rate limit is holding back.
	Waiting int
	// Next is when the limit allows the next of those evictions, or zero if no run is waiting.
	Next time.Time
}

// PlanEvictions decides which runs to evict from broken GPUs. canMove reports whether a run would fit somewhere else.
func (v View) PlanEvictions(now time.Time, canMove func(*model.Run) bool) (plan EvictionPlan) {
	var limit *evictionLimit // created only when needed, because that reads every device
	plannedGangs := map[string]bool{}
	for _, run := range runsOnFaultyGPUs(v.txn) {
		if plannedGangs[run.Group] || !wantsEviction(v.txn, run) || !canMove(run) {
			continue
		}

		if run.Group != "" { // evicting one rank moves its whole gang
			plannedGangs[run.Group] = true
		}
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
