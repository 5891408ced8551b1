package agent

import (
	"time"

	"berth/model"
	"berth/runtime"
)

// This file is the agent's state machine. For one run, step looks at what the cluster wants (the assignment), what
// exists (the container) and what the agent has done so far (the progress), and returns the next action. In each
// switch, the first matching case wins, so the order of the cases matters.
//
// Some terms:
//   - The guard is a separate process that stops runs at their deadlines, even while berthd is down.
//   - A lease is the time for which a run may keep going without contacting the cluster.
//   - A gang is a group of runs that start together, such as a training job that spans several nodes.
//   - An orphan is a container without an assignment.
//   - A local restart is when an offline node replaces a run's exited container by itself.
//   - A go-ahead is the leader's permission to start a run. It's only valid for a short time.

// input is everything that step depends on.
type input struct {
	assignment     *model.Assignment  // nil if the run isn't assigned to this node
	container      *runtime.Container // nil if the run has no container
	clusterID      string             // the cluster that the assignments came from
	bootID         string             // identifies the host's current boot
	containerStale bool               // the runtime isn't responding, so container is only the last known state
	killOrphan     bool               // an operator has asked to kill this container, which has no assignment
	preparing      bool               // a background task is pulling the image or preparing resources
	probing        bool               // a background task is probing the container
	openRequests   int                // how many requests the run is serving
	progress       progress
	now            time.Duration // the time on the boot clock, which is never 0
	bootedAt       time.Time     // when the boot clock read 0, on a server's clock; zero if that's not known
}

// verb is the kind of an action.
type verb string

// The verbs are listed in the order in which a run usually goes through them.
const (
	doNothing          verb = "nothing" // wait until something changes or action.until is reached
	doPull             verb = "pull"
	doAwaitVolume      verb = "await-volume" // report that the volume is still moving to this node
	doReserveDevices   verb = "reserve-devices"
	doPrepare          verb = "prepare" // mount the disk and attach the network
	doCheckDevices     verb = "check-devices"
	doAskGoAhead       verb = "ask-go-ahead" // ask the leader whether the run may start
	doCreate           verb = "create"
	doAwaitLease       verb = "await-lease"
	doAwaitGang        verb = "await-gang"
	doPingGang         verb = "ping-gang"
	doAnnounceStart    verb = "announce-start" // report the run as starting
	doSetDeadline      verb = "set-deadline"   // send the deadline to the guard
	doStart            verb = "start"
	doRecoverStart     verb = "recover-start" // record a start whose outcome the agent didn't see
	doAdopt            verb = "adopt"         // start watching a container that's already running
	doQueryGuard       verb = "query-guard"
	doWriteNotice      verb = "write-notice" // update the container's warnings and SSH keys
	doExpire           verb = "expire"       // decide to stop the run because it has reached its deadline
	doProbe            verb = "probe"
	doCheckHealth      verb = "check-health"
	doFindLeader       verb = "find-leader" // check that the leader is unreachable, before a local restart
	doRestart          verb = "restart"
	doTerm             verb = "term"
	doKill             verb = "kill"
	doReportStuck      verb = "report-stuck" // report processes that have survived SIGKILL
	doDelete           verb = "delete"
	doReportEnd        verb = "report-end"
	doDetach           verb = "detach"
	doUnmount          verb = "unmount"
	doRelease          verb = "release"           // release the GPUs
	doReleaseUnstarted verb = "release-unstarted" // release GPUs that no container ever used
	doQuarantine       verb = "quarantine"        // report a container without an assignment, and leave it running
	doForget           verb = "forget"            // discard the run's state, since nothing is left of it
)

// action is the next thing to do for a run.
type action struct {
	do verb
	// until is when to call step again after doNothing. If it's 0, the runner waits until something changes.
	until time.Duration
	// end describes how the run or its process ended, for doDelete, doReportEnd and doRestart. It's nil if there's
	// nothing to report.
	end *model.RunReport
	// reason is why the container is an orphan, for doQuarantine.
	reason string
}

// step returns the next action for one run. It's a pure function that works from any state, including whatever a
// crashed agent left behind.
func step(in input) action {
	// First, the reasons not to act yet.
	p := &in.progress
	switch {
	case in.now < p.retryAt && !in.isOverdue(): // backing off after a failure, and no deadline has passed
		return action{do: doNothing, until: earliest(p.retryAt, in.nextDeadline())}
	case in.preparing: // wait for the task, even if it was canceled
		return action{do: doNothing}
	case in.containerStale && !in.isRunning(): // wait for the runtime, unless there may be a process to stop
		return action{do: doNothing}
	}

	// Otherwise, compare what the cluster wants with what exists.
	switch {
	case in.assignment == nil && in.container == nil:
		return stepCleanUp(in)
	case in.hasUnrecordedStart():
		return stepUnrecordedStart(in)
	case in.assignment == nil:
		return stepOrphan(in)
	case in.hasDisplacedContainer(): // the container predates a cluster restore, and the run was placed again since
		return stepDisplaced(in)
	case in.container == nil && in.isTooLateToCreate():
		return stepGone(in)
	case in.container == nil:
		return stepStart(in)
	case in.mustStop():
		return stepStop(in)
	}
	return stepWanted(in)
}

// stepStart handles a run that should be running but has no container yet.
func stepStart(in input) action {
	p := &in.progress
	switch {
	case p.image == "":
		return action{do: doPull}
	case in.awaitsVolume() && p.reason != model.ReasonVolumeIncoming: // report the wait, but only once
		return action{do: doAwaitVolume}
	case in.awaitsVolume():
		return action{do: doNothing}
	case !p.devicesReserved:
		return action{do: doReserveDevices}
	case p.resources == nil:
		return action{do: doPrepare}
	case in.awaitsLease():
		return stepAwaitLease(in)
	case in.needsDeviceCheck():
		return action{do: doCheckDevices}
	case !in.canStart():
		return action{do: doAskGoAhead}
	}
	return action{do: doCreate}
}

// stepWanted handles a run that should be running and has a container.
func stepWanted(in input) action {
	switch in.container.State {
	case runtime.StateRunning:
		return stepRunning(in)
	case runtime.StateCreated:
		return stepCreated(in)
	}
	return stepEnded(in)
}

// stepCreated handles a run whose container has been created but not started.
func stepCreated(in input) action {
	switch {
	case in.container.Pid == 0 || in.progress.guard.killedBeforeStart:
		// A crash or the guard has left the container without a process, so it can't be started.
		return action{do: doDelete, end: endReport(in)}
	case in.awaitsLease():
		return stepAwaitLease(in)
	case in.assignment.GangWait != "":
		return stepAwaitGang(in)
	case in.phase().CanBecome(model.PhaseStarting): // the agent hasn't reported the run as starting yet
		return action{do: doAnnounceStart}
	case in.assignment.Phase.CanBecome(model.PhaseStarting):
		// The agent has reported the run as starting, but the cluster hasn't recorded that yet. Wait, because until
		// then the cluster may still move the run to another node.
		return action{do: doNothing}
	case !in.canStart():
		return action{do: doAskGoAhead}
	case in.needsDeadlineUpdate():
		return action{do: doSetDeadline}
	}
	return action{do: doStart}
}

// stepRunning handles a run that's running and should keep running.
func stepRunning(in input) action {
	p := &in.progress
	mustAskGuard := in.needsGuardQuery() || in.needsDeadlineUpdate()
	canCallGuard := in.now >= p.guard.retryAt // false while backing off after a failed call
	switch {
	case in.needsExitWatch():
		return action{do: doAdopt}
	case in.isDeadlineReached():
		return action{do: doExpire}
	case in.needsGuardQuery() && canCallGuard:
		return action{do: doQueryGuard}
	case in.needsDeadlineUpdate() && canCallGuard:
		return action{do: doSetDeadline}
	case p.noticeText != warningNotice(in.assignment) || p.keysText != keysText(in.assignment):
		return action{do: doWriteNotice}
	case in.needsProbe() && !in.probing:
		return action{do: doProbe}
	case in.awaitsHealthCheck() && in.now >= p.health.nextCheckAt:
		return action{do: doCheckHealth}
	}

	until := in.nextDeadline()
	if mustAskGuard { // wake up when the backoff is over
		until = earliest(until, p.guard.retryAt)
	}
	if in.awaitsHealthCheck() {
		until = earliest(until, p.health.nextCheckAt)
	}
	return action{do: doNothing, until: until}
}

// needsExitWatch reports whether the agent should start waiting for a running container's process to exit. It can't
// while the runtime isn't responding.
func (in *input) needsExitWatch() bool { return !in.progress.exitWatched && !in.containerStale }

// stepAwaitLease handles a run that's ready to start, but is waiting for the cluster to grant it a lease. It reports
// the wait once.
func stepAwaitLease(in input) action {
	if in.progress.reason != reasonAwaitingLease {
		return action{do: doAwaitLease}
	}
	return action{do: doNothing}
}

// stepEnded handles a run whose process has exited. It first finds out whether the guard caused the exit.
func stepEnded(in input) action {
	if in.needsGuardQuery() {
		return stepQueryGuard(in)
	}
	end := endReport(in)
	if next, ok := stepRestart(in, end); ok {
		return next
	}
	return action{do: doDelete, end: end}
}

// stepQueryGuard queries the guard, once the backoff from any failed queries is over.
func stepQueryGuard(in input) action {
	if retryAt := in.progress.guard.retryAt; in.now < retryAt {
		return action{do: doNothing, until: retryAt}
	}
	return action{do: doQueryGuard}
}

// earliest returns the earlier of two times, ignoring one that's 0.
func earliest(a, b time.Duration) time.Duration {
	if a == 0 {
		return b
	}
	if b == 0 {
		return a
	}
	return min(a, b)
}

// gracefulReasons applies when the agent, rather than the cluster, decides to stop a run. If the reason is listed here,
// the run is sent SIGTERM and given a grace period. Otherwise it's killed immediately.
var gracefulReasons = map[string]bool{
	reasonNotReady:              true,
	model.ReasonUnhealthy:       true,
	model.ReasonLeaseExpired:    true,
	model.ReasonMaxDuration:     true,
	model.ReasonLifetime:        true,
	model.ReasonGangRankEnded:   true,
	model.ReasonLauncherEnded:   true,
	model.ReasonOverGPUFraction: true,
	model.ReasonOverMemoryLimit: true,
}

// stepStop handles a container that must be removed. If the run is entitled to a grace period, it's sent SIGTERM first.
// Otherwise it's killed immediately. An unavailable runtime neither extends the grace period nor delays SIGKILL.
func stepStop(in input) action {
	if in.container.State == runtime.StateExited && in.assignment != nil {
		return stepEnded(in)
	}
	if in.container.State != runtime.StateRunning {
		return action{do: doDelete, end: endReport(in)}
	}

	// The process is still running.
	p := &in.progress
	survivedKill := p.stop.killedAt != 0 && in.now >= p.stop.killedAt+killTimeout
	if survivedKill && !p.stuckReported {
		return action{do: doReportStuck}
	}
	if in.needsExitWatch() {
		return action{do: doAdopt}
	}

	if in.hasGracePeriod() {
		return stepStopGracefully(in)
	}
	return stepSendKill(in)
}

// stepStopGracefully takes a running container through the stages of a graceful stop: let a service finish its open
// requests, send SIGTERM, wait out the grace period, and send SIGKILL.
func stepStopGracefully(in input) action {
	if in.isDraining() {
		return action{do: doNothing, until: in.now + drainPollInterval}
	}

	// SIGTERM is always tried once, even if there's no time left.
	stop := &in.progress.stop
	termAttempted := stop.graceStart != 0
	if !termAttempted {
		return action{do: doTerm}
	}

	graceEnd := in.killAt()
	if in.now >= graceEnd {
		return stepSendKill(in)
	}
	if !stop.termSent { // the earlier attempts failed
		return action{do: doTerm}
	}
	return action{do: doNothing, until: graceEnd}
}

// stepSendKill sends SIGKILL, or waits until it's time to send it again.
func stepSendKill(in input) action {
	if nextKillAt := in.progress.stop.nextKillAt; in.now < nextKillAt {
		return action{do: doNothing, until: nextKillAt}
	}
	return action{do: doKill}
}

// hasGracePeriod reports whether a container that must stop is given time to exit on its own after SIGTERM. There's no
// grace period if the cluster already considers the run finished, or if the agent is stopping the run for a reason that
// isn't in gracefulReasons.
func (in *input) hasGracePeriod() bool {
	p := &in.progress
	alreadyKilled := p.stop.killedAt != 0
	if alreadyKilled || in.isOverdue() {
		return false
	}
	if p.end != nil && !gracefulReasons[p.end.Reason] {
		return false
	}
	if in.assignment == nil {
		return in.stopGrace() > 0
	}
	return !in.assignment.Phase.IsTerminal()
}

// stepGone handles a run that has no container and won't get another.
func stepGone(in input) action {
	p := &in.progress
	a := in.assignment
	clusterAwaitsRelease := !a.Phase.IsTerminal() || a.Unreleased // the cluster still considers the GPUs taken
	switch {
	case in.owesEndReport() && in.needsGuardQuery():
		return stepQueryGuard(in)
	case in.owesEndReport():
		return action{do: doReportEnd, end: endReport(in)}
	case p.networkAttached:
		return action{do: doDetach}
	case p.mountedDisk != "":
		return action{do: doUnmount}
	case !p.release.done && clusterAwaitsRelease:
		return action{do: doRelease}
	}
	return action{do: doNothing}
}

// stepCleanUp handles a run that has neither an assignment nor a container.
func stepCleanUp(in input) action {
	p := &in.progress
	switch {
	case p.networkAttached:
		return action{do: doDetach}
	case p.mountedDisk != "":
		return action{do: doUnmount}
	case len(p.release.orphanDevices) > 0 && !p.release.done:
		return action{do: doRelease}
	}
	return action{do: doForget}
}

// isRunning reports whether the run has a running container.
func (in *input) isRunning() bool {
	return in.container != nil && in.container.State == runtime.StateRunning
}

// mustStop reports whether the cluster or the agent has decided that the run must stop.
func (in *input) mustStop() bool {
	a := in.assignment
	return a.Desired == model.RunDesiredStopped || a.Phase.IsTerminal() || in.progress.end != nil
}

// isTooLateToCreate reports whether it's too late to create a container for the run. Apart from local restarts, a run
// starts only once. If its container is missing after that, the run has ended without the agent noticing.
func (in *input) isTooLateToCreate() bool {
	if in.mustStop() {
		return true
	}
	if in.isRestarting() {
		// A restart needs the container's command. Once a run has started, the cluster only includes the command in the
		// assignment if the run has a restart policy.
		return in.assignment.RestartPolicy == nil
	}
	phase := in.phase()
	return phase == model.PhaseRunning || phase == model.PhaseStopping || in.progress.lifecycle.StartedMS != 0
}

// awaitsVolume reports whether the run's volume is still on its way to this node.
func (in *input) awaitsVolume() bool {
	return in.assignment.Volume != nil && in.assignment.Volume.IsIncoming
}

// needsProbe reports whether the run is starting and has a probe.
func (in *input) needsProbe() bool {
	return in.assignment.Spec.Probe != nil && in.phase().CanBecome(model.PhaseRunning)
}

// isEndedByCluster reports whether the run is assigned to this node, and the cluster has recorded it as finished.
func (in *input) isEndedByCluster() bool {
	return in.assignment != nil && in.assignment.Phase.IsTerminal()
}

// owesEndReport reports whether the cluster is still expecting the run's final report.
func (in *input) owesEndReport() bool {
	return in.assignment != nil && !in.assignment.Phase.IsTerminal() && !in.progress.endSent
}

// phase returns the phase that the cluster has recorded or the one that the agent last reported, whichever is later.
func (in *input) phase() model.Phase {
	if in.assignment.Phase.CanBecome(in.progress.phase) {
		return in.progress.phase
	}
	return in.assignment.Phase
}

// canStart reports whether the run has a valid go-ahead, which is the leader's permission to start. A local restart
// doesn't need one.
func (in *input) canStart() bool {
	if in.isRestarting() {
		return true
	}
	p := &in.progress
	granted := p.goAhead != nil && p.goAhead.Start
	return granted && in.now-p.goAheadAskedAt <= model.GoAheadWindow
}

// stopGrace returns the time between SIGTERM and SIGKILL. For an orphan that an operator wants killed, that's the grace
// period recorded in the container's labels.
func (in *input) stopGrace() time.Duration {
	if in.assignment != nil {
		return time.Duration(in.assignment.Spec.StopGrace) * time.Second
	}
	if in.killOrphan && in.container != nil {
		return labeledStopGrace(in.container)
	}
	return 0
}
