package agent

import (
	"slices"

	"berth/model"
)

// reportEarlierBoots reports how the runs from before a reboot ended, and how long they ran. It must go out with the
// first report, which makes the cluster declare the remaining runs lost.
func (a *Agent) reportEarlierBoots() {
	runs := a.checkpoint.RunsOfEarlierBoots(a.cfg.BootID)
	if len(runs) == 0 {
		return
	}

	report := model.Report{Lifetimes: a.finalLifetimes(runs)}
	for _, run := range runs {
		if end := a.checkpoint.End(run); end != nil && end.ExitCode != nil {
			end.IsFromEarlierBoot = true
			report.Runs = append(report.Runs, *end)
		}
	}
	a.reports.Add(report)
}

// reportUnsettled reports the run time of unsettled runs, which are those that ended without a final report. It skips
// the ones that still have a container. The caller must hold a.mu.
func (a *Agent) reportUnsettled() {
	runs := slices.DeleteFunc(slices.Clone(a.view.unsettledRuns), func(run string) bool { return a.containerState(run) != "" })
	if len(runs) > 0 { // this list replaces any that's still in the queue
		a.reports.Add(model.Report{Lifetimes: a.finalLifetimes(append(runs, a.checkpoint.RunsOfEarlierBoots(a.cfg.BootID)...))})
	}
}

// finalLifetimes returns the longest lifetime that the checkpoint has recorded for each of the runs.
func (a *Agent) finalLifetimes(runs []string) (all []model.RunLifetime) {
	for _, run := range runs {
		l := a.checkpoint.Lifecycle(run, a.cfg.BootID)
		if end := a.checkpoint.End(run); end != nil && end.LivedMS > l.LivedMS {
			l.LivedMS = end.LivedMS
			l.Unused = end.Unused
		}
		all = append(all, model.RunLifetime{Run: run, LivedMS: l.LivedMS, Unused: l.Unused, Restarts: l.Restarts.Count})
	}
	return all
}
