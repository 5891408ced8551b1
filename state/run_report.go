package state

import (
	"reflect"
	"time"

	"berth/internal/message"
	"berth/model"
	"berth/state/billing"
)

// This file applies the part of a node's report (see node_report.go) that describes a single run.
//
// Some cases concern gangs. A gang is a job whose runs, called ranks, start and stop together.

// applyReport applies a node's report of a run's phase. sent is when the node sent it, and late is true if a newer
// report has already been applied.
func (t runRules) applyReport(node string, sent model.BootTimestamp, r *model.RunReport, late bool) {
	run := runs.Get(t, "id", r.Run)
	// Ignore a report about an earlier placement of the run. Each placement has its own epoch.
	samePlacement := run != nil && run.Node == node && run.Epoch == r.Epoch
	if !samePlacement || run.Kind == model.KindExternal || !r.Phase.IsReportedByAgent() || run.Phase.IsTerminal() {
		return
	}

	// If the node has stopped the run for overuse, stop its instance too.
	run = t.followOveruseStop(run, r)

	// Charge for the run time. livedMS is how long the run has lasted, and unused is the time that went to startup or
	// to broken or idle GPUs.
	livedMS, unused := billing.Meters.Get(t, run.ID).ClampTimes(r.LivedMS, r.Unused, t.at)
	t.books().Charge(run.ID, livedMS, unused)

	// Count the restarts that the node has made on its own.
	run = t.noteLocalRestarts(run, r.LocalRestarts)

	// If a program needs a newer CUDA version than its GPUs support, record that, and tell the user where it would run.
	if r.NeedsCUDA != 0 {
		run = t.recordNeededCUDA(run, r.NeedsCUDA)
		r = t.withCUDAAdvice(run, r)
	}

	// A run whose inputs (the results of other jobs) are outdated or unavailable goes back to the queue.
	if requeued := t.requeueForInputs(run, r); requeued {
		return
	}

	if run.Phase == r.Phase {
		t.applySamePhaseReport(run, r, late)
		return
	}
	if !run.Phase.CanBecome(r.Phase) {
		return // a run never goes back to an earlier phase
	}

	at := t.phaseTime(run, r, sent)
	if r.Phase.IsTerminal() {
		t.applyFinalReport(run, r, at, livedMS)
		return
	}

	t.setInstanceAccess(run, r)

	updated := *run
	t.setPhaseAt(&updated, at, r.Phase, r.Reason, r.Message)
}

// applySamePhaseReport applies a report that leaves the run in its current phase, but may change its reason, its
// message or how users reach it.
func (t runRules) applySamePhaseReport(run *model.Run, r *model.RunReport, late bool) {
	// Until a gang starts, Run.Reason says whether each rank is ready. An outdated report could overwrite the reason,
	// and leave the gang waiting for a rank that is already ready.
	if late && awaitsGang(run) {
		return
	}

	// An instance gets its first address when its run starts running, and loses it when it no longer counts as running.
	// So only replace an address here, and don't give one back to an instance that has lost it.
	inst := instanceOfLatest(t, run)
	hasAddress := inst != nil && len(inst.Access) > 0
	if hasAddress && !late && !reflect.DeepEqual(inst.Access, r.Access) {
		t.setInstanceAccess(run, r)
	}

	if run.Reason != r.Reason || t.isNews(run.Message, r.Message) {
		updated := *run
		updated.Reason = r.Reason
		updated.Message = r.Message
		t.put(&updated)
		t.addPressureEvent(run, &updated)
	} else if run.Message != r.Message {
		t.reword(run.ID, message.Plain(r.Message))
	}
}

// applyFinalReport finishes a run that its node has reported in a terminal phase.
func (t runRules) applyFinalReport(run *model.Run, r *model.RunReport, at time.Time, livedMS int64) {
	updated := *run
	updated.ExitCode = r.ExitCode
	updated.OOM = r.OOM

	// When a gang ends, a node that is offline stops its own rank without being told to. The cluster has no reason on
	// record for that stop, so take the reason from the report.
	stoppedWithGang := r.Reason == model.ReasonGangRankEnded || r.Reason == model.ReasonLauncherEnded
	inGang := updated.Group != ""
	if inGang && updated.StopReason == "" && stoppedWithGang {
		updated.StopReason = r.Reason
		updated.StopMessage = r.Message
	}

	// The node never created the volume, so there are no files to lose.
	if r.HasNoVolume {
		t.volumes.discardUncreated(run.Volume)
	}

	t.noteFailedPaths(run, r)
	reason, message := t.findFailureCause(run, r)
	phase := r.Phase
	if reason == model.ReasonExitUnknown {
		// The node lost the container, for example in a reboot. The process didn't fail.
		phase = model.PhaseLost
	}

	// In a gang with a launcher, rank 0 runs the command and the other ranks only serve SSH. If one of the other ranks
	// exits early, count that as a failure. A success wouldn't stop the gang, so rank 0 would wait forever.
	if phase == model.PhaseSucceeded && run.ServesLauncher() && run.StopReason == "" {
		phase = model.PhaseFailed
		reason = model.ReasonEndedBeforeLauncher
		message = "container exited before rank 0 finished"
	}
	t.endAt(&updated, at, livedMS, phase, reason, message)
}

// addPressureEvent adds an event if a running container has just run low on a resource, or has recovered.
func (t runRules) addPressureEvent(before, after *model.Run) {
	switch {
	case after.ResourcePressure() == before.ResourcePressure():
		// Only the message has changed, such as its count of killed processes. That isn't worth another notification.
	case after.ResourcePressure() != "":
		t.addEventOf("run.pressure", after, after.Reason, after.Message)
	case before.ResourcePressure() != "":
		t.addEventOf("run.pressure_ended", after, after.Reason, after.Message)
	}
}

// setInstanceAccess records on a run's instance how users can reach the running container.
func (t runRules) setInstanceAccess(run *model.Run, r *model.RunReport) {
	inst := instanceOfLatest(t, run)
	if inst == nil || r.Phase != model.PhaseRunning || len(r.Access) == 0 {
		return
	}
	updated := *inst
	updated.Access = r.Access
	instances.Put(t, &updated)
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
	// Another run on the same GPU may have taken this run's memory.
	if blame := blameNeighbor(run, r, t.at); blame != "" {
		return model.ReasonGPUMemoryTaken, blame
	}

	// A CUDA version that's too new counts as resource pressure, but the report's own message may already describe it.
	reportDescribesPressure := run.Reason == model.ReasonCUDATooNew && r.NeedsCUDA != 0

	// Mention any other pressure that the container was under before it exited. A shortage may be over by the time of
	// the exit, for example if the process deleted its files.
	if run.ResourcePressure() != "" && r.Reason == model.ReasonExited && !reportDescribesPressure {
		return r.Reason, explainFailure(run, r.Message+"; before that, "+run.Message, t.at)
	}
	return r.Reason, explainFailure(run, r.Message, t.at)
}
