package state

import (
	"reflect"

	"berth/model"
	"berth/state/billing"
)

// applyReport applies a node's report of a run's phase. late is true if a newer report has already been applied.
func (t runRules) applyReport(node string, r *model.RunReport, late bool) {
	run := runs.Get(t, "id", r.Run)
	isOfThisPlacement := run != nil && run.Node == node && run.Epoch == r.Epoch
	if !isOfThisPlacement || run.Kind == model.KindExternal || !r.Phase.IsReportedByAgent() || run.Phase.IsTerminal() {
		return
	}

	run = t.followOveruseStop(run, r)
	lived, unused := billing.Meters.Get(t, run.ID).ClampTimes(r.LivedMS, r.Unused, t.at)
	t.books().Charge(run.ID, lived, unused)
	run = t.noteLocalRestarts(run, r.LocalRestarts)
	n := *run
	switch {
	case t.requeueForInputs(run, r):
	case run.Phase == r.Phase && late && awaitsGang(run): // an outdated reason would make the gang wait for a ready member
	case run.Phase == r.Phase:
		if inst := instanceOfLatest(t, run); !late && inst != nil && len(inst.Access) > 0 && !reflect.DeepEqual(inst.Access, r.Access) {
			t.publishAccess(&n, r) // the address of the host has changed
		}
		if run.Reason != r.Reason || run.Message != r.Message {
			n.Reason = r.Reason
			n.Message = r.Message
			t.put(&n)
			t.addPressureEvent(run, &n)
		}
	case !run.Phase.CanBecome(r.Phase): // a phase never goes back
	case r.Phase.IsTerminal():
		n.ExitCode = r.ExitCode
		n.OOM = r.OOM
		if n.Group != "" && n.StopReason == "" && (r.Reason == model.ReasonGangRankEnded || r.Reason == model.ReasonLauncherEnded) {
			n.StopReason, n.StopMessage = r.Reason, r.Message // the node stopped this rank while it was offline
		}
		if r.HasNoVolume {
			t.volumes.discardUncreated(run.Volume)
		}

		t.noteFailedPaths(run, r)
		reason, message := t.findFailureCause(run, r)
		phase := r.Phase
		if reason == model.ReasonExitUnknown { // the node lost the container, as in a reboot; the program didn't fail
			phase = model.PhaseLost
		}

		// In a gang with a launcher, member 0 runs the command and the others only serve SSH. An early end of such a
		// member must count as a failure: a success doesn't end the gang, so member 0 would wait for ever.
		if phase == model.PhaseSucceeded && run.ServesLauncher() && run.StopReason == "" {
			phase = model.PhaseFailed
			reason = model.ReasonEndedBeforeLauncher
			message = "container exited before rank 0 finished"
		}
		t.endAt(&n, lived, phase, reason, message)
	default:
		t.publishAccess(&n, r)
		t.setPhase(&n, r.Phase, r.Reason, r.Message)
	}
}

// addPressureEvent reports that the container of a running run lacks a resource, or lacks none any more.
func (t runRules) addPressureEvent(before, after *model.Run) {
	switch {
	case after.ResourcePressure() != "":
		t.addEventOf("run.pressure", after, after.Reason, after.Message)
	case before.ResourcePressure() != "":
		t.addEventOf("run.pressure_ended", after, after.Reason, after.Message)
	}
}

// publishAccess records on the instance how users can reach its running container.
func (t runRules) publishAccess(run *model.Run, r *model.RunReport) {
	inst := instanceOfLatest(t, run)
	if inst == nil || r.Phase != model.PhaseRunning || len(r.Access) == 0 {
		return
	}
	n := *inst
	n.Access = r.Access
	instances.Put(t, &n)
}

// findFailureCause returns the reason and message to record for a finished run. It improves on the node's report where
// the cluster knows more. For example, if the process failed while one of its GPUs was broken, the GPU is blamed.
func (t runRules) findFailureCause(run *model.Run, r *model.RunReport) (reason, message string) {
	if r.Phase != model.PhaseFailed {
		return r.Reason, r.Message
	}

	// The registry may have dropped the digest that the instance is pinned to.
	if inst := instanceOfLatest(t, run); inst != nil && r.Reason == model.ReasonImageMissing {
		return r.Reason, r.Message + ". To switch to the current image: " + inst.UpdateCommand()
	}
	if d := blamedGPUOf(t, run); d != nil && model.IsProcessFailure(r.Reason) {
		return model.ReasonGPUFailed, describeFault(t, d) + ": " + r.Message
	}
	if message = blameNeighbour(run, r, t.at); message != "" {
		return model.ReasonGPUMemoryTaken, message
	}

	// Mention earlier resource pressure. It may be gone by the time of the exit, if the process deleted its files.
	if run.ResourcePressure() != "" && r.Reason == model.ReasonExited {
		return r.Reason, explainFailure(run, r.Message+"; before that, "+run.Message, t.at)
	}
	return r.Reason, explainFailure(run, r.Message, t.at)
}
