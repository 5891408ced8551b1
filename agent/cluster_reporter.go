package agent

import (
	"context"

	"berth/agent/reports"
	"berth/internal/retry"
	"berth/model"
)

// sendReports sends queued reports to the cluster until ctx is done. The queue calls the function below for each batch,
// and resends the batch if the function returns an error.
func (a *Agent) sendReports(ctx context.Context) {
	failures := 0
	a.reports.Run(ctx, func(ctx context.Context, batch model.Report) error {
		batch = batch.WithinLimits()
		batch.Node = a.cfg.Node
		batch.Stamp = a.bootTimestamp()

		err := a.cfg.Cluster.Report(ctx, a.downgradeReport(batch))
		if reports.IsRefusal(err) {
			// The cluster answered, but rejected the batch. It's reachable, so retry without backing off.
			a.count(&a.stats.ReportFailures)
			a.warn("cluster rejected a report; resending only the valid parts", err)
			return err
		}
		if err != nil {
			failures++
			a.count(&a.stats.ReportFailures)
			a.warn("failed to send report to cluster; will retry", err)
			retry.Sleep(ctx, retry.Backoff(failures), nil)
			return err
		}

		failures = 0
		a.count(&a.stats.Reports)
		a.callCrashPoints(batch)
		return nil
	})
}

// callCrashPoints lets tests crash the daemon just after the cluster has recorded that a run started or that a GPU was
// released.
func (a *Agent) callCrashPoints(recorded model.Report) {
	for _, run := range recorded.Runs {
		if run.Phase == model.PhaseRunning {
			a.cfg.Crash(crashAfterRunning)
		}
	}
	if len(recorded.Released) > 0 {
		a.cfg.Crash(crashAfterRelease)
	}
}
