package native

import (
	"cmp"
	"fmt"
	"slices"

	"berth/api"
	"berth/internal/message"
	"berth/model"
	"berth/state"
)

// This file prepares instances for API responses. An instance is a notebook, dev box, service or job, and a run is one
// execution of its container. The add* functions each fill in part of the response. They modify the instance that
// they're given, so they must be passed a copy and never the stored row.

// PresentInstance returns an instance as the caller is allowed to see it, along with information that isn't stored in
// the instance: the latest run, the cost, the progress of an image pull or a volume move, the runs it's waiting on, the
// effects of an unreachable node or a full disk, and warnings.
func PresentInstance(v *api.View, inst *model.Instance) *model.Instance {
	return presentWithRanks(v, inst, PresentInstance)
}

// presentWithRanks implements PresentInstance. If inst is a gang (a job with several containers, called ranks), it
// calls presentRank for each rank.
func presentWithRanks(
	v *api.View, inst *model.Instance, presentRank func(*api.View, *model.Instance) *model.Instance,
) *model.Instance {
	out := *withoutContents(v, inst)
	out.Access = v.OpenAddresses(&out)
	out.ChangeableOptions = inst.WithTimeLimits(v.Workspace(inst.Workspace)).Spec.Changeable()
	out.IsService = inst.Spec.IsService()
	out.After = state.DescribeDependencies(v.View, inst)
	out.SetupJob = inst.Spec.AwaitedSetup()
	addJobFields(v, &out)
	if inst.Parent != "" {
		if parent := v.Instance(inst.Parent); parent != nil {
			out.ParentName = parent.Name
		}
	}

	if inst.IsGang() {
		addRanks(v, &out, presentRank)
		addSaveProgress(v, inst, &out)
		addIDs(v, inst, &out)
		return &out
	}

	out.Warnings = instanceWarnings(v, inst)
	addLatestRun(v, &out)
	addNextStart(v, &out)
	addPublicPorts(v, &out)
	addRemedy(v, &out)

	// Each of these can replace the message, so the order matters.
	addPullProgress(v, &out)
	addMissingRanks(v, &out)
	addWaitMessage(v, &out)
	addMoveProgress(v, &out)
	addGPUFault(v, &out)
	addNodeProblem(v, &out)
	addArrayProgress(v, &out)
	addSaveProgress(v, inst, &out)

	// Append the remedy's advice, unless one of the steps above found a different reason to show.
	if remedy := out.Remedy; remedy != nil && out.Reason == inst.Reason {
		text := message.Plain(out.Message).Advise("To restart it with %s: %s", remedy.Amount, remedy.Command)
		setMessage(&out, text)
	}
	addIDs(v, inst, &out)
	return &out
}

// addIDs replaces names with IDs in out's message and advice wherever a name is ambiguous. Jobs from different
// repositories can share a name, so a suggested command could act on the wrong one. inst is the stored instance, and
// out is the copy for the client.
func addIDs(v *api.View, inst, out *model.Instance) {
	out.NeedsID = v.NeedsID(inst)
	if out.NeedsID {
		out.Message = inst.WithID(out.Message)
		out.Advice = inst.WithID(out.Advice)
	}

	// The message of a pending instance can also name the jobs that the instance depends on.
	if inst.Status != model.StatusPending {
		return
	}
	for _, dependency := range out.After {
		if job := v.Instance(dependency.ID); job != nil && v.NeedsID(job) {
			out.Message = job.WithID(out.Message)
			out.Advice = job.WithID(out.Advice)
		}
	}
}

func setMessage(inst *model.Instance, text message.Text) {
	inst.Message = text.Message
	inst.Cause = text.Cause
	inst.Advice = text.Advice
}

// addLatestRun adds an instance's latest run, its total cost, and the earliest time it's known to end.
func addLatestRun(v *api.View, inst *model.Instance) {
	run := v.Run(inst.Run)
	inst.Cost = inst.PastCost
	inst.EndsAt, inst.EndsReason = inst.EarliestEnd(run)
	if run == nil {
		return
	}

	budget := budgetWarning(v, run)
	if budget != nil && (inst.EndsAt.IsZero() || budget.EndsAt.Before(inst.EndsAt)) {
		inst.EndsAt = budget.EndsAt
		inst.EndsReason = budget.Reason
	}

	inst.LatestRun = run.Summary()
	inst.InTheWay = state.InTheWayMessage(v.View, run, v.CanSee)
	inst.Borrowed = state.IsBorrowed(v.View, run)
	inst.Preempted = isPreempted(v, run)
	if node := v.Node(run.Node); node != nil {
		inst.LatestRun.NodeName = node.Name
	}

	if meter := v.Meter(run.ID); meter != nil {
		inst.Cost += meter.Cost
		addUnchargedCost(v, inst, run.ID)
	}
}

// isPreempted reports whether run is waiting in the queue because the run before it had to make way for other work.
func isPreempted(v *api.View, run *model.Run) bool {
	return run.Phase == model.PhasePending && state.ReplacesPreemptedRun(v.View, run)
}

// addUnchargedCost adds a run's cost since its last charge, and its current rate, to an instance's or array's totals.
func addUnchargedCost(v *api.View, inst *model.Instance, run string) {
	cost, rate := v.UnchargedCost(run, v.Now())
	inst.Cost += cost
	inst.CostRate += rate
}

// addNextStart adds the changed settings that won't take effect until the instance's next start.
func addNextStart(v *api.View, inst *model.Instance) {
	setNextStart(v, inst, v.ChangesAtNextStart(inst))
}

// addChangesSinceLastRun is like addNextStart for an instance whose latest run has ended. Lists do without it, because
// they can have thousands of finished jobs. shown is inst as clients see it.
func addChangesSinceLastRun(v *api.View, inst, shown *model.Instance) {
	part, run := latestRunOf(v, inst)
	if run == nil || !run.Phase.IsTerminal() || inst.IsSetup() || inst.Group != "" {
		return
	}

	job := state.JobOf(v, inst)
	next := part.WithTimeLimits(v.Workspace(inst.Workspace))
	if job.JobArray != nil {
		next.Resources = job.Resources // an ended task has those of its run
	}

	changes := next.ChangesSince(run, part.FailoverAfter)
	if job.EnvChanges.HidesEnvOf(run) {
		changes = append(changes, model.Change{Flag: "env", Item: "(changed)"})
	}
	setNextStart(v, shown, changes)
}

// latestRunOf returns an instance and its latest run. For a gang, it returns those of the first rank. The run is nil
// if there is none, as for an array.
func latestRunOf(v *api.View, inst *model.Instance) (*model.Instance, *model.Run) {
	if inst.IsGang() {
		if rank := state.InstanceOrTask(v, model.RankRef(inst.ID, 0)); rank != nil {
			inst = rank
		}
	}
	return inst, v.Run(inst.Run)
}

// setNextStart sets inst.NextStart to what the caller can see of changes.
func setNextStart(v *api.View, inst *model.Instance, changes []model.Change) {
	inst.NextStart = changes
	projectTitle := func(id any) string {
		if p := v.Project(fmt.Sprint(id)); p != nil {
			return p.Title
		}
		return ""
	}

	for i := range inst.NextStart {
		change := &inst.NextStart[i]
		switch {
		case change.Flag == "project":
			change.Has = projectTitle(change.Has)
			change.Wants = projectTitle(change.Wants)
		case change.Item != "" && v.CheckOwner(inst) != nil:
			// Item is the name of a variable or a secret, which only the owner can see.
			*change = model.Change{Flag: change.Flag, Item: "(hidden)"}
		}
	}
	inst.NextStart = slices.Compact(inst.NextStart) // merges the hidden entries
}

// addPublicPorts adds the ports that are public in the active run or will be public in the next one.
func addPublicPorts(v *api.View, inst *model.Instance) {
	if v.Cluster().RequiresLogin {
		return
	}

	names := inst.Spec.PublicPorts()
	if len(names) > 0 && v.CheckOwner(inst) != nil {
		names = []string{"(hidden)"}
	}
	slices.Sort(names)
	inst.PublicPorts = names
}

// addRemedy adds advice on how to restart an instance whose run hit a limit, such as the memory limit.
func addRemedy(v *api.View, inst *model.Instance) {
	// The remedy is about the run's reason, so it only applies while the instance shows that reason.
	run := v.Run(inst.Run)
	if run == nil || inst.Reason != run.Reason {
		return
	}
	node := v.Node(run.Node)
	if node == nil {
		return
	}

	// A run that hasn't ended has to be restarted, which an array's task or a gang's rank can't be on its own.
	needsRestart := !run.Phase.IsTerminal()
	canRestart := !inst.IsPart() && inst.Spec.Stoppable
	if needsRestart && !canRestart {
		return
	}

	job := state.JobOf(v, inst)
	facts := state.FactsFor(v.View, node, &job.Resources)
	remedy := job.RemedyFor(run, facts, v.Workspace(run.Workspace))
	if remedy == nil {
		return
	}

	// Only show the advice to a caller who can follow it.
	needsAdmin := inst.Priority > 0
	if v.CheckOwner(inst) == nil && (!needsAdmin || v.IsClusterAdmin()) {
		inst.Remedy = remedy
	}
}

// addGPUFault replaces the message of an instance whose run uses a faulty or drained GPU.
func addGPUFault(v *api.View, inst *model.Instance) {
	canMove := func(run *model.Run) bool { return v.CanMove(v.View, run) }
	if fault := v.GPUFaultMessage(inst, v.Now(), canMove); fault != "" {
		inst.Reason = model.ReasonGPUFaulty
		inst.Message = fault
	}
	if drain := v.GPUDrainMessage(inst); drain != "" {
		inst.Reason = model.ReasonGPUDrained
		inst.Message = drain
	}
}

// addNodeProblem replaces the message of an instance whose node is unreachable or has a full disk.
func addNodeProblem(v *api.View, inst *model.Instance) {
	// Tell the client if one of the instance's runs may still be running on a node that's offline.
	for _, run := range v.OfflineRuns(v.Now()) {
		sameGang := run.Group != "" && run.Group == inst.Group
		if run.Instance == inst.ID || run.Array == inst.ID || sameGang {
			inst.MayBeRunningOn = v.Node(run.Node).Name
		}
	}

	if unreachable := v.UnreachableMessage(inst, v.Now()); unreachable != "" {
		// Drop the warnings whose time has already passed.
		overdue := func(w model.Warning) bool { return w.EndsAt.Before(v.Now()) }
		inst.Warnings = slices.DeleteFunc(slices.Clone(inst.Warnings), overdue)

		text := message.Plain(unreachable)
		if v.CheckOwner(inst) == nil {
			text = text.Advise("%s", v.AdviseWithoutNode(inst))
		}
		inst.Reason = model.ReasonNodeUnreachable
		inst.Message = text.Message
		inst.Advice = text.Advice
		return
	}

	run := v.Run(inst.Run)
	if run == nil || run.Phase != model.PhaseRunning {
		return
	}

	if node := v.Node(run.Node); node != nil && !node.Ready && node.Reason == model.ReasonDiskFull {
		inst.Reason = node.Reason
		inst.Message = fmt.Sprintf("node %s: %s", node.Name, node.Message)
	}
}

// presentWithPrice is like PresentInstance, but also adds the active run's price and how long the budgets can pay for
// the run. Lists use PresentInstance instead, because prices are too slow to calculate for many instances.
func presentWithPrice(v *api.View, inst *model.Instance) *model.Instance {
	out := presentWithRanks(v, inst, presentWithPrice)
	addArrayPrice(v, out)

	// List the active jobs that were submitted from inside the instance. Use a job's ID if the caller couldn't look the
	// job up by name.
	for job := range v.ActiveChildren(inst.ID) {
		ref := job.Name
		if job.Owner != v.Caller.User || v.NeedsID(job) {
			ref = job.ID
		}
		out.ActiveJobs = append(out.ActiveJobs, ref)
	}

	if run := v.Run(inst.Run); run != nil && !inst.IsGang() {
		out.Price = v.CachedCosts().PriceOf(run, v.Caller.StateCaller())
	}
	if out.Price != nil && v.CheckOwner(inst) != nil {
		out.Price.Fix = model.Fix{} // keeping someone else's run going isn't the caller's business
	}
	return out
}

// addWaitMessage replaces a pending instance's message with one that names the runs holding the resources it needs.
func addWaitMessage(v *api.View, inst *model.Instance) {
	run := v.Run(inst.Run)
	if inst.Status != model.StatusPending || run == nil {
		return
	}
	if v.DescribeWait != nil {
		inst.Message = cmp.Or(v.DescribeWait(v.View, run, runNamer(v)), inst.Message)
	}
	setMessage(inst, message.Split(inst.Message, run.Advice))
}

// nameOfRun returns the name and owner of a run's instance, or the run's ID and user if it has no instance. Both are
// empty if the caller can't see the run's workspace.
func nameOfRun(v *api.View, run *model.Run) (name, owner string) {
	if !v.CanSee(run.Workspace) {
		return "", ""
	}
	if inst := v.Instance(run.Instance); inst != nil {
		return inst.Name, inst.Owner
	}
	return run.ID, run.User
}

// withoutContents returns an instance without the private fields that the caller can't see. Only its owner and the
// workspace's managers see the values of variables, the addresses of ports, the image digest, and the directory on the
// owner's machine. An array's parameter values (its sweep) are also visible to anyone who can read the job's results.
func withoutContents(v *api.View, inst *model.Instance) *model.Instance {
	if v.CheckOwner(inst) == nil {
		return inst
	}

	out := *inst
	out.Template.Variables = nil
	out.Access = nil
	out.Spec.ImageDigest = ""
	out.LocalFolder = model.LocalFolder{}
	out.SSHKeyRestrictions = model.Restrictions{}
	out.Spec.Provenance = nil
	if out.JobArray != nil && v.CheckReader(inst) != nil {
		out.JobArray = new(*out.JobArray)
		out.JobArray.Sweep = nil
	}
	return &out
}
