package agent

import (
	"context"

	"berth/model"
)

// execute carries out one action for the run, such as pulling its image or stopping its container. The step function
// has chosen the action based on in, a snapshot of the run's state. See step.go for what each action means.
//
// A failed action isn't an error: the failure is recorded in the runner, where the next call to step sees it. execute
// returns an error only if the agent's state can't be written to disk, which is fatal to the agent.
func (r *runner) execute(ctx context.Context, next action, in input) error {
	// actionCtx is for quick calls, and is canceled when execute returns. An action that sets its own timeout, or
	// starts work in the background, is passed ctx instead. One that does both kinds of work is passed both.
	actionCtx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()

	switch next.do {
	// Prepare and start the container.
	case doPull:
		r.ensureImage(ctx, actionCtx, in)
	case doAwaitVolume:
		r.reportVolumeIncoming(in)
	case doReserveDevices:
		return r.reserveDevices(actionCtx, in)
	case doPrepare:
		return r.prepareResources(ctx, in)
	case doCheckDevices:
		r.checkDevices(ctx, in)
	case doAskGoAhead:
		r.askGoAhead(ctx, in)
	case doCreate:
		r.createContainer(actionCtx, in)
	case doAwaitLease:
		r.reportDelay(in, reasonAwaitingLease, "ready; waiting for the cluster to approve the start")
	case doAwaitGang:
		r.reportGangWait(in)
	case doPingGang:
		r.pingGang(ctx, in.assignment.Gang)
	case doAnnounceStart:
		r.reportPhase(in, model.PhaseStarting, reasonStarting, messageCreated)
	case doSetDeadline:
		return r.setDeadline(actionCtx, in)
	case doStart:
		return r.startContainer(ctx, actionCtx, in)

	// Look after the running container.
	case doRecoverStart:
		return r.recoverStart(in)
	case doAdopt:
		return r.adoptContainer(ctx, in)
	case doQueryGuard:
		r.queryGuard(actionCtx, in)
	case doWriteNotice:
		r.writeNoticeAndKeys(in.assignment)
	case doExpire:
		r.agent.cfg.Crash(crashBeforeExpiry)
		r.progress.end = in.expiryReport() // setting the final report makes the next actions stop the run
	case doProbe:
		r.startProbe(ctx, in)
	case doCheckHealth:
		r.startHealthCheck(ctx, in)

	// Restart an exited container while the node is offline.
	case doFindLeader:
		r.findLeader(ctx)
	case doRestart:
		return r.restart(next.end, in)

	// Stop the container, and release what it held.
	case doTerm:
		return r.terminate(actionCtx, in)
	case doKill:
		r.killContainer(actionCtx, in)
	case doReportStuck:
		r.reportStuck(in)
	case doDelete:
		return r.deleteContainer(ctx, next.end, in)
	case doReportEnd:
		r.reportEndAndFaults(ctx, next.end, in)
	case doDetach:
		r.detachNetwork(actionCtx, in)
	case doUnmount:
		r.unmountDisk(ctx, in)
	case doRelease:
		r.releaseDevices(actionCtx, in)
	case doReleaseUnstarted:
		r.releaseUnstarted(in)
	case doQuarantine:
		return r.quarantine(next.reason)
	}
	return nil
}
