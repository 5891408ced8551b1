package state

import (
	"cmp"
	"slices"

	"berth/gpu"
	"berth/model"
	"berth/state/fit"
	"berth/state/memdb"
)

// A guarantee is a number of GPUs that a workspace is entitled to. Any GPUs that it uses beyond that are "borrowed",
// and a workspace that is below its own guarantee may preempt the runs that use them.
//
// Run.Guaranteed marks the runs within the guarantee. They keep the mark until they end, unless the guarantee is
// lowered. A pending run has the mark while it waits for the runs that it is preempting to stop. A gang (a job whose
// runs, called ranks, start and stop together) is treated as a unit.

// GuaranteedGPUs returns the sum of all workspaces' guarantees.
func GuaranteedGPUs(in memdb.Reader) (sum int64) {
	for w := range workspaces.Scan(in, "guaranteed") {
		sum += *w.Limits.GuaranteedGPUs
	}
	return sum
}

// IsWholeGPU reports whether a device counts as one of the cluster's GPUs. MIG slices, missing GPUs, and new GPUs that
// no cluster admin has accepted don't count.
func IsWholeGPU(d *gpu.Device) bool { return d.Parent == "" && !d.Missing && !d.Unaccepted }

// GuaranteeLeft returns how much of a workspace's guarantee is still unclaimed, in thousandths of a GPU. That's the
// guarantee, minus the GPUs of the workspace's active runs and those that its pending runs are already preempting.
func GuaranteeLeft(in memdb.Reader, workspace string) int64 {
	left := workspaces.Get(in, "id", workspace).GuaranteedMilli()
	if left == 0 {
		return 0
	}

	// The "guaranteed" runs that aren't active are the pending ones that are preempting.
	for r := range runs.Scan(in, "guaranteed", workspace) {
		if !r.Phase.IsActive() {
			left -= r.Resources.GPUMilli()
		}
	}
	left -= CountRuns(in, RunScope{Workspace: workspace}, RunsActive).Resources.GPUMilli
	return max(0, left)
}

// lendersOf returns one rule for each "lender", that is, each other workspace that has a guarantee. The rule selects
// the nodes that the lender can use, which is where it can preempt this workspace's runs.
func lendersOf(in memdb.Reader, workspace string) (lenders []fit.NodeRule) {
	for w := range workspaces.Scan(in, "guaranteed") {
		if w.ID != workspace {
			lenders = append(lenders, NodeRuleOf(in, w.ID, &model.Resources{}))
		}
	}
	return lenders
}

// isWithinReach reports whether any of the rules allows the node of an active run, or of another rank in its gang.
func isWithinReach(in memdb.Reader, run *model.Run, rules ...fit.NodeRule) bool {
	isAllowed := func(nodeID string) bool {
		node := nodes.Get(in, "id", nodeID)
		return node != nil && slices.ContainsFunc(rules, func(rule fit.NodeRule) bool { return rule.Allows(node) })
	}

	if isAllowed(run.Node) {
		return true
	}
	return slices.ContainsFunc(run.Ranks, func(rank model.PlacedRank) bool { return isAllowed(rank.Node) })
}

// isExposedTo reports whether one of the lenders could need a run's GPUs. Normally the run must be on a node that the
// lender can use. But if there is a cluster-wide limit, a run on any node can keep the lender's runs from starting.
func isExposedTo(in memdb.Reader, run *model.Run, lenders []fit.NodeRule) bool {
	return len(lenders) > 0 && (isWithinReach(in, run, lenders...) || hasClusterLimit(in))
}

// IsBorrowed reports whether a run can be preempted, either by another workspace or by a queued run that it overtook.
func IsBorrowed(in memdb.Reader, run *model.Run) bool {
	const anyOtherWorkspace = ""
	if run.MustYieldGPUsTo(anyOtherWorkspace) && isExposedTo(in, run, lendersOf(in, run.Workspace)) {
		return true
	}
	return isOvertaking(in, run)
}

// GuaranteeUsageOf returns how many guaranteed and borrowed GPUs a workspace is using. It returns nil if no workspace
// in the cluster has a guarantee.
func GuaranteeUsageOf(in memdb.Reader, w *model.Workspace) *model.GuaranteeUsage {
	lenders := lendersOf(in, w.ID)
	if lenders == nil && w.GuaranteedMilli() == 0 {
		return nil
	}

	u := &model.GuaranteeUsage{}
	for r := range runs.Scan(in, "live", w.ID, RunsActive) {
		if r.Guaranteed {
			u.GuaranteedMilli += r.Resources.GPUMilli()
		} else if isExposedTo(in, r, lenders) {
			u.BorrowedMilli += r.Resources.GPUMilli()
		}
	}
	return u
}

// noteGuaranteeChange is called when a row is written, with the row's values before and after the write. If the write
// could change which runs are guaranteed, it queues the row's workspace for applyGuarantees.
func (t *entryTx) noteGuaranteeChange(before, after any) {
	workspace := ""
	switch updated := after.(type) {
	case *model.Workspace:
		workspace = updated.ID
	case *model.Run:
		old, _ := before.(*model.Run) // nil for a new run
		if runWriteAffectsGuarantee(old, updated) {
			workspace = updated.Workspace
		}
	}

	if workspace != "" && !slices.Contains(t.staleGuarantees, workspace) {
		t.staleGuarantees = append(t.staleGuarantees, workspace)
	}
}

// runWriteAffectsGuarantee reports whether replacing old with updated could change which of the workspace's runs are
// guaranteed. old is nil for a new run.
func runWriteAffectsGuarantee(old, updated *model.Run) bool {
	usesGPUs := updated.Resources.GPUCount > 0
	if old == nil {
		return usesGPUs && updated.Phase.IsActive()
	}

	// A pending run that was preempting others may have stopped doing so.
	if old.Guaranteed && !old.Phase.IsActive() {
		return true
	}

	// A request to stop counts too, because the rest of the run's gang may then fit within the guarantee.
	startedOrEnded := old.Phase.IsActive() != updated.Phase.IsActive()
	askedToStop := old.Desired != updated.Desired
	return usesGPUs && (startedOrEnded || askedToStop)
}

// applyGuarantees updates Run.Guaranteed in the workspaces that this log entry has changed. It hands out each guarantee
// in order of precedence. A gang gets it for all its ranks or for none.
func (t runRules) applyGuarantees() {
	for _, workspace := range t.staleGuarantees {
		left := t.workspace(workspace).GuaranteedMilli()
		includesOthers := left > 0 // without a guarantee, the only work is to clear the existing marks
		for _, gang := range t.competingRuns(workspace, includesOthers) {
			firstRank := gang[0]
			needs := firstRank.Resources.GPUMilli() * int64(len(gang))

			fits := canHoldGuarantee(gang) && needs <= left
			if fits {
				left -= needs
			}

			for _, r := range gang {
				t.setGuaranteed(r, fits)
			}
		}
	}
	t.staleGuarantees = nil
}

// canHoldGuarantee reports whether a group from competingRuns is eligible for the guarantee. An active group always is.
// A pending one is eligible only while all its ranks are waiting for borrowed GPUs to be returned.
func canHoldGuarantee(gang []*model.Run) bool {
	firstRank := gang[0]
	if firstRank.Phase.IsActive() {
		return true
	}

	for _, r := range gang {
		if r.Reason != model.ReasonWaitingForBorrowedGPUs {
			return false
		}
	}
	hasAllRanks := len(gang) == max(1, firstRank.Size) // Size is 0 outside a gang
	return hasAllRanks
}

// competingRuns returns the runs that compete for a workspace's guarantee, grouped by gang, in order of precedence. A
// run that isn't in a gang is a group of one. Guaranteed runs come first, active before pending. If includesOthers is
// set, the other active runs with GPUs follow. Ties go to the run that was placed first.
func (t runRules) competingRuns(workspace string, includesOthers bool) (gangs [][]*model.Run) {
	competing := slices.Collect(runs.Scan(t, "guaranteed", workspace))
	if includesOthers {
		for r := range runs.Scan(t, "live", workspace, RunsActive) {
			if !r.Guaranteed && r.Resources.GPUCount > 0 && r.Desired == model.RunDesiredRunning {
				competing = append(competing, r)
			}
		}
	}

	precedence := func(r *model.Run) int { // lower values come first
		switch {
		case !r.Guaranteed:
			return 2
		case !r.Phase.IsActive():
			return 1
		}
		return 0
	}
	slices.SortStableFunc(competing, func(a, b *model.Run) int {
		return cmp.Or(cmp.Compare(precedence(a), precedence(b)), a.Times.Assigned.Compare(b.Times.Assigned))
	})

	gangIndex := map[string]int{} // maps Run.Group to an index in gangs
	for _, r := range competing {
		inGang := r.Group != ""
		if i, seen := gangIndex[r.Group]; seen && inGang {
			gangs[i] = append(gangs[i], r)
			continue
		}
		gangIndex[r.Group] = len(gangs)
		gangs = append(gangs, []*model.Run{r})
	}
	return gangs
}

// setGuaranteed updates Run.Guaranteed. If the run becomes guaranteed, any pending preemption of it is canceled.
func (t runRules) setGuaranteed(run *model.Run, guaranteed bool) {
	if run.Guaranteed == guaranteed {
		return
	}

	updated := *run
	updated.Guaranteed = guaranteed
	if guaranteed && updated.Warnings.Of(model.ReasonGPUsReclaimed) != nil {
		t.withdrawWarning(&updated, model.ReasonGPUsReclaimed,
			"preemption canceled: the run is now within the workspace's GPU guarantee")
		return // withdrawWarning has written the run
	}
	t.put(&updated)
}
