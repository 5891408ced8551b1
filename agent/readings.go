package agent

import (
	"context"
	"sync"
	"time"

	"berth/agent/containerspec"
	"berth/agent/readings"
	"berth/agent/shortage"
	"berth/gpu"
	"berth/internal/retry"
	"berth/model"
	"berth/runtime"
)

// measure measures GPUs and runs until ctx ends, and reports idle runs, shortages, and runs above their GPU fraction.
func (a *Agent) measure(ctx context.Context) {
	var watching sync.WaitGroup
	defer watching.Wait()
	watching.Go(func() {
		shortage.Watch(ctx, shortage.Config{Runs: a.runsWithoutStop, Measure: a.cfg.Runtime.Shortages, Report: a.reports.Add, Boottime: a.cfg.Boottime})
	})
	watching.Go(func() {
		for ; ctx.Err() == nil; retry.Sleep(ctx, readings.Interval, nil) {
			a.devices.CheckShares(ctx)
		}
	})
	a.meter.Run(ctx, a.reportIdleRuns)
}

// Readings returns the latest readings of this host's devices.
func (a *Agent) Readings(ctx context.Context) ([]gpu.Reading, error) { return a.meter.Readings(ctx) }

// RunReadings returns the latest measurements of all running containers, in order of run.
func (a *Agent) RunReadings(context.Context) ([]model.RunReading, error) {
	list := a.meter.RunReadings()
	for i := range list {
		list[i].Idle = a.idleReadingOf(list[i].Run)
	}
	return list, nil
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
