package state

import (
	"cmp"
	"fmt"
	"slices"

	"pgregory.net/rapid"

	"berth/gpu"
	"berth/model"
)

// faults breaks the GPUs of some runs, as their nodes report, and evicts the runs. A run may fail at the same time.
// Usually the GPUs work again afterwards, since runs need GPUs.
func (m *modelRun) faults(t *rapid.T) {
	var evicted []string
	for _, id := range m.runIDs() {
		run := m.view().Run(id)
		if run == nil || len(run.Devices) == 0 || !run.Phase.IsActive() || len(evicted) == 3 {
			continue
		}
		evicted = append(evicted, id)
		m.report(t, run.Node, func(r *model.Report) {
			r.Health = []model.DeviceHealth{{Device: run.Devices[0].UUID, Health: gpu.Unhealthy, Reason: one(t, []string{gpu.ReasonLost, "xid_48"}, "fault"),
				Severity: one(t, []gpu.Severity{gpu.Broken, gpu.Broken, gpu.NodeDown, gpu.Worn, gpu.SingleGPUOnly, ""}, "severity")}}
			if rarely(t, "fails") {
				ended := m.runReport(t, run.ID)
				if ended.Reason != model.ReasonLeaseExpired {
					ended.Phase, ended.Reason = model.PhaseFailed, model.ReasonExited
				}
				r.Runs = []model.RunReport{ended}
			}
		})
	}
	if len(evicted) == 0 {
		m.beat(t)
		return
	}
	m.do(t, &EvictRuns{Runs: evicted}, m.caller(t, model.RoleSystem))
	for _, id := range evicted {
		run := m.view().Run(id)
		if run != nil && !rarely(t, "stays broken") {
			m.report(t, run.Node, func(r *model.Report) {
				r.Health = []model.DeviceHealth{{Device: run.Devices[0].UUID, Health: gpu.Healthy}}
			})
		}
	}
}

// evictionsHold checks I20: a run is evicted only by EvictRuns, and only from a faulty GPU. At most a quarter of
// the GPUs is emptied within five minutes, or the GPUs of a single run or gang.
func evictionsHold(before, after View, cmd Command) error {
	_, evicts := cmd.(*EvictRuns)
	emptied := map[string][]*gpu.Device{} // by gang, or by run
	for old, r := range changes(before, after, runs) {
		if old == nil || r == nil || r.StopReason != model.ReasonGPUFailed || old.StopReason == r.StopReason {
			continue
		}
		if !evicts || len(faultyDevicesOf(before.txn, old)) == 0 {
			return fmt.Errorf("I20: run %s was evicted by %T", r.ID, cmd)
		}
		for _, a := range old.Devices {
			if d := after.Device(a.UUID); d.Parent == "" && !d.EvictedAt.Equal(after.At()) {
				return fmt.Errorf("I20: %s has lost run %s, and doesn't count as emptied", d.UUID, r.ID)
			}
		}
		emptied[cmp.Or(r.Group, r.ID)] = emptiedGPUs(before.txn, old)
	}
	if len(emptied) == 0 {
		return nil
	}
	total, earlier := 0, 0
	var added []string
	for d := range after.Devices() {
		if d.Parent == "" && !d.LeftHost {
			total++
		}
		was := before.Device(d.UUID).EvictedAt
		wasRecent := !was.IsZero() && after.At().Sub(was) < evictionWindow
		switch {
		case wasRecent:
			earlier++
		case !d.EvictedAt.IsZero() && after.At().Sub(d.EvictedAt) < evictionWindow:
			added = append(added, d.UUID)
		}
	}
	if len(added) == 0 || earlier+len(added) <= max(1, total/4) || earlier == 0 && belongToOne(emptied, added) {
		return nil
	}
	return fmt.Errorf("I20: %d of %d GPUs were emptied within %s", earlier+len(added), total, evictionWindow)
}

// belongToOne reports whether a single run or gang had all listed GPUs.
func belongToOne(emptied map[string][]*gpu.Device, uuids []string) bool {
	for _, gpus := range emptied {
		if !slices.ContainsFunc(uuids, func(uuid string) bool {
			return !slices.ContainsFunc(gpus, func(d *gpu.Device) bool { return d.UUID == uuid })
		}) {
			return true
		}
	}
	return false
}

// gpuFailuresFree: a run that follows the failure of a GPU uses up no restart, and has no delay.
func gpuFailuresFree(before, after View, _ Command) error {
	for old, r := range changes(before, after, runs) {
		if old != nil || r == nil || r.Replaces == "" || r.GPUFailures == 0 {
			continue
		}
		ended := after.Run(r.Replaces)
		if ended != nil && r.GPUFailures > ended.GPUFailures && (r.Restarts != ended.Restarts || !r.NotBefore.IsZero()) {
			return fmt.Errorf("I20: run %s has %d restarts after the failure of a GPU, run %s had %d", r.ID, r.Restarts, ended.ID, ended.Restarts)
		}
	}
	return nil
}

// singleGPUOnlyHolds: no run with several GPUs and no rank of a gang gets a device that takes only runs with one GPU,
// unless the host observes faults.
func singleGPUOnlyHolds(before, after View, _ Command) error {
	for d := range after.Devices() {
		old := before.Device(d.UUID)
		if old == nil || old.Severity != gpu.SingleGPUOnly || d.Severity != gpu.SingleGPUOnly || after.Node(d.Node).Facts.OnFault == model.FaultObserve {
			continue
		}
		for _, h := range d.Holders {
			isNew := !slices.ContainsFunc(old.Holders, func(o gpu.Holder) bool { return o.Run == h.Run })
			if run := after.Run(h.Run); isNew && (len(run.Devices) > 1 || run.Group != "") {
				return fmt.Errorf("run %s got %s, which takes only runs with one GPU", run.ID, d.UUID)
			}
		}
	}
	return nil
}
