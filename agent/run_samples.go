package agent

import (
	"context"
	"sync"
	"time"

	"berth/agent/containerspec"
	"berth/agent/pressure"
	"berth/agent/samples"
	"berth/gpu"
	"berth/internal/retry"
	"berth/model"
	"berth/runtime"
)

// measure monitors the node's GPUs and runs until ctx is done. It runs four loops concurrently.
func (a *Agent) measure(ctx context.Context) {
	var watching sync.WaitGroup
	defer watching.Wait()

	// Report the runs that are short of a resource, such as memory or disk space.
	watching.Go(func() {
		pressure.Watch(ctx, pressure.Config{
			Runs:     a.runsNotStopping,
			Measure:  a.cfg.Runtime.ResourcePressure,
			Report:   a.reports.Add,
			Boottime: a.cfg.Boottime,

			UnresponsiveSince: a.unresponsiveSince,
			CheckCUDA:         a.warnOfTooNewCUDA,
		})
	})

	// Check for runs that are over their GPU memory limits.
	watching.Go(func() {
		for ctx.Err() == nil {
			a.devices.CheckOveruse(ctx)
			retry.Sleep(ctx, samples.Interval, nil)
		}
	})

	// Check for restarted jobs that have started their training over.
	watching.Go(func() { a.watchRestarts(ctx) })

	// Take samples until ctx is done, and check for idle runs after each round.
	a.meter.Run(ctx, a.reportIdleRuns)
}

// Samples returns the latest measurements of this node's GPUs.
func (a *Agent) Samples(ctx context.Context) ([]gpu.Sample, error) { return a.meter.Samples(ctx) }

// LatestSamples is like Samples, but never waits for the driver. It returns nil if there are no recent samples.
func (a *Agent) LatestSamples() []gpu.Sample { return a.meter.Latest() }

// RunSamples returns the latest measurements of all running containers, sorted by run ID.
func (a *Agent) RunSamples(context.Context) ([]model.RunSample, error) {
	list := a.meter.RunSamples()
	for i := range list {
		list[i].Idle = a.idleSampleOf(list[i].Run)
	}
	return list, nil
}

// MetricsHistory returns the last hour of measurements for a run or a GPU. The result is empty for a run without a
// running container.
func (a *Agent) MetricsHistory(_ context.Context, id string) (model.MetricsHistory, error) {
	a.mu.Lock()
	var devices []string
	if assignment := a.view.assignments[id]; assignment != nil {
		devices = containerspec.UUIDs(assignment.Devices)
	}
	a.mu.Unlock()
	return a.samples.History(id, devices...), nil
}

// runningRuns returns the runs with a running container.
func (a *Agent) runningRuns() []samples.Running {
	a.mu.Lock()
	defer a.mu.Unlock()

	var list []samples.Running
	for run, r := range a.runners {
		assignment := a.view.assignments[run]
		if assignment == nil || r.containerState != runtime.StateRunning {
			continue
		}

		entry := samples.Running{Assignment: assignment}
		if r.process.startedMS != 0 {
			// Convert the start time from the boot clock to the wall clock.
			entry.Started = time.Now().Add(milliseconds(r.process.startedMS) - a.cfg.Boottime())
		}
		list = append(list, entry)
	}
	return list
}

// runsNotStopping is a stricter version of runningRuns. It returns only the runs that the cluster also considers
// running, and that aren't being stopped.
func (a *Agent) runsNotStopping() (list []*model.Assignment) {
	a.mu.Lock()
	defer a.mu.Unlock()

	for run, r := range a.runners {
		assignment := a.view.assignments[run]
		if assignment == nil {
			continue
		}

		runningInCluster := assignment.Phase == model.PhaseRunning && assignment.Desired == model.RunDesiredRunning
		runningHere := r.containerState == runtime.StateRunning && !r.stopping
		if runningInCluster && runningHere {
			list = append(list, assignment)
		}
	}
	return list
}
