package state

import (
	"berth/model"
	"berth/state/memdb"
)

// checkKillSwitch returns an error if a kill switch keeps runs from starting in w. A kill switch is an emergency stop
// for all runs in the cluster or in one workspace.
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

// checkKillSwitchChange checks that w's plan (its tier) allows the change to its kill switch. Turning the switch on
// requires PlanScale or higher, but any workspace can turn it off.
func checkKillSwitchChange(old, w *model.Workspace) error {
	if w.KillSwitch && !old.KillSwitch && !w.Plan.Includes(model.PlanScale) {
		return deniedByPlan("kill_switch", "kill switch requires the scale plan or higher (current plan: %s)", w.Plan)
	}
	return nil
}

// stopRuns stops all active runs in a workspace, in such a way that they don't restart on their own. Pending runs stay
// in the queue.
func (t workspaceRules) stopRuns(workspace, reason, message string) {
	for r := range runs.Scan(t, "live", workspace, RunsActive) {
		// If the run's instance is supposed to be running, stop the instance. Otherwise it would start another run.
		if inst := instanceOfLatest(t, r); inst != nil && inst.Desired == model.DesiredRunning {
			t.instances.stop(inst, reason, message)
			continue
		}
		t.runs.stop(r, reason, message)
	}
}

// addKillSwitchEvent adds an event if a kill switch was turned on or off. object and workspace are copied into the
// event. scope says in words what the switch applies to, as in "workspace demo".
func (t *entryTx) addKillSwitchEvent(object, workspace, scope string, wasOn, isOn bool) {
	if wasOn == isOn {
		return
	}

	e := model.Event{
		Type:      "kill_switch.off",
		Object:    object,
		Workspace: workspace,
		Message:   "kill switch turned off for " + scope + "; queued runs can start, but stopped runs won't restart",
	}
	if isOn {
		e.Type = "kill_switch.on"
		e.Message = "kill switch turned on for " + scope + "; stopping all runs and blocking new ones"
	}
	t.addEvent(e)
}
