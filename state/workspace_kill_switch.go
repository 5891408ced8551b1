package state

import (
	"berth/model"
	"berth/state/memdb"
)

// checkKillSwitch refuses a start while a kill switch is on. A kill switch is the emergency stop for all runs of the
// cluster or of one workspace.
func checkKillSwitch(in memdb.Reader, w *model.Workspace) *model.Error {
	switch {
	case clusters.Get(in, "id", "cluster").KillSwitch:
		return model.Errorf(model.CodeKillSwitch, "the cluster kill switch is on").
			Advise("Ask a cluster admin to turn it off: `berth admin cluster kill-switch off`")
	case w.KillSwitch:
		return model.Errorf(model.CodeKillSwitch, "the kill switch is on for workspace %s", w.Slug).
			Advise("Ask a workspace owner or admin to turn it off: `berth workspace kill-switch off %s`", w.Slug)
	}
	return nil
}

// checkKillSwitchChange checks a change of the kill switch. The plan of a workspace decides which features it has. Only
// workspaces with PlanScale or higher may turn the switch on; every workspace may turn it off.
func checkKillSwitchChange(old, w *model.Workspace) error {
	if w.KillSwitch && !old.KillSwitch && !w.Plan.Includes(model.PlanScale) {
		return deniedByPlan("kill_switch", "kill switch requires the scale plan or higher (current plan: %s)", w.Plan)
	}
	return nil
}

// stopRuns stops all active runs of a workspace. Waiting runs stay pending. Stopped
// runs don't start again by themselves.
func (t workspaceRules) stopRuns(workspace, reason, message string) {
	for r := range runs.Scan(t, "live", workspace, RunsActive) {
		if inst := instanceOfLatest(t, r); inst != nil && inst.Desired == model.DesiredRunning {
			t.instances.stop(inst, reason, message)
			continue
		}
		t.runs.stop(r, reason, message)
	}
}

// addKillSwitchEvent adds an event if a kill switch was switched on or off.
func (t *entryTx) addKillSwitchEvent(object, workspace, owner string, before, after bool) {
	if before == after {
		return
	}

	e := model.Event{
		Type:      "kill_switch.off",
		Object:    object,
		Workspace: workspace,
		Message:   "kill switch turned off for " + owner + "; queued runs can start, but stopped runs won't restart",
	}

	if after {
		e.Type = "kill_switch.on"
		e.Message = "kill switch turned on for " + owner + "; stopping all runs and blocking new ones"
	}
	t.addEvent(e)
}
