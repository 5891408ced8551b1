package agent

import (
	"context"

	"berth/model"
)

// execute carries out the action that the function step has chosen for a run. The next call of step sees the outcome. An
// error means that the checkpoint (the agent's state file) can't be written, which is fatal to the agent.
func (w *worker) execute(ctx context.Context, next action, in input) error {
	actionCtx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()

	switch next.do {
	case doPull:
		w.ensureImage(ctx, actionCtx, in)
	case doAwaitVolume:
		w.reportVolumeIncoming(in)
	case doReserveDevices:
		return w.reserveDevices(in)
	case doPrepare:
		return w.prepareResources(ctx, in)
	case doCheckDevices:
		w.checkDevices(ctx, in)
	case doAskGoAhead:
		w.askGoAhead(ctx, in)
	case doCreate:
		w.createContainer(actionCtx, in)
	case doAwaitLease:
		w.reportDelay(in, reasonAwaitingLease, "ready; waiting for the cluster to approve the start")
	case doAwaitGang, doPingGang:
		w.awaitGang(ctx, next.do, in)
	case doAnnounceStart:
		w.reportPhase(in, model.PhaseStarting, reasonStarting, messageCreated)
	case doSetDeadline:
		return w.setDeadline(actionCtx, in)
	case doStart:
		return w.startContainer(ctx, actionCtx, in)
	case doAdopt:
		return w.adoptContainer(ctx, in)
	case doQueryGuard:
		w.queryGuard(actionCtx, in)
	case doWriteNotice:
		w.writeFiles(in.assignment)
	case doExpire:
		w.agent.cfg.Crash(crashBeforeExpiry)
		w.progress.end = in.expiryReport()
	case doProbe:
		w.startProbe(ctx, in)
	default:
		return w.executeEnd(ctx, actionCtx, next, in)
	}
	return nil
}

// executeEnd is execute for the actions that end a process, and those that follow.
func (w *worker) executeEnd(ctx, actionCtx context.Context, next action, in input) error {
	switch next.do {
	case doFindLeader:
		w.findLeader(ctx)
	case doRestart:
		return w.restart(next.end, in)
	case doTerm:
		return w.terminate(actionCtx, in)
	case doKill:
		w.killContainer(actionCtx, in)
	case doReportStuck:
		w.reportStuck(in)
	case doDelete:
		return w.deleteContainer(ctx, next, in)
	case doReportEnd:
		w.reportEndAndFaults(ctx, next.end, in)
	case doDetach:
		w.detachNetwork(actionCtx, in)
	case doUnmount:
		w.unmountDisk(ctx, in)
	case doRelease:
		w.releaseDevices(actionCtx, in)
	case doReleaseUnstarted:
		w.releaseUnstarted(in)
	case doQuarantine:
		return w.reportOrphan(next.reason)
	}
	return nil
}
