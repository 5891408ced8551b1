package agent

import (
	"context"

	"berth/model"
)

// execute carries out the action that step has chosen. The next call to step sees the outcome. It returns an error only
// if the checkpoint can't be written, which is fatal to the agent.
func (r *runner) execute(ctx context.Context, next action, in input) error {
	// actionCtx is for quick calls, and is canceled when execute returns. Actions get ctx instead if they set their own
	// timeout, or start work that continues in the background. Those that do both kinds of work get both contexts.
	actionCtx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()

	switch next.do {
	case doPull:
		r.ensureImage(ctx, actionCtx, in)
	case doAwaitVolume:
		r.reportVolumeIncoming(in)
	case doReserveDevices:
		return r.reserveDevices(in)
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
		r.awaitGang(in)
	case doPingGang:
		r.pingGang(ctx, in.assignment.Gang)
	case doAnnounceStart:
		r.reportPhase(in, model.PhaseStarting, reasonStarting, messageCreated)
	case doSetDeadline:
		return r.setDeadline(actionCtx, in)
	case doStart:
		return r.startContainer(ctx, actionCtx, in)
	case doAdopt:
		return r.adoptContainer(ctx, in)
	case doQueryGuard:
		r.queryGuard(actionCtx, in)
	case doWriteNotice:
		r.writeFiles(in.assignment)
	case doExpire:
		r.agent.cfg.Crash(crashBeforeExpiry)
		r.progress.end = in.expiryReport() // makes the next steps stop the run
	case doProbe:
		r.startProbe(ctx, in)
	case doFindLeader:
		r.findLeader(ctx)
	case doRestart:
		return r.restart(next.end, in)
	case doTerm:
		return r.terminate(actionCtx, in)
	case doKill:
		r.killContainer(actionCtx, in)
	case doReportStuck:
		r.reportStuck(in)
	case doDelete:
		return r.deleteContainer(ctx, next, in)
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
		return r.reportOrphan(next.reason)
	}
	return nil
}
