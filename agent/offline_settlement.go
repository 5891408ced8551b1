package agent

import (
	"berth/model"
)

// The cluster bills each run for its lifetime, which is how long its process ran. This file reports the lifetimes that
// the cluster missed because the node rebooted or was offline when the run ended. They come from the checkpoint, the
// agent's state on disk.

// reportEarlierBoots reports how the runs from before a reboot ended, and how long they ran. This must be part of the
// agent's first report, because once the cluster learns of the reboot, it declares any remaining runs lost.
func (a *Agent) reportEarlierBoots() {
	runs := a.checkpoint.RunsOfEarlierBoots(a.cfg.BootID)
	if len(runs) == 0 {
		return
	}

	for _, run := range runs {
		a.recoverLifetime(run)
	}

	report := model.Report{Lifetimes: a.finalLifetimes(runs)}
	for _, run := range runs {
		// If the run exited before the reboot, send its saved final report too.
		if end := a.checkpoint.End(run); end != nil && end.ExitCode != nil {
			end.IsFromEarlierBoot = true
			report.Runs = append(report.Runs, *end)
		}
	}
	a.reports.Add(report)
}

// reportUnsettled reports the lifetimes of unsettled runs, which the cluster has marked as finished without receiving
// a final report. It skips the ones that still have a container. The caller must hold a.mu.
func (a *Agent) reportUnsettled() {
	var runs []string
	for _, run := range a.view.unsettledRuns {
		hasContainer := a.containerState(run) != ""
		if !hasContainer {
			runs = append(runs, run)
		}
	}
	if len(runs) == 0 {
		return
	}

	// The new list of lifetimes replaces any list that's still waiting to be sent, so it must include the runs from
	// reportEarlierBoots again.
	runs = append(runs, a.checkpoint.RunsOfEarlierBoots(a.cfg.BootID)...)
	a.reports.Add(model.Report{Lifetimes: a.finalLifetimes(runs)})
}

// finalLifetimes returns the longest lifetime that the checkpoint has recorded for each of the runs.
func (a *Agent) finalLifetimes(runs []string) (lifetimes []model.RunLifetime) {
	for _, run := range runs {
		lifecycle := a.checkpoint.Lifecycle(run, a.cfg.BootID)
		lifetime := model.RunLifetime{
			Run:      run,
			LivedMS:  lifecycle.LivedMS,
			Unused:   lifecycle.Unused,
			Restarts: lifecycle.Restarts.Count,
		}

		// The run's final report, if one was saved, may be more recent than the periodic measurement.
		if end := a.checkpoint.End(run); end != nil && end.LivedMS > lifetime.LivedMS {
			lifetime.LivedMS = end.LivedMS
			lifetime.Unused = end.Unused
		}
		lifetimes = append(lifetimes, lifetime)
	}
	return lifetimes
}
