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

// When a run ends although its instance should be running, a new run may follow. A failure of the program counts for
// max_restarts (Run.Restarts), and the next run has a growing delay. A stop for an outside reason, such as a drain or a
// preemption, doesn't count (requeue). Failed GPUs and lost nodes have their own counts, Run.GPUFailures and Run.Losses,
// and so does the max duration: Run.Timeouts.

// restart applies the restart policy after a run has ended although its instance should be
// running. No run follows a run that was never placed. After the max duration, only TimeoutRestarts applies.
// All other failures count alike, whether of the process or of the node: nobody can know which
// failure a restart solves. The delays between restarts limit the waste.
func (t restarter) restart(inst *model.Instance, ended *model.Run) {
	if ended = t.instances.gangEndCause(inst, ended); ended == nil {
		return
	}
	defer t.countCrash(inst, ended) // last, because the next run is added to a copy of inst

	if ended.Reason == model.ReasonAbandoned && ended.Phase == model.PhaseLost {
		t.requeue(inst, ended, "because node "+nodeName(t, ended.Node)+" is unreachable")
		return
	}
	if t.restartAfterGPUFailure(inst, ended) || t.restartAfterLoss(inst, ended) || t.restartNeighbour(inst, ended) {
		return
	}

	policy := inst.RestartPolicy.WithDefault(inst.Kind)
	if isRefusedByNode(ended) || ended.Reason == model.ReasonMoveFailed && !hasStarted(ended) ||
		policy.Mode == model.RestartNever && wasLostBeforeStart(t, ended) {
		t.requeue(inst, ended, "before it started: "+ended.Message)
		return
	}

	// A rank can fail from the loss of its peers before the stop reaches its own node.
	if ended.Phase == model.PhaseStopped || ended.Phase == model.PhaseFailed && ended.Group != "" {
		switch ended.StopReason {
		case model.ReasonReserved:
			t.requeue(inst, ended, "for a reservation")
			return
		case model.ReasonNodeDrained, model.ReasonGPUDrained:
			t.restartDrained(inst, ended, policy)
			return
		case model.ReasonPreempted:
			t.requeue(inst, ended, "for a higher-priority run")
			return
		case model.ReasonGPUsReclaimed:
			t.requeue(inst, ended, "to return borrowed GPUs")
			return
		}
	}

	if t.restartAfterTimeout(inst, ended) {
		return
	}

	// Local restarts share one max duration, so the last process hasn't had all of it.
	hasUsedMaxDuration := ended.Reason == model.ReasonMaxDuration && ended.LocalRestarts.Total == 0
	if ended.Node == "" || hasUsedMaxDuration || !policy.ShouldRestart(ended.Phase) {
		return
	}
	t.restartCounted(inst, ended, policy)
}

// restartAfterTimeout handles a job that has reached its max duration and asked to be requeued. The next run joins the end
// of the queue and must be admitted like any other, so the time limit still lets others take their turn.
func (t restarter) restartAfterTimeout(inst *model.Instance, ended *model.Run) bool {
	if inst.Kind != model.KindJob || inst.TimeoutRestarts == 0 || ended.Phase != model.PhaseFailed {
		return false
	}

	// A rank can crash, and report it first, because its peer exited at the time limit.
	if !slices.ContainsFunc(gangRanks(t, inst), func(rank *model.Instance) bool { return t.latestRun(rank).Reason == model.ReasonMaxDuration }) {
		return false
	}

	n := *ended
	switch n.Timeouts++; {
	case n.Timeouts > inst.TimeoutRestarts:
		t.giveUp(ended, fmt.Sprintf("requeue limit reached (%d)", inst.TimeoutRestarts))
	case !t.giveUpWithoutSpace(inst, ended, n.Timeouts):
		t.addNextRuns(inst, &n, failureCounts{n.Restarts, gpuFailuresUntil(ended, n.Times.Ended)}, time.Time{},
			fmt.Sprintf("requeued (%d of %d) after run %d reached its max duration", n.Timeouts, inst.TimeoutRestarts, n.Attempt))
	}
	return true
}

// wasLostBeforeStart reports whether a run was lost with its node before it, or any rank of its gang, had a process.
func wasLostBeforeStart(in memdb.Reader, run *model.Run) bool {
	return run.Phase == model.PhaseLost && hasNeverStarted(in, run) && (run.Group == "" || run.GangWait != "")
}

// restartCounted creates a restart that counts toward max_restarts.
func (t restarter) restartCounted(inst *model.Instance, ended *model.Run, policy model.RestartPolicy) {
	count, delay := model.CountRestart(inst.Kind, ended.Restarts, resetsCounts(inst, ended))
	if ended.Phase == model.PhaseLost && delay == model.MinRestartDelay { // after a first loss, the next run isn't likely to fail
		delay = 0
	}

	if policy.IsExceededBy(count) {
		t.giveUp(ended, fmt.Sprintf("restart limit reached (%d)", policy.MaxRestarts))
		return
	}
	if t.giveUpWithoutSpace(inst, ended, count) {
		return
	}

	which := fmt.Sprintf("restart %d", count)
	if policy.MaxRestarts > 0 {
		which = fmt.Sprintf("restart %d of %d", count, policy.MaxRestarts)
	}

	when := "now"
	notBefore := time.Time{}
	if delay > 0 {
		notBefore = t.at.Add(delay)
		when = "at " + words.ExactTime(notBefore)
	}

	t.addNextRuns(inst, ended, failureCounts{count, gpuFailuresUntil(ended, ended.Times.Ended)}, notBefore,
		fmt.Sprintf("restarting %s (%s) after run %d %s: %s", when, which, ended.Attempt, phaseVerb(ended.Phase), ended.Message))
}

// failureCounts has the values of Run.Restarts and Run.GPUFailures for the next run.
type failureCounts struct{ restarts, gpuFailures int }

// addNextRuns creates the run after an ended one, or the next runs of the whole gang.
func (t restarter) addNextRuns(inst *model.Instance, ended *model.Run, counts failureCounts, notBefore time.Time, message string) {
	// No process has started, and the unused volumes would tie the next runs to the same nodes.
	if ended.GangWait != "" || ended.Reason == model.ReasonNodeUnreachable {
		for _, rank := range gangRanks(t, inst) {
			t.volumes.discardUnused(t.latestRun(rank))
		}
		inst = instances.Get(t, "id", inst.ID)
	}

	user := t.userOfRestart(inst, ended)
	for _, rank := range gangRanks(t, inst) {
		n := t.runs.next(rank, t.derivedID())
		n.Restarts, n.CountedForMonth, n.User = counts.restarts, true, user // a restart isn't another run of the month
		changed := n.Resources != *ended.RequestedResources() || n.Spec.MaxDuration != ended.Spec.MaxDuration
		// Run.User pays for the run. ended.User has asked only for the old settings, so the owner pays for the new ones.
		if changed && rank.IsChangedByOwner {
			n.User = rank.Owner
		}

		n.GPUFailures, n.Losses = counts.gpuFailures, countLosses(inst, ended)
		n.Timeouts = ended.Timeouts
		n.NotBefore = notBefore
		n.Message = message
		if ended.Phase == model.PhaseStopped { // the cluster has stopped the run, so it keeps its age in the queue
			n.QueueKey = cmp.Or(ended.QueueKey, ended.ID)
		}

		switch ended.StopReason {
		case model.ReasonGPUsReclaimed:
			n.OvertookAt = ended.OvertookAt
		case model.ReasonReserved:
			n.OverdueSince = ended.OverdueSince
		}

		if !notBefore.IsZero() {
			n.Reason = model.ReasonRestartBackoff
		}
		t.runs.add(rank, n, fmt.Sprintf("run %d of %s created; %s", n.Attempt, rank.Name, n.Message))
	}
}

// restartDrained starts a run again that was stopped because its node or its GPU is drained. A drain counts as a loss of
// the node: if the restart policy doesn't restart lost runs, no new run starts. The restart isn't counted and has no delay.
func (t restarter) restartDrained(inst *model.Instance, ended *model.Run, policy model.RestartPolicy) {
	cause := "node " + nodeName(t, ended.Node) + " was drained"
	if ended.StopReason == model.ReasonGPUDrained {
		cause = ended.StopMessage
	}

	if !policy.ShouldRestart(model.PhaseLost) {
		n := *ended
		n.Message = fmt.Sprintf("stopped because %s; not restarting (restart policy: %s). To restart: berth start %s",
			cause, policy.Mode, inst.TaskName())
		t.runs.put(&n)
		return
	}
	t.requeue(inst, ended, "because "+cause)
}

// requeue creates the next run of an instance whose run was stopped for a reason outside the
// instance.
func (t restarter) requeue(inst *model.Instance, ended *model.Run, why string) {
	notBefore, when := t.delayAfterUnusableGPUs(ended)
	t.addNextRuns(inst, ended, failureCounts{ended.Restarts, gpuFailuresUntil(ended, ended.Times.Ended)},
		notBefore, fmt.Sprintf("restarting%s after run %d was stopped %s", when, ended.Attempt, why))
}

// hasRunLong reports whether a run is so old at the time "until" that its failure resets the counts of failures in a
// row.
func hasRunLong(run *model.Run, until time.Time) bool {
	return !run.Times.Running.IsZero() && until.Sub(run.Times.Running) >= model.RestartCountResetAfter
}

func phaseVerb(p model.Phase) string {
	if p == model.PhaseLost {
		return "was lost"
	}
	return string(p) // failed, succeeded
}

// giveUp writes into a run why there is no further restart.
func (t restarter) giveUp(run *model.Run, why string) {
	n := *run
	n.Message += "; " + why
	t.runs.put(&n)
	t.addEventOf("run.restarts_exhausted", &n, n.Reason, n.Message)
}

// startNow ends the delay of a restart because a user asks for the start. The count of restarts
// begins again.
func (t restarter) startNow(run *model.Run) {
	n := *run
	n.NotBefore = time.Time{}
	n.Restarts = 0
	t.runs.setWaiting(&n, model.ReasonWaitingForPlacement, "started early by "+t.env.Principal)
}

// resetsCounts reports whether an ended run has worked for so long that the counts of failures in a row begin again. For
// a lost job, only the lifetime that the node has reported counts: otherwise a program that crashes its host at once
// would seem to have worked until the leader declares the run lost, and would crash one host after another.
// After local restarts, only the last process counts.
func resetsCounts(inst *model.Instance, ended *model.Run) bool {
	reportedMS := ended.ChargedMS - ended.Unused.StartupMS - ended.LocalRestarts.EarlierMS
	needsReport := inst.IsLostJobRun(ended) || ended.LocalRestarts.Total > 0
	return hasRunLong(ended, ended.Times.Ended) && (!needsReport || reportedMS >= model.RestartCountResetAfter.Milliseconds())
}

// noteLocalRestarts records the restarts that a run's node made on its own, and returns the updated run.
func (t runRules) noteLocalRestarts(run *model.Run, r model.LocalRestarts) *model.Run {
	added := r.Total - run.LocalRestarts.Total
	if added <= 0 {
		return run
	}
	n := *run
	n.Restarts = r.Count
	n.LocalRestarts = model.LocalRestarts{Total: r.Total, EarlierMS: r.EarlierMS}
	t.put(&n)
	t.addEventOf("run.restarted", &n, "", fmt.Sprintf("restarted %s while node %s was offline; last exit: %s",
		words.Count(added, "time"), nodeName(t, n.Node), r.LastExit))
	return &n
}

// countLosses returns Run.Losses for the run that follows an ended run.
func countLosses(inst *model.Instance, ended *model.Run) (count int) {
	if !resetsCounts(inst, ended) {
		count = ended.Losses
	}
	if inst.IsLostJobRun(ended) {
		count++
	}
	return count
}

// restartAfterLoss restarts a job with a failover time, whose run has ended because its node had no contact to the
// cluster. The restart has no delay, and doesn't count for max_restarts. If the result is false, the caller applies the
// normal restart policy.
func (t restarter) restartAfterLoss(inst *model.Instance, ended *model.Run) bool {
	if !inst.IsLostJobRun(ended) || !inst.RestartPolicy.ShouldRestart(model.PhaseLost) || countLosses(inst, ended) > model.MaxUncountedLosses {
		return false
	}
	counts := failureCounts{ended.Restarts, gpuFailuresUntil(ended, ended.Times.Ended)}
	t.addNextRuns(inst, ended, counts, time.Time{}, fmt.Sprintf("restarting now after run %d was lost: %s", ended.Attempt, ended.Message))
	return true
}

// Each restart adds a run to the replicated state, where each user has a quota of bytes ("space", fsm_quota.go). An
// automatic restart has no request that the quota could refuse. So earlier runs are shrunk, and a loop of quick restarts
// ends before it fills the quota.

// maxReplacedSpecBytes limits the texts, such as command and environment, that an old run keeps after a restart.
const maxReplacedSpecBytes = 4 << 10

// shrinkReplaced removes large options from a run that a new run replaces. The instance has these options.
func (t runRules) shrinkReplaced(id string) {
	old := runs.Get(t, "id", id)
	if old == nil || old.Spec.TextSize() <= maxReplacedSpecBytes {
		return
	}
	n := *old
	n.Spec.Env = nil
	n.Spec.Command = nil
	n.Spec.Entrypoint = nil
	n.Spec.Probe = nil
	t.put(&n)
}

// restartsWithoutSpace is how many restarts an instance gets although lacksSpaceForRestarts is true.
const restartsWithoutSpace = 3

// giveUpWithoutSpace ends a loop of quick restarts that is about to fill the quota, and reports whether it did.
func (t restarter) giveUpWithoutSpace(inst *model.Instance, ended *model.Run, count int) bool {
	if count > restartsWithoutSpace && !resetsCounts(inst, ended) && lacksSpaceForRestarts(t, ended) {
		t.giveUp(ended, "not restarting because "+ended.User+"'s run history quota is nearly exhausted. Fix what's causing the repeated restarts")
		return true
	}
	return false
}

// lacksSpaceForRestarts reports whether the user of a run has used three quarters of the quota for history, such as ended
// runs.
func lacksSpaceForRestarts(in memdb.Reader, run *model.Run) bool {
	used, limit := historySpaceOf(in, spaceUse{workspace: run.Workspace, user: run.User})
	return used.Bytes > limit.bytes/4*3
}
