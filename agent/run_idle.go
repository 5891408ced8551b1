package agent

import (
	"time"

	"berth/gpu"
	"berth/model"
)

// The cores of a run are busy if the run has used busyCores on average for busySpan, or half of its cores if that is less.
// An idle Jupyter or VS Code server uses some percent of a core, with short peaks.
const (
	busyCores = 0.25
	busySpan  = time.Minute
)

// reportIdleRuns updates a.idleRuns. It tells the cluster which runs with an idle timeout have become idle, and which
// idle runs are used again. A run is in use while one of its GPUs is in use, its cores are busy, or its connections have
// traffic. A job is also in use while it writes files or log lines.
func (a *Agent) reportIdleRuns(list []gpu.Sample) {
	idleSince := map[string]time.Time{} // by GPU
	for _, r := range list {
		idleSince[r.UUID] = r.IdleSince
	}
	idleRuns, changes := map[string]*model.IdleSample{}, []model.RunIdle{}
	for _, assignment := range a.running() {
		run, idle := assignment.Run, a.measureIdleRun(assignment.Assignment, idleSince)
		if assignment.Spec.IsService() {
			idle = a.measureIdleService(assignment.Assignment, list)
		}
		idleRuns[run] = idle
		isIdle := idle != nil && idle.Use == "" && time.Since(idle.UnusedSince) >= assignment.Spec.IdleWarningAfter()
		if assignment.Spec.WatchesIdleness() && isIdle != assignment.IsIdle && len(changes) < model.MaxReportChanges {
			changes = append(changes, model.RunIdle{Run: run, Epoch: assignment.Epoch, IsIdle: isIdle})
		}
	}
	a.idleRuns.Store(&idleRuns)
	if len(changes) > 0 {
		a.reports.Add(model.Report{Idle: &changes})
	}
}

// measureIdleRun returns the use of a run whose GPUs are all idle; nil: the run has no GPUs, or uses one of them.
func (a *Agent) measureIdleRun(assignment *model.Assignment, idleSince map[string]time.Time) *model.IdleSample {
	if len(assignment.Devices) == 0 {
		return nil
	}
	idle := &model.IdleSample{}
	for _, d := range assignment.Devices {
		since := idleSince[d.UUID]
		if since.IsZero() {
			return nil
		} else if since.After(idle.GPUsIdleSince) {
			idle.GPUsIdleSince = since
		}
	}
	cores := a.samples.Mean(assignment.Run, model.RunCPU, busySpan)
	switch earlier := a.idleSampleOf(assignment.Run); {
	case cores > 0 && cores >= min(busyCores, float64(assignment.Resources.CPUMilli)/2000):
		idle.Use = model.UseOfCores
	case a.HasTraffic(assignment.Run):
		idle.Use = model.UseOfConnections
	case a.isWriting(assignment):
		idle.Use = model.UseOfWrites
	case earlier != nil && earlier.Use == "":
		idle.UnusedSince = earlier.UnusedSince
	default:
		idle.UnusedSince = time.Now()
	}
	return idle
}

// isWriting reports whether a run is a job that has just written to a file or to its log, as a slow download does. Other
// runs don't count, because a forgotten notebook keeps saving itself and logging the polls of its page.
func (a *Agent) isWriting(assignment *model.Assignment) bool {
	return assignment.Kind == model.KindJob && time.Since(a.meter.LastWrite(assignment.Run)) < busySpan
}

// idleSampleOf returns the latest result of measureIdleRun.
func (a *Agent) idleSampleOf(run string) *model.IdleSample {
	if idleRuns := a.idleRuns.Load(); idleRuns != nil {
		return (*idleRuns)[run]
	}
	return nil
}
