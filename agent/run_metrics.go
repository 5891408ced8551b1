package agent

import (
	"context"
	"time"

	"berth/agent/containerspec"
	"berth/internal/retry"
	"berth/model"
)

// This file follows a job's training metrics across its attempts, so that its owner hears if a restart starts the
// training over.

// restartCheckInterval is how often the metrics of a restarted job are read, until they show whether it has resumed.
const restartCheckInterval = 15 * time.Second

// beginMetrics saves the metrics of a job's earlier attempts on its volume. The job can run without them, so a failure
// is only logged.
func (p *preparer) beginMetrics(ctx context.Context, resources *containerspec.Resources) {
	job := p.assignment
	if job.Kind != model.KindJob || containerspec.VolumeID(job) == "" {
		return
	}
	if err := p.agent.results.Begin(ctx, job, resources.Disk, resources.Code); err != nil {
		p.agent.warn("failed to record the job's earlier metrics", err, "run", p.run)
	}
}

// watchRestarts checks whether restarted jobs have started over, until ctx is done.
func (a *Agent) watchRestarts(ctx context.Context) {
	for retry.Sleep(ctx, restartCheckInterval, nil) {
		var unsettled []string // the runs for which the answer isn't known yet
		for _, job := range a.runsNotStopping() {
			if job.Kind == model.KindJob && !a.results.IsSettled(job.Run) {
				unsettled = append(unsettled, job.Run)
			}
		}

		volumes, _ := a.volumeDirsOfRuns(ctx, unsettled) // after an error, the next round tries again
		for run, volume := range volumes {
			a.results.CheckRestart(ctx, run, volume)
		}
	}
}

// reportStartOver tells the cluster that a run has started its job's training over. after says how far the training
// had come, for example "step 700".
func (a *Agent) reportStartOver(run, after string) {
	a.mu.Lock()
	job := a.view.assignments[run]
	a.mu.Unlock()

	if job != nil {
		a.reports.Add(model.Report{StartOvers: []model.RunStartOver{{Run: run, Epoch: job.Epoch, After: after}}})
	}
}
