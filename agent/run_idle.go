package agent

import (
	"slices"
	"time"

	"berth/gpu"
	"berth/model"
)

// This file detects idle runs, so that the cluster can warn about them and stop them. Each measurement puts a run in
// one of three states:
//   - It's using a GPU. Its model.IdleSample is nil.
//   - Its GPUs are idle, but it's doing something else, such as using its CPUs. The sample's Use field says what.
//   - It's doing nothing. Use is empty, and UnusedSince says since when. If that goes on long enough, the run is idle.

// A run's CPUs count as busy if their average use over busySpan reaches busyCores, or half of the run's cores if that's
// less. For comparison, an idle Jupyter or VS Code server uses a few percent of a core, with short spikes.
const (
	busyCores = 0.25
	busySpan  = time.Minute
)

// reportIdleRuns updates a.idleRuns, and tells the cluster which runs with an idle timeout have become idle or active
// again. A run is active while it uses any of its GPUs, its CPUs are busy, its connections carry traffic, or it keeps
// writing files. For a job, any file or log line is enough.
func (a *Agent) reportIdleRuns(gpuSamples []gpu.Sample) {
	byGPU := map[string]gpu.Sample{}
	for _, sample := range gpuSamples {
		byGPU[sample.UUID] = sample
	}

	idleRuns := map[string]*model.IdleSample{}
	var changes []model.RunIdle
	for _, assignment := range a.runningRuns() {
		run := assignment.Run
		sample := a.measureIdleRun(assignment.Assignment, byGPU)
		if assignment.Spec.IsService() {
			// Services have rules of their own, which replace the result above.
			sample = a.measureIdleService(assignment.Assignment, gpuSamples)
		}
		idleRuns[run] = sample

		unused := sample != nil && sample.Use == ""
		idle := unused && time.Since(sample.UnusedSince) >= assignment.Spec.IdleWarningAfter()
		changed := assignment.Spec.WatchesIdleness() && idle != assignment.IsIdle
		if changed && len(changes) < model.MaxReportChanges {
			changes = append(changes, model.RunIdle{Run: run, Epoch: assignment.Epoch, IsIdle: idle})
		}
	}

	a.idleRuns.Store(&idleRuns)
	if len(changes) > 0 {
		a.reports.Add(model.Report{Idle: &changes})
	}
}

// measureIdleRun describes what else, if anything, a run is doing while all of its GPUs are idle. It returns nil if the
// run is using a GPU, or has none.
func (a *Agent) measureIdleRun(assignment *model.Assignment, byGPU map[string]gpu.Sample) *model.IdleSample {
	if len(assignment.Devices) == 0 {
		return nil
	}

	// Find when the last of the run's GPUs went idle.
	previous := a.idleSampleOf(assignment.Run)
	idle := &model.IdleSample{}
	for _, d := range assignment.Devices {
		sample := byGPU[d.UUID]
		gpuIdleSince := sample.IdleSince // zero if the GPU is busy
		if gpuIdleSince.IsZero() && a.isNeighborLoad(assignment.Run, sample) {
			// Another run is keeping the GPU busy, so for this run it counts as idle. The driver can't say since when,
			// so carry over the time from the previous measurement, if there is one.
			gpuIdleSince = sample.At
			if previous != nil {
				gpuIdleSince = previous.GPUsIdleSince
			}
		}
		if gpuIdleSince.IsZero() {
			return nil
		}
		if gpuIdleSince.After(idle.GPUsIdleSince) {
			idle.GPUsIdleSince = gpuIdleSince
		}
	}

	// Look for other signs of activity.
	cores := a.coresInUse(assignment.Run)
	allocatedCores := float64(assignment.Resources.CPUMilli) / 1000
	switch {
	case cores > 0 && cores >= min(busyCores, allocatedCores/2):
		idle.Use = model.UseOfCores
	case a.HasTraffic(assignment.Run):
		idle.Use = model.UseOfConnections
	case a.isWriting(assignment):
		idle.Use = model.UseOfWrites
	case previous != nil && previous.Use == "": // the run was already doing nothing last time
		idle.UnusedSince = previous.UnusedSince
	default:
		idle.UnusedSince = time.Now()
	}
	return idle
}

// isNeighborLoad reports whether a shared GPU's load comes from a run other than this one. The driver reports
// utilization only for the whole GPU. But a program needs CPU time to feed a GPU, so the load is attributed to the run
// that uses the most CPU. Otherwise a colleague's training job would keep a forgotten notebook running and billed.
func (a *Agent) isNeighborLoad(run string, sample gpu.Sample) bool {
	if _, known := sample.Values[gpu.Utilization]; !known {
		return false
	}

	ownCores := a.coresInUse(run)
	return slices.ContainsFunc(a.checkpoint.DeviceHolders(sample.UUID), func(holder string) bool {
		return holder != run && a.coresInUse(holder) > ownCores
	})
}

// coresInUse returns how many cores a run has used on average during the last busySpan.
func (a *Agent) coresInUse(run string) float64 {
	return a.samples.Mean(run, model.RunCPU, busySpan)
}

// isWriting reports whether the run is busy writing, as a slow download is. For a job, one recent write to a file or
// its log is enough. Other runs must keep writing files, because even a forgotten notebook autosaves now and then, and
// logs the browser's requests.
func (a *Agent) isWriting(assignment *model.Assignment) bool {
	if assignment.Kind == model.KindJob {
		return time.Since(a.meter.LastWrite(assignment.Run)) < busySpan
	}

	// With a short idle timeout, the writes have to count before the run is reported as idle.
	return a.meter.KeepsWritingFiles(assignment.Run, assignment.Spec.IdleWarningAfter())
}

// idleSampleOf returns the run's sample from the latest measurement, or nil if there is none.
func (a *Agent) idleSampleOf(run string) *model.IdleSample {
	if idleRuns := a.idleRuns.Load(); idleRuns != nil {
		return (*idleRuns)[run]
	}
	return nil
}
