package agent

import (
	"cmp"
	"slices"
	"time"

	"berth/gpu"
	"berth/model"
)

// reportIdleRuns tells the cluster which runs with an idle timeout have become idle, and which idle runs are used
// again. A run is in use while one of its GPUs is in use, or while a user is connected to its container. The result
// has, for each unused run, the time at which the run was first seen unused. earlier is the previous result.
func (a *Agent) reportIdleRuns(list []gpu.Reading, earlier map[string]time.Time) map[string]time.Time {
	isIdleGPU := map[string]bool{}
	for _, r := range list {
		isIdleGPU[r.UUID] = !r.IdleSince.IsZero()
	}
	unused, changes := map[string]time.Time{}, []model.RunIdle{}
	for _, assignment := range a.running() {
		run, spec := assignment.Run, &assignment.Spec
		if spec.IdleTimeout == 0 {
			continue
		}
		isUsed := len(assignment.Devices) == 0 || a.HasConnections(run) ||
			slices.ContainsFunc(assignment.Devices, func(d model.DeviceAllocation) bool { return !isIdleGPU[d.UUID] })
		if !isUsed {
			unused[run] = cmp.Or(earlier[run], time.Now())
		}
		isIdle := !isUsed && time.Since(unused[run]) >= spec.IdleWarningAfter()
		if isIdle != assignment.IsIdle && len(changes) < model.MaxReportChanges {
			changes = append(changes, model.RunIdle{Run: run, Epoch: assignment.Epoch, IsIdle: isIdle})
		}
	}
	if len(changes) > 0 {
		a.reports.Add(model.Report{Idle: &changes})
	}
	return unused
}
