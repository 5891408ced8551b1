package state

import (
	"fmt"
	"slices"
	"time"

	"berth/internal/message"
	"berth/model"
	"berth/state/billing"
	"berth/state/memdb"
)

// A run is one attempt to execute an instance, in one container. A restart is a new run. A run goes through the phases
// pending → assigned → pulling → starting → running → stopping, and finishes as succeeded, failed, stopped or lost.
// Run.Phase records what has happened so far, and Run.Desired tells the node what to do. A run is "active" from the
// time it's assigned to a node until it finishes.
//
// A job can have several runs at once: the tasks of an "array" are independent of each other, while the "ranks" of a
// "gang" start and stop together.
//
// The methods of runRules never modify a stored run. They write a modified copy, which by convention is called n.

var runs = &memdb.Table[model.Run]{
	Name:   "runs",
	IsCold: isRunOver,
	Indexes: []memdb.Index[model.Run]{
		{Name: "id", Key: func(r *model.Run) []byte { return memdb.Key(r.ID) }},
		{Name: "workspace", Key: func(r *model.Run) []byte { return memdb.Key(r.Workspace, r.ID) }},

		// The queue, oldest first.
		{Name: "pending", Key: func(r *model.Run) []byte {
			return memdb.KeyIf(r.Phase == model.PhasePending && !r.AwaitsDependencies, r.QueueKey+r.ID)
		}},

		// Pending runs that might fail over: those of gangs, of services, and of jobs that have run before.
		{Name: "restarting", Key: func(r *model.Run) []byte {
			return memdb.KeyIf(isPendingJobRerun(r) || isPendingServiceRun(r), r.ID)
		}},

		// Each workspace's active runs, which count toward concurrency limits, and its pending runs by queue group.
		{Name: "live", Key: func(r *model.Run) []byte {
			if r.Phase == model.PhasePending && !r.AwaitsDependencies {
				return memdb.Key(queueGroupKey(r), r.QueueKey+r.ID)
			}
			return memdb.KeyIf(r.Phase.IsActive(), r.Workspace, RunsActive, r.ID)
		}},

		// The runs of each array task, ordered by attempt. They can still be found after the task's row is deleted.
		{Name: "task", Key: func(r *model.Run) []byte {
			return memdb.KeyIf(r.Array != "", r.Instance, uint64(max(0, r.Attempt))) // #nosec G115 -- not negative
		}},

		// Runs with a timer, ordered by when the Tick command has to act on them.
		{Name: "due", Key: func(r *model.Run) []byte { return dueKey(runDueAt(r), r.ID) }},

		// Runs that will reach their max duration, ordered by when Tick warns about it.
		{Name: "ending", Key: func(r *model.Run) []byte { return dueKey(runWarningDueAt(r), r.ID) }},

		// Runs that are in the way of a reservation, ordered by when Tick stops them.
		{Name: "displaced", Key: func(r *model.Run) []byte { return dueKey(displacedAt(r), r.ID) }},

		// The runs that use each workspace's guaranteed GPUs.
		{Name: "guaranteed", Key: func(r *model.Run) []byte {
			return memdb.KeyIf(r.Guaranteed && !r.Phase.IsTerminal(), r.Workspace, r.ID)
		}},

		// Runs that were warned of a preemption, ordered by when Tick withdraws the warning.
		{Name: "reclaimed", Key: func(r *model.Run) []byte { return dueKey(preemptionExpiresAt(r), r.ID) }},

		// Each user's runs that are or once were overdue, meaning that they waited long enough to jump the queue.
		{Name: "overdue", Key: func(r *model.Run) []byte {
			return memdb.KeyIf(!r.OverdueSince.IsZero(), r.User, r.ID)
		}},

		// Pending runs that are overdue or have an elevated priority (see queue_overtaking.go).
		{Name: "bound", Key: boundKey},

		// Active runs that have overtaken a run in the "bound" index.
		{Name: "overtaking", Key: func(r *model.Run) []byte {
			return memdb.KeyIf(!r.OvertookAt.IsZero() && r.Phase.IsActive(), r.ID)
		}},

		// Active runs that a higher-priority run can preempt, lowest priority first.
		{Name: "preemptible", Key: preemptibleKey},

		// Each job's finished runs whose logs are kept until the job is deleted.
		{Name: "held", Key: heldKey},

		// Finished runs whose logs their node has yet to delete.
		{Name: "expiring", Key: func(r *model.Run) []byte {
			return memdb.KeyIf(r.Log == model.LogDeleting, r.Node, r.ID)
		}},

		// Finished runs that the FoldHistory command can delete, ordered by when they finished.
		{Name: "ended", Key: func(r *model.Run) []byte {
			endedMicros := uint64(max(0, r.Times.Ended.UnixMicro())) // #nosec G115 -- not negative
			return memdb.KeyIf(isFoldable(r), endedMicros, r.ID)
		}},

		// Pending runs whose owners were told that they can't start, by job and reason.
		{Name: "stuck", Key: stuckKey},

		// Runs that outlived their paid time or failed to start, ordered by when they finished.
		{Name: "troubled", Key: func(r *model.Run) []byte {
			unpaid := r.Phase.IsTerminal() && r.UnpaidMS > 0
			failedToStart := r.Phase == model.PhaseFailed && model.IsStartFailure(r.Reason)
			if unpaid || failedToStart {
				return dueKey(r.Times.Ended, r.ID)
			}
			return nil
		}},

		// Each workspace's external runs, which execute outside berth but count toward its limits and budgets.
		{Name: "external", Key: func(r *model.Run) []byte {
			return memdb.KeyIf(r.Kind == model.KindExternal, r.Workspace, r.ID)
		}},
		{Name: "project", Key: func(r *model.Run) []byte { return memdb.KeyIf(r.Project != "", r.Project, r.ID) }},

		// The runs that have used each volume. A volume's first run is left out, because it has the volume's ID.
		{Name: "volume", Key: func(r *model.Run) []byte {
			return memdb.KeyIf(r.Volume != "" && r.Volume != r.ID, r.Volume, r.ID)
		}},

		// The gang ranks on each node that have a gang network.
		{Name: "connected", Key: func(r *model.Run) []byte { return memdb.KeyIf(len(r.Ranks) > 0, r.Node, r.ID) }},

		// The runs that each node's agent must know about: those that are active or have unreleased devices.
		{Name: "node", Key: func(r *model.Run) []byte {
			return memdb.KeyIf(r.Node != "" && (r.Phase.IsActive() || r.Unreleased), r.Node, r.ID)
		}},
	},
}

// isRunOver reports whether a run has finished and its node has released its devices.
func isRunOver(r *model.Run) bool { return r.Phase.IsTerminal() && !r.Unreleased }

// RunsActive and RunsWaiting are the two groups of runs that CountRuns and the "live" index distinguish.
const (
	RunsActive  = "active"
	RunsWaiting = "waiting"
)

// start checks limits and budgets, and then queues a new run of inst with the given ID for the scheduler to place.
func (t runRules) start(inst *model.Instance, id string) error {
	t.noteMaxDuration(inst)
	if inst.JobArray != nil {
		return t.arrays.start(inst)
	}

	// If inst depends on other jobs, point its dependencies at the newest ones.
	const keepsTasks = false
	inst = t.dependencies.renew(inst, keepsTasks)
	run := t.next(inst, id)

	request := newAdmissionRequest(t, run, t.findAffordablePlace(run), t.at)
	request.countsWaiting = true
	// Concurrency limits don't apply to a run that fits on its user's reserved GPUs. A job can wait for those GPUs, but
	// any other run needs them to be free.
	request.exempt = fitsInReservations(t, run, t.at) && (run.Kind == model.KindJob || t.hasFreeReservedGPUs(run))
	denial := t.admit(request)

	// admit returns a denial if a limit or budget is in the way. That doesn't always reject the start. Some runs are
	// queued anyway, to be admitted later.
	t.dependencies.hold(inst, run) // sets run.AwaitsDependencies if the run must wait for other jobs
	if run.AwaitsDependencies && denial != nil && denial.Code == model.CodeConcurrency {
		// The jobs that the run depends on may be what is filling the limit.
		denial = nil
	}
	if denial != nil && !t.waitsAfterDenial(run, request, denial.Code) {
		return denial
	}

	if err := t.instances.checkStartable(inst); err != nil {
		return err
	}
	if err := t.checkNewID(id); err != nil {
		return err
	}
	if err := t.dependencies.checkStart(inst); err != nil {
		return err
	}

	t.add(inst, run, fmt.Sprintf("run %d of %s created", run.Attempt, inst.Name))
	t.result.Run = run.ID
	if denial != nil && !run.AwaitsDependencies {
		const placeReserved = false
		t.setWaitingReason(run, string(denial.Code), t.describeFirstWait(run, denial), placeReserved)
	}
	return nil
}

// describeFirstWait returns the message for a new run that is queued despite a denial. If preempting other runs could
// let it start, the message says so and leaves out the denial's advice, since the user doesn't have to do anything.
func (t runRules) describeFirstWait(run *model.Run, denial *model.Error) message.Text {
	if denial.Code != model.CodeConcurrency {
		return denial.Text
	}

	const limited = true // the run is held back by a limit
	switch {
	case HasPreemptReason(t, run, model.PreemptOwnArray, limited):
		return message.Plain("concurrency limit reached; waiting for this user's array tasks to be preempted and requeued")
	case HasPreemptReason(t, run, model.PreemptForPriority, limited):
		return message.Plain("concurrency limit reached; checking whether lower-priority runs can be preempted")
	case HasPreemptReason(t, run, model.PreemptForGuarantee, limited) && len(t.placer.fullClusterLimits(run)) > 0:
		return message.Plain("cluster limit reached; checking whether other runs can be preempted for the workspace's GPU guarantee")
	default:
		return denial.Text
	}
}

// waitsAfterDenial reports whether a new run that was denied admission is queued anyway, instead of being rejected.
// Jobs nearly always wait. Other runs wait only if the obstacle is temporary: jobs are filling a limit, or the budget
// is committed to active jobs.
func (t runRules) waitsAfterDenial(run *model.Run, request admissionRequest, code model.Code) bool {
	if run.Kind == model.KindJob && code != model.CodeWorkspaceArchived {
		return true
	}
	if code == model.CodeConcurrency && t.waitsForJobs(run) {
		return true
	}
	return code.IsAboutBudget() && t.waitsForCommittedMoney(request)
}

// checkNewID checks that id is available for a new run. It must not belong to a volume either, because a volume takes
// the ID of its first run and can outlive that run.
func (t runRules) checkNewID(id string) error {
	if err := checkNewID("run", id, runs.Get(t, "id", id)); err != nil {
		return err
	}
	return checkNewID("run", id, volumes.Get(t, "id", id))
}

// next builds the next run of inst without storing it.
func (t runRules) next(inst *model.Instance, id string) *model.Run {
	run := &model.Run{
		ID:          id,
		Instance:    inst.ID,
		Workspace:   inst.Workspace,
		Project:     inst.Project,
		User:        t.env.Principal,
		Kind:        inst.Kind,
		Attempt:     inst.Attempts + 1,
		Phase:       model.PhasePending,
		Desired:     model.RunDesiredRunning,
		Reason:      model.ReasonWaitingForPlacement,
		Message:     "waiting to be scheduled",
		Resources:   inst.Resources,
		Spec:        inst.Spec,
		Priority:    inst.Priority,
		Preemptible: inst.Preemptible,
		Gang:        inst.Gang,
		Array:       inst.Array,
		HasBudget:   inst.Budget != nil,
		Since:       t.at,
		ModifyIndex: t.index,
	}

	if w := t.workspace(inst.Workspace); w != nil {
		run.FollowWorkspace(w)
	}
	run.AddSetupMode(inst)

	run.Times.SetPhaseTime(model.PhasePending, t.at)
	if prev := t.latestRun(inst); prev != nil {
		run.Replaces = prev.ID

		// Restarting with the same GPU fraction and memory doesn't erase the record of having exceeded them.
		previous := prev.RequestedResources()
		if previous.GPUFraction == run.Resources.GPUFraction && previous.MemoryMiB == run.Resources.MemoryMiB {
			run.Overuse = prev.Overuse
		}
	}

	// A run that the cluster or a node starts, such as an automatic restart, belongs to the instance's owner.
	if run.User == "" || t.env.Role == model.RoleNode {
		run.User = inst.Owner
	}
	return run
}

// add stores run and makes it the latest run of inst.
func (t runRules) add(inst *model.Instance, run *model.Run, message string) {
	inst = t.volumes.discardSetupVolume(inst, run)

	// Any new run, including an automatic restart, stays out of the queue while a setup job has yet to build its image.
	if run.Spec.AwaitedSetup() != "" {
		t.dependencies.hold(inst, run)
	}
	runs.Put(t, run)

	n := *inst
	n.Run = run.ID
	n.Desired = model.DesiredRunning
	n.Attempts = run.Attempt
	n.Spec.FreshRoot = false // applies to this run only
	t.instances.put(&n)

	t.shrinkReplaced(run.Replaces) // drop the previous run's large options to save space
	t.addEventOf("run.pending", run, run.Reason, message)
	t.volumes.continueFromBackup(run) // does nothing unless the run's volume is on a lost node
	if t.view().WithdrawnImage(run.Spec.ImageDigest) != nil {
		t.withdrawnStarts.add(inst.ID)
	}
}

// setWaiting records why a run is still pending, and gives up any place that was reserved for it.
func (t runRules) setWaiting(run *model.Run, reason, why string) {
	const placeReserved = false
	t.setWaitingReason(run, reason, message.Plain(why), placeReserved)
}

// requeue is like setWaiting, but for a run that the caller has changed, so it stores the run in any case.
func (t runRules) requeue(run *model.Run, reason, why string) {
	const placeReserved = false
	t.putWaiting(run, reason, message.Plain(why), placeReserved)
}

// setWaitingReason records why a run is still pending, and whether the scheduler has reserved a place for it.
func (t runRules) setWaitingReason(run *model.Run, reason string, why message.Text, placeReserved bool) {
	if run.Reason != reason || run.PlaceReserved != placeReserved || t.isNews(run.Message, why.Message) {
		t.putWaiting(run, reason, why, placeReserved)
	} else if run.Message != why.Message {
		t.reword(run.ID, why)
	}
}

// putWaiting stores a pending run with a new reason, and adds an event.
func (t runRules) putWaiting(run *model.Run, reason string, why message.Text, placeReserved bool) {
	n := *run
	n.Reason = reason
	n.Message = why.Message
	n.Advice = why.Advice
	n.PlaceReserved = placeReserved
	t.updateStartTimeout(&n, run.Reason)
	t.announceIfStuck(&n)
	t.put(&n)
	t.addEventOf("run.waiting", &n, reason, why.Message)
}

// updateStartTimeout sets or clears n.ExpiresAt, the time at which a pending run fails because a limit or budget keeps
// denying it admission. Only interactive runs time out, counting from their first denial. Waiting for a GPU isn't a
// denial.
//
// It also counts each new kind of denial in the workspace's usage. oldReason is why n was waiting before. The caller
// must store n.
func (t runRules) updateStartTimeout(n *model.Run, oldReason string) {
	code := model.Code(n.Reason)
	denied := code.IsAdmission()
	if denied && code != model.Code(oldReason) {
		t.countDenial(n.Workspace, code)
	}

	canTimeOut := denied && n.Kind == model.KindInteractive && !ReplacesPreemptedRun(t, n)
	if !canTimeOut {
		n.ExpiresAt = time.Time{}
		return
	}
	if n.ExpiresAt.IsZero() {
		n.ExpiresAt = t.at.Add(model.StartTimeout)
	}
}

// ReplacesPreemptedRun reports whether a pending run is queued because the previous run was stopped to make way for
// other work. Such a run has no start timeout, because its owner was promised that it would resume.
func ReplacesPreemptedRun(in memdb.Reader, run *model.Run) bool {
	previous := runs.Get(in, "id", run.Replaces)
	// Only an automatic restart has CountedForMonth set while it's pending. Any other run is a new start.
	if !run.CountedForMonth || previous == nil {
		return false
	}

	switch previous.StopReason {
	case model.ReasonReserved, model.ReasonGPUsReclaimed, model.ReasonPreempted:
		return true
	default:
		return false
	}
}

// stop tells a run's node to stop it. A pending run has no container, so it finishes immediately.
func (t runRules) stop(run *model.Run, reason, message string) {
	n := *run
	n.StoppedBy = t.requesterOfStop(reason)
	if run.Phase == model.PhasePending {
		t.end(&n, model.PhaseStopped, reason, message)
		return
	}
	if run.Phase.IsTerminal() || run.Desired == model.RunDesiredStopped {
		return
	}

	n.Desired = model.RunDesiredStopped
	n.Reason = reason
	n.Message = message
	n.StopReason = reason
	n.StopMessage = message
	t.put(&n)
	t.addEventOf("run.stop_requested", &n, reason, message)
}

// requesterOfStop returns the user who asked for a stop with the given reason, or the empty string if the cluster is
// stopping the run on its own.
func (t *entryTx) requesterOfStop(reason string) string {
	if reason == model.ReasonStopRequested || reason == model.ReasonRestartRequested {
		return t.env.Principal
	}
	return ""
}

// end finishes a run without a final report from its node. The run is assumed to have run for the time charged so far.
// If the node is unreachable, the charge is corrected ("settled") when the node comes back.
func (t runRules) end(run *model.Run, phase model.Phase, reason, message string) {
	livedMS := int64(0)
	if m := billing.Meters.Get(t, run.ID); m != nil {
		livedMS = m.ChargedMS
		node := nodes.Get(t, "id", run.Node)
		if node != nil && !node.Reachable && !hasNeverStarted(t, run) {
			run = new(*run) // CloseUnsettled modifies the run
			t.books().CloseUnsettled(run)
		}
	}

	// A run that hadn't reached the starting phase no longer needs the space that was set aside for its volume.
	if run.Phase.CanBecome(model.PhaseStarting) {
		t.volumes.releaseSpace(run.Volume)
	}
	t.endAt(run, t.at, livedMS, phase, reason, message)
}

// endAt finishes a run that ended at the given time, after running for livedMS milliseconds. The run's devices stay
// allocated until the node confirms that they are free.
func (t runRules) endAt(run *model.Run, at time.Time, livedMS int64, phase model.Phase, reason, message string) {
	n := *run
	n.Desired = model.RunDesiredStopped
	n.ExpiresAt = time.Time{}

	// If the run's lease (its prepaid time) ran out, report why it wasn't extended.
	m := billing.Meters.Get(t, run.ID)
	if m != nil && phase == model.PhaseStopped && reason == model.ReasonLeaseExpired {
		switch {
		case m.DenialCode != "":
			reason = string(m.DenialCode)
			message = "prepaid time ran out: " + m.DenialMessage
		case run.StopReason == "" || run.StopReason == model.ReasonGangRankEnded:
			// No budget denied an extension and nobody asked for the stop, so the node must have lost contact with the
			// cluster.
			phase = model.PhaseLost
		}
	}

	// Once a gang's launcher (rank 0) has finished the work, it doesn't matter how the other ranks exit.
	if run.StopReason == model.ReasonLauncherEnded {
		phase = model.PhaseSucceeded
		reason = run.StopReason
		message = run.StopMessage
	}

	n.Blockers = nil
	t.closeMeter(&n, livedMS, t.at)
	if phase == model.PhaseStopped && reason == string(model.CodeJobBudget) {
		// The denial's message was written while the job was still running, so its amounts and advice are out of date.
		if job := instances.Get(t, "id", run.JobID()); job != nil {
			message = t.instances.describeExhaustedBudget(job)
		}
	}

	t.instances.addPastCost(n.Instance, n.Cost)
	t.devices.markReleasing(&n)
	t.keepLog(&n)
	t.setPhaseAt(&n, at, phase, reason, message)
	t.askGangForIdleReports(&n)
	// Count the outcome for or against the run's node and GPUs, so that faulty ones are noticed.
	t.noteEndOnPlaces(&n, time.Duration(livedMS-n.Unused.StartupMS)*time.Millisecond)
	t.instances.afterRunEnded(n.Instance)
}

// setPhase advances run n to a later phase and stores it.
func (t runRules) setPhase(n *model.Run, phase model.Phase, reason, message string) {
	t.setPhaseAt(n, t.at, phase, reason, message)
}

// setPhaseAt is like setPhase, for a phase that began at the given time, which may be in the past.
func (t runRules) setPhaseAt(n *model.Run, at time.Time, phase model.Phase, reason, message string) {
	n.Phase = phase
	n.Reason = reason
	n.Message = message
	n.Since = at
	n.AwaitsDependencies = false
	n.Times.SetPhaseTime(phase, at)

	n.ReportedAt = time.Time{}
	if at.Before(t.at) {
		n.ReportedAt = t.at
		t.hasLateReport = true
	}

	t.put(n)
	t.addEventOf("run."+string(phase), n, reason, message)

	// Once a run has started, its uploaded files are on the volume, so the instance no longer needs the upload.
	started := phase == model.PhaseRunning || n.ExitCode != nil
	if started && n.Volume != "" && n.Spec.Upload != nil {
		t.instances.forgetUpload(n.Instance)
	}
}

// put stores a run, and updates its instance's status to match.
func (t runRules) put(run *model.Run) {
	run.Devices = slices.Clip(run.Devices)
	run.ModifyIndex = t.index

	// If the max duration was extended or removed, the scheduler can no longer rely on when the run will end.
	old := runs.Get(t, "id", run.ID)
	if old != nil && old.Phase.IsActive() && old.Spec.MaxDuration > 0 {
		extended := run.Spec.MaxDuration == 0 || run.Spec.MaxDuration > old.Spec.MaxDuration
		if extended {
			run.IsEndPostponed = true
		}
	}
	if isRunOver(run) {
		run.Ranks = nil
	}
	// If this change must stop the rest of the run's gang, queue that for after the log entry's other changes.
	inGang := run.Group != ""
	if inGang && stopsOtherRanks(run) && !stopsOtherRanks(old) {
		t.gangEndingRuns = append(t.gangEndingRuns, run.ID)
	}

	runs.Put(t, run)
	if inst := instanceOfLatest(t, run); inst != nil {
		t.instances.put(inst) // writing the instance recomputes its status from its latest run
	}
}

// isActiveAndNotStopping reports whether a run is active, isn't stopping and hasn't been told to stop.
func isActiveAndNotStopping(run *model.Run) bool {
	return run.Phase.IsActive() && run.Phase != model.PhaseStopping && run.Desired == model.RunDesiredRunning
}

func stopGrace(run *model.Run) time.Duration { return time.Duration(run.Spec.StopGrace) * time.Second }

// hasStarted reports whether a run's process may have started.
func hasStarted(run *model.Run) bool {
	return !run.Times.Starting.IsZero() || !run.Times.Running.IsZero()
}

// hasNeverStarted reports whether a run provably never had a process. A node starts the process only after it has seen
// the run reach the starting phase in the cluster state. That proves nothing for a run created before a restore,
// because the restore may have rolled the phase back.
func hasNeverStarted(in memdb.Reader, run *model.Run) bool {
	c := clusters.Get(in, "id", "cluster")
	if hasStarted(run) || run.ExitCode != nil {
		return false
	}
	// The cluster's incarnation changes with every restore, so this checks that the run is newer than the latest one.
	return run.Epoch.Incarnation == c.Incarnation && run.Times.Created.After(c.IncarnationSince)
}

// notePostponedEnd sets IsEndPostponed on an active run if its instance's scheduled deletion was postponed or canceled.
// old and next are the instance before and after the change. old may be nil.
func (t runRules) notePostponedEnd(old, next *model.Instance, run *model.Run) {
	if old == nil || old.ToBeDeletedAt.Equal(next.ToBeDeletedAt) || !run.Phase.IsActive() {
		return
	}

	// Store the run even if the deletion was moved earlier, so that the scheduler wakes up.
	n := *run
	if isLaterEnd(next.ToBeDeletedAt, old.ToBeDeletedAt) {
		n.IsEndPostponed = true
	}
	n.ModifyIndex = t.index
	runs.Put(t, &n)
}
