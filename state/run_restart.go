package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// When a run finishes while its instance should still be running, a new run may follow. A failure of the workload
// counts toward max_restarts (Run.Restarts), and delays the next run by a growing amount. A stop for an external
// reason, such as a drain or a preemption, doesn't count: the run is simply requeued. GPU failures, lost nodes and
// reaching the max duration each have their own counter: Run.GPUFailures, Run.Losses and Run.Timeouts.
//
// A "local restart" is different: a node that is offline restarts the process itself, within the same run.
//
// A gang is a job whose runs, called ranks, start and stop together. Its ranks also restart together.

// restart applies the restart policy to an instance that should be running, but whose run has finished. A run that was
// never placed isn't restarted, and one that reached its max duration is restarted only if Instance.TimeoutRestarts
// allows it. All other failures count the same, whether the process or the node failed, because there's no telling
// which ones a restart will fix. The delay between restarts limits the waste.
func (t restarter) restart(inst *model.Instance, ended *model.Run) {
	// In a gang, the run that caused the gang to end determines what happens to all ranks.
	ended = t.instances.gangEndCause(inst, ended)
	if ended == nil {
		return
	}

	// Update Instance.CrashLoop last. Adding the next run stores a copy of inst, which would overwrite the update.
	defer t.countCrash(inst, ended)

	// Handle the causes that have rules of their own: a run that was abandoned on an unreachable node, a failed GPU, a
	// lost node, and GPU memory that another run took (restartNeighbor). Each helper reports whether it handled the run.
	if ended.Reason == model.ReasonAbandoned && ended.Phase == model.PhaseLost {
		t.requeue(inst, ended, "because node "+nodeName(t, ended.Node)+" is unreachable")
		return
	}
	if t.restartAfterGPUFailure(inst, ended) {
		return
	}
	if t.restartAfterLoss(inst, ended) {
		return
	}
	if t.restartNeighbor(inst, ended) {
		return
	}

	policy := inst.RestartPolicy.WithDefault(inst.Kind)
	if t.requeueUnstarted(inst, ended, policy) {
		return
	}
	if t.requeueAfterClusterStop(inst, ended, policy) {
		return
	}
	if t.restartAfterTimeout(inst, ended) {
		return
	}
	if t.sleepAfterCrash(inst, ended, policy) {
		return
	}

	// A run that used its whole max duration isn't restarted. The exception is a run with local restarts: its processes
	// shared one max duration, so the last one didn't get the full time.
	usedMaxDuration := ended.Reason == model.ReasonMaxDuration && ended.LocalRestarts.Total == 0
	neverPlaced := ended.Node == ""
	if neverPlaced || usedMaxDuration || !policy.ShouldRestart(ended.Phase) {
		return
	}
	t.restartCounted(inst, ended, policy)
}

// requeueUnstarted requeues a run that never got the chance to start, and reports whether that was the case.
func (t restarter) requeueUnstarted(inst *model.Instance, ended *model.Run, policy model.RestartPolicy) bool {
	moveFailed := ended.Reason == model.ReasonMoveFailed && !hasStarted(ended)
	// Even a run that must never restart gets another try if it never had a process. Under the other policies, a lost
	// run follows the policy.
	lostEarly := policy.Mode == model.RestartNever && wasLostBeforeStart(t, ended)
	if isRefusedByNode(ended) || moveFailed || lostEarly {
		t.requeue(inst, ended, "before it started: "+ended.Message)
		return true
	}
	return false
}

// requeueAfterClusterStop handles a run that the cluster stopped for a reservation, a drain or another run, and reports
// whether that was the case. A rank that failed during such a stop counts too, because a rank can crash when its peers
// exit, before the stop reaches its own node.
func (t restarter) requeueAfterClusterStop(inst *model.Instance, ended *model.Run, policy model.RestartPolicy) bool {
	failedRank := ended.Phase == model.PhaseFailed && ended.Group != ""
	if ended.Phase != model.PhaseStopped && !failedRank {
		return false
	}

	switch ended.StopReason {
	case model.ReasonReserved:
		t.requeue(inst, ended, "for a reservation")
	case model.ReasonNodeDrained, model.ReasonGPUDrained:
		t.restartDrained(inst, ended, policy)
	case model.ReasonPreempted:
		t.requeue(inst, ended, "for a higher-priority run")
	case model.ReasonGPUsReclaimed:
		t.requeue(inst, ended, "to return borrowed GPUs")
	default:
		return false
	}
	return true
}

// restartAfterTimeout handles a job that reached its max duration and asked to be requeued, and reports whether that
// was the case. The next run goes to the back of the queue and must be admitted like any other, so the time limit
// still gives other runs a chance.
func (t restarter) restartAfterTimeout(inst *model.Instance, ended *model.Run) bool {
	if inst.Kind != model.KindJob || inst.TimeoutRestarts == 0 || ended.Phase != model.PhaseFailed {
		return false
	}

	// Check every rank. When one rank exits at the time limit, another may crash and be the first to report.
	timedOut := func(rank *model.Instance) bool { return t.latestRun(rank).Reason == model.ReasonMaxDuration }
	if !slices.ContainsFunc(gangRanks(t, inst), timedOut) {
		return false
	}

	// Count the timeout on a copy of the run. addNextRuns copies the count from there to the next run.
	counted := *ended
	counted.Timeouts++
	if counted.Timeouts > inst.TimeoutRestarts {
		t.giveUp(ended, fmt.Sprintf("requeue limit reached (%d)", inst.TimeoutRestarts))
		return true
	}
	if t.giveUpIfQuotaLow(inst, ended, counted.Timeouts) {
		return true
	}

	counts := failureCounts{restarts: counted.Restarts, gpuFailures: gpuFailuresUntil(ended, counted.Times.Ended)}
	message := fmt.Sprintf("requeued (%d of %d) after run %d reached its max duration",
		counted.Timeouts, inst.TimeoutRestarts, counted.Attempt)
	t.addNextRuns(inst, &counted, counts, time.Time{}, message)
	return true
}

// wasLostBeforeStart reports whether a run was lost with its node before it, or any rank of its gang, had a process.
func wasLostBeforeStart(in memdb.Reader, run *model.Run) bool {
	// GangWait stays set until all ranks of a gang are ready, and no rank starts its process before then.
	return run.Phase == model.PhaseLost && hasNeverStarted(in, run) && (run.Group == "" || run.GangWait != "")
}

// restartCounted creates a restart that counts toward max_restarts.
func (t restarter) restartCounted(inst *model.Instance, ended *model.Run, policy model.RestartPolicy) {
	count, delay := model.CountRestart(inst.Kind, ended.Restarts, resetsCounts(inst, ended))
	firstInRow := delay == model.MinRestartDelay
	if ended.Phase == model.PhaseLost && firstInRow {
		// The node was lost, and nothing suggests that the next run will fail too. Start it now.
		delay = 0
	}

	if policy.IsExceededBy(count) {
		t.giveUp(ended, fmt.Sprintf("restart limit reached (%d)", policy.MaxRestarts))
		return
	}
	if t.giveUpIfQuotaLow(inst, ended, count) {
		return
	}

	progress := fmt.Sprintf("restart %d", count)
	if policy.MaxRestarts > 0 {
		progress = fmt.Sprintf("restart %d of %d", count, policy.MaxRestarts)
	}

	when := "now"
	notBefore := time.Time{}
	if delay > 0 {
		notBefore = t.at.Add(delay)
		when = "at " + words.ExactTime(notBefore)
	}

	counts := failureCounts{restarts: count, gpuFailures: gpuFailuresUntil(ended, ended.Times.Ended)}
	message := fmt.Sprintf("restarting %s (%s) after run %d %s: %s",
		when, progress, ended.Attempt, phaseVerb(ended.Phase), ended.Message)
	t.addNextRuns(inst, ended, counts, notBefore, message)
}

// failureCounts holds the values of Run.Restarts and Run.GPUFailures for the next run.
type failureCounts struct{ restarts, gpuFailures int }

// addNextRuns queues the run that replaces ended, or one run per rank for a gang. If notBefore isn't zero, the new
// runs won't start until then.
func (t restarter) addNextRuns(
	inst *model.Instance, ended *model.Run, counts failureCounts, notBefore time.Time, message string,
) {
	// If the gang was still waiting to start, or the run was rescheduled off an unreachable node, no process has
	// started. Discard the volumes that were never used, which would otherwise tie the next runs to the same nodes.
	gangNeverStarted := ended.GangWait != ""
	if gangNeverStarted || ended.Reason == model.ReasonNodeUnreachable {
		for _, rank := range gangRanks(t, inst) {
			t.volumes.discardUnused(t.latestRun(rank))
		}
		inst = instances.Get(t, "id", inst.ID) // discarding a volume changes the instance
	}

	user := t.userOfRestart(inst, ended)
	// If inst isn't part of a gang, gangRanks returns just inst.
	for _, rank := range gangRanks(t, inst) {
		next := t.runs.next(rank, t.derivedID())
		next.Restarts = counts.restarts
		next.GPUFailures = counts.gpuFailures
		next.Losses = countLosses(inst, ended)
		next.Timeouts = ended.Timeouts
		next.CountedForMonth = true // a restart doesn't count toward the monthly run limit again
		next.NotBefore = notBefore
		next.Message = message

		// Run.User pays for the run, and can be someone other than the instance's owner. That user only agreed to the
		// old settings, so if the owner has changed them, the owner pays.
		next.User = user
		changed := next.Resources != *ended.RequestedResources() || next.Spec.MaxDuration != ended.Spec.MaxDuration
		if changed && rank.IsChangedByOwner {
			next.User = rank.Owner
		}

		// A run that the cluster stopped keeps its position in the queue.
		if ended.Phase == model.PhaseStopped {
			next.QueueKey = cmp.Or(ended.QueueKey, ended.ID)
		}
		// The next run also remembers whether this one overtook a queued run, or was overdue itself. Those times
		// determine who can preempt whom (see queue_overtaking.go).
		switch ended.StopReason {
		case model.ReasonGPUsReclaimed:
			next.OvertookAt = ended.OvertookAt
		case model.ReasonReserved:
			next.OverdueSince = ended.OverdueSince
		}

		if !notBefore.IsZero() {
			next.Reason = model.ReasonRestartBackoff
		}
		t.runs.add(rank, next, fmt.Sprintf("run %d of %s created; %s", next.Attempt, rank.Name, next.Message))
	}
}

// restartDrained requeues a run that was stopped because its node or GPU was drained. A drain is treated like losing
// the node, so no new run starts unless the restart policy restarts lost runs. The restart isn't counted or delayed.
func (t restarter) restartDrained(inst *model.Instance, ended *model.Run, policy model.RestartPolicy) {
	cause := "node " + nodeName(t, ended.Node) + " was drained"
	if ended.StopReason == model.ReasonGPUDrained {
		cause = ended.StopMessage
	}

	if !policy.ShouldRestart(model.PhaseLost) {
		updated := *ended
		updated.Message = fmt.Sprintf(
			"stopped because %s; not restarting (restart policy: %s). To restart: berth start %s",
			cause, policy.Mode, inst.TaskName())
		t.runs.put(&updated)
		return
	}
	t.requeue(inst, ended, "because "+cause)
}

// requeue queues the next run of an instance whose run was stopped through no fault of its own. It doesn't count
// toward max_restarts.
func (t restarter) requeue(inst *model.Instance, ended *model.Run, why string) {
	notBefore, when := t.delayAfterUnusableGPUs(ended)
	counts := failureCounts{restarts: ended.Restarts, gpuFailures: gpuFailuresUntil(ended, ended.Times.Ended)}
	message := fmt.Sprintf("restarting%s after run %d was stopped %s", when, ended.Attempt, why)
	t.addNextRuns(inst, ended, counts, notBefore, message)
}

// hasRunLong reports whether, by the given time, a run has been running long enough to reset the counts of consecutive
// failures.
func hasRunLong(run *model.Run, until time.Time) bool {
	return !run.Times.Running.IsZero() && until.Sub(run.Times.Running) >= model.RestartCountResetAfter
}

func phaseVerb(p model.Phase) string {
	if p == model.PhaseLost {
		return "was lost"
	}
	return string(p) // "failed" and "succeeded" are verbs already
}

// giveUp records on a run why it won't be restarted again.
func (t restarter) giveUp(run *model.Run, why string) {
	n := *run
	n.Message += "; " + why
	t.runs.put(&n)
	t.addEventOf("run.restarts_exhausted", &n, n.Reason, n.Message)
}

// startNow skips the rest of a restart delay because a user asked for the run to start. It also resets the restart
// count.
func (t restarter) startNow(run *model.Run) {
	n := *run
	n.NotBefore = time.Time{}
	n.Restarts = 0
	t.runs.requeue(&n, model.ReasonWaitingForPlacement, "started early by "+t.env.Principal)
}

// resetsCounts reports whether a finished run worked long enough to reset the counts of consecutive failures.
//
// For a lost job, only the run time that its node reported counts. Otherwise a job that immediately crashes its node
// would appear to have worked until the leader declared it lost, and would go on to crash one node after another.
// If the run had local restarts, only the time of its last process counts.
func resetsCounts(inst *model.Instance, ended *model.Run) bool {
	if !hasRunLong(ended, ended.Times.Ended) {
		return false
	}
	if inst.IsLostWithFailover(ended) || ended.LocalRestarts.Total > 0 {
		// The charged time is what the node reported. It includes the startup and any earlier processes.
		lastProcessMS := ended.ChargedMS - ended.Unused.StartupMS - ended.LocalRestarts.EarlierMS
		return lastProcessMS >= model.RestartCountResetAfter.Milliseconds()
	}
	return true
}

// noteLocalRestarts records the restarts that a run's node made on its own, and returns the updated run.
func (t runRules) noteLocalRestarts(run *model.Run, r model.LocalRestarts) *model.Run {
	added := r.Total - run.LocalRestarts.Total
	if added <= 0 {
		return run
	}

	updated := *run
	updated.Restarts = r.Count
	updated.LocalRestarts = model.LocalRestarts{Total: r.Total, EarlierMS: r.EarlierMS}
	t.put(&updated)
	t.addEventOf("run.restarted", &updated, "", fmt.Sprintf("restarted %s while node %s was offline; last exit: %s",
		words.Count(added, "time"), nodeName(t, updated.Node), r.LastExit))
	return &updated
}

// countLosses returns the value of Run.Losses for the run that replaces ended.
func countLosses(inst *model.Instance, ended *model.Run) (count int) {
	if !resetsCounts(inst, ended) {
		count = ended.Losses
	}
	if inst.IsLostWithFailover(ended) {
		count++
	}
	return count
}

// restartAfterLoss restarts a job or service whose run was lost because its node was cut off from the cluster, if it's
// set to fail over to another node. The restart is immediate and doesn't count toward max_restarts. If restartAfterLoss
// returns false, the caller applies the normal restart policy.
func (t restarter) restartAfterLoss(inst *model.Instance, ended *model.Run) bool {
	if !inst.IsLostWithFailover(ended) || !inst.RestartPolicy.ShouldRestart(model.PhaseLost) {
		return false
	}
	if countLosses(inst, ended) > model.MaxUncountedLosses {
		return false
	}

	counts := failureCounts{restarts: ended.Restarts, gpuFailures: gpuFailuresUntil(ended, ended.Times.Ended)}
	message := fmt.Sprintf("restarting now after run %d was lost: %s", ended.Attempt, ended.Message)
	t.addNextRuns(inst, ended, counts, time.Time{}, message)
	return true
}

// Each restart adds a run to the replicated state, where every user has a quota in bytes (see fsm_quota.go). An
// automatic restart doesn't come from a request that the quota could reject. Instead, replaced runs are shrunk, and a
// loop of quick restarts is cut off before it fills the quota.

// maxReplacedSpecBytes is how much text, such as the command and environment, a run can keep once it is replaced.
const maxReplacedSpecBytes = 4 << 10

// shrinkReplaced drops the environment, command, entrypoint and probe from a run that is being replaced, if they are
// large. The instance still has these options.
func (t runRules) shrinkReplaced(id string) {
	old := runs.Get(t, "id", id)
	if old == nil || old.Spec.TextSize() <= maxReplacedSpecBytes {
		return
	}

	shrunk := *old
	shrunk.Spec.Env = nil
	shrunk.Spec.Command = nil
	shrunk.Spec.Entrypoint = nil
	shrunk.Spec.Probe = nil
	t.put(&shrunk)
}

// restartsOnLowQuota is how many restarts an instance still gets when its user's history quota is nearly used up.
const restartsOnLowQuota = 3

// giveUpIfQuotaLow cuts off a loop of quick restarts that is about to fill the quota, and reports whether it did. count
// is the number of the restart that would come next.
func (t restarter) giveUpIfQuotaLow(inst *model.Instance, ended *model.Run, count int) bool {
	if count <= restartsOnLowQuota || resetsCounts(inst, ended) || !isHistoryQuotaLow(t, ended) {
		return false
	}
	t.giveUp(ended, "not restarting because "+ended.User+
		"'s run history quota is nearly exhausted. Fix what's causing the repeated restarts")
	return true
}

// isHistoryQuotaLow reports whether a run's user has used more than three quarters of their quota for history,
// such as finished runs.
func isHistoryQuotaLow(in memdb.Reader, run *model.Run) bool {
	used, limit := historySpaceOf(in, spaceUse{workspace: run.Workspace, user: run.User})
	return used.Bytes > limit.bytes/4*3
}
