package agent

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"berth/agent/containerspec"
	"berth/agent/readings"
	"berth/agent/shortage"
	"berth/gpu"
	"berth/model"
	"berth/runtime"
)

// measure measures GPUs and runs until ctx ends, and reports idle runs and shortages.
func (a *Agent) measure(ctx context.Context) {
	var watching sync.WaitGroup
	defer watching.Wait()
	watching.Go(func() {
		shortage.Watch(ctx, shortage.Config{Runs: a.runsWithoutStop, Measure: a.cfg.Runtime.Shortages, Report: a.reports.Add, Boottime: a.cfg.Boottime})
	})
	unused := map[string]time.Time{}
	a.meter.Run(ctx, func(list []gpu.Reading) { unused = a.reportIdleRuns(list, unused) })
}

// Warnings returns the problems that only this host knows.
func (a *Agent) Warnings(context.Context) ([]model.StatusWarning, error) {
	if a.cfg.Warnings == nil {
		return nil, nil
	}
	return a.cfg.Warnings(), nil
}

// Readings returns the latest readings of this host's devices.
func (a *Agent) Readings(ctx context.Context) ([]gpu.Reading, error) { return a.meter.Readings(ctx) }

// RunReadings returns the latest measurements of all running containers, in order of run.
func (a *Agent) RunReadings(context.Context) ([]model.RunReading, error) {
	return a.meter.RunReadings(), nil
}

// ReadingHistory returns the measurements of a run or a GPU in the last hour. The result is empty for a
// run without a running container.
func (a *Agent) ReadingHistory(_ context.Context, id string) (model.ReadingHistory, error) {
	a.mu.Lock()
	var devices []string
	if assignment := a.view.assignments[id]; assignment != nil {
		devices = containerspec.UUIDs(assignment.Devices)
	}
	a.mu.Unlock()
	return a.readings.History(id, devices...), nil
}

// running returns the runs with a running container.
func (a *Agent) running() []readings.Running {
	a.mu.Lock()
	defer a.mu.Unlock()
	var list []readings.Running
	for run, w := range a.workers {
		assignment := a.view.assignments[run]
		if assignment == nil || w.containerState != runtime.StateRunning {
			continue
		}
		r := readings.Running{Assignment: assignment}
		if w.process.startedMS != 0 {
			r.Started = time.Now().Add(milliseconds(w.process.startedMS) - a.cfg.Boottime())
		}
		list = append(list, r)
	}
	return list
}

// runsWithoutStop returns the runs that are running, according to both the cluster and this node, and aren't being
// stopped.
func (a *Agent) runsWithoutStop() (list []*model.Assignment) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for run, w := range a.workers {
		assignment := a.view.assignments[run]
		if assignment != nil && assignment.Phase == model.PhaseRunning && assignment.Desired == model.RunDesiredRunning &&
			w.containerState == runtime.StateRunning && !w.isStopping {
			list = append(list, assignment)
		}
	}
	return list
}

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

// gpuUse says whether the GPUs of a run can work and do work.
type gpuUse struct {
	isBroken    bool          // the run needs all its GPUs, so one broken GPU is enough
	idle, total int           // number of GPUs
	unanswered  time.Duration // for how long a call to the driver has had no answer
}

// maxUndecidedTime limits the time that isn't reported while a call to the driver has no answer. A driver that hangs gets
// its fault within this time.
const maxUndecidedTime = 5 * time.Minute

// decidedMS returns the part of a running process's age of which the agent knows whether the GPUs have worked. The cluster
// never takes a charge back, so the rest is reported later: as broken time if a GPU gets a fault, or else as used time.
func (use gpuUse) decidedMS(ageMS int64) int64 {
	if use.isBroken {
		return ageMS
	}
	// After a lifetime of 0, addLifetime would count the rest as used.
	return max(ageMS-min(use.unanswered, maxUndecidedTime).Milliseconds(), min(ageMS, 1))
}

// addLifetime raises the lifetime of a process to livedMS. Depending on use, the added time counts as broken or idle
// time of the GPUs. The first known lifetime counts as used, because this agent may have adopted a container that had
// run before.
func (s *processInfo) addLifetime(livedMS int64, use gpuUse) {
	added := livedMS - s.livedMS
	switch {
	case added <= 0 || s.livedMS == 0:
	case use.isBroken:
		s.unused.BrokenMS += added
	case use.total > 0:
		s.unused.IdleMS += added * int64(use.idle) / int64(use.total)
	}
	s.livedMS = max(s.livedMS, livedMS)
}

// gpuUseOf returns the present use of a run's GPUs. A GPU whose utilization is unknown counts as used.
// The caller holds Agent.mu.
func (a *Agent) gpuUseOf(run string) (use gpuUse) {
	assignment := a.view.assignments[run]
	if assignment == nil {
		return use
	}
	use.total = len(assignment.Devices)
	acceptsFaults := a.cfg.Facts.OnFault.AcceptsFaults(assignment.Spec.OnFault)
	for _, d := range assignment.Devices {
		use.isBroken = use.isBroken || a.devices.IsBroken(d.UUID, acceptsFaults)
		use.unanswered = max(use.unanswered, a.devices.UnansweredFor(d.UUID))
		if a.meter.IsIdle(d.UUID) {
			use.idle++
		}
	}
	return use
}
