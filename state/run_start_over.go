package state

import "berth/model"

// applyStartOver records that a run has started its job's training over, and tells the owner. The node may report that
// more than once, and after the run has ended.
func (t runRules) applyStartOver(node string, report *model.RunStartOver) {
	run := runs.Get(t, "id", report.Run)
	samePlacement := run != nil && run.Node == node && run.Epoch == report.Epoch
	if !samePlacement || run.Kind != model.KindJob || run.StartedOverAfter != "" || report.After == "" {
		return
	}

	// No work is lost if the job had finished, and is just being run again.
	if previous := runs.Get(t, "id", run.Replaces); previous != nil && previous.Phase == model.PhaseSucceeded {
		return
	}

	updated := *run
	updated.StartedOverAfter = report.After
	t.put(&updated)

	// The step comes from the job's files, so it's left out. All members can read events, and notifications leave the
	// cluster.
	t.addEventOf("run.started_over", &updated, "started_over",
		"training began again at its first step after a restart. "+model.ResumeAdvice)
}
