package state

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/fit"
	"berth/state/memdb"
)

// DescribeNode returns a copy of a node as the API shows it. That includes its runs, and what will happen to them if
// the node is draining, unreachable or fenced.
func (v View) DescribeNode(n *model.Node) *model.Node {
	shown := *n
	shown.Waiting = n.WaitingHardware()
	for r := range v.NodeRuns(n.ID) {
		shown.Runs = append(shown.Runs, v.describeNodeRun(n, r))
	}

	// Work out the free CPU, memory and storage. Some of it is set aside for the node's GPUs, so less is available to
	// runs without GPUs.
	if !n.NoRuns {
		free := fit.NodeCapacity(&n.Facts).Minus(UsedCapacity(v, n)) // negative if the capacity was lowered
		freeWithoutGPUs := free.Minus(keptForGPUs(v, n))
		shown.Free = model.FreeCapacity(free.AtLeastZero())
		shown.FreeWithoutGPUs = model.FreeCapacity(freeWithoutGPUs.AtLeastZero())
	}

	// Show the resources that a run with one GPU gets by default.
	if perGPU := gpuPartOf(v, n); perGPU.GPUs > 0 {
		shown.OneGPU = new(perGPU.Grant(model.Resources{GPUCount: 1, StorageMiB: model.DefaultStorageMiB}))
	}

	// Mark the orphaned containers that an operator has asked to kill.
	shown.Orphans = slices.Clone(n.Orphans)
	for i := range shown.Orphans {
		shown.Orphans[i].Reaping = reapRequests.Get(v, "id", n.ID, shown.Orphans[i].Container) != nil
	}

	if !n.Reachable { // the node's last report is out of date
		shown.Reason = model.ReasonNodeUnreachable
		shown.Message = "no heartbeat (the node is down, its network is down, or berthd isn't running)"
	}

	// Either part can be empty, so trim the separator.
	shown.RunsMessage = strings.Trim(v.drainOutlook(n)+"; "+unreachableOutlook(&shown), "; ")
	return &shown
}

func (v View) describeNodeRun(n *model.Node, r *model.Run) model.NodeRun {
	hasDisk := r.Volume != ""
	shown := model.NodeRun{
		Run:       r.ID,
		Instance:  r.Instance,
		Workspace: r.Workspace,
		Phase:     r.Phase,
		User:      r.User,
		Kind:      r.Kind,
		HasDisk:   &hasDisk,
	}

	inst := v.Instance(r.Instance)
	if inst != nil {
		shown.Name = inst.Name
	}
	if !r.Phase.IsActive() {
		return shown
	}

	// A node that has lost contact stops a run by itself at the run's offline deadline, if it has one.
	if !n.Reachable {
		shown.EndsAt = v.OfflineDeadline(r)
	} else if inst != nil {
		shown.EndsAt, _ = inst.EarliestEnd(r)
		shown.AfterStop = v.afterDrain(inst, r)
	}
	return shown
}

// afterDrain predicts what happens to an instance after a drain stops its run. Keep it in sync with
// restarter.restartDrained, which makes the actual decision.
func (v View) afterDrain(inst *model.Instance, run *model.Run) model.AfterStop {
	policy := inst.RestartPolicy.WithDefault(inst.Kind)
	if inst.Desired != model.DesiredRunning || !policy.ShouldRestart(model.PhaseLost) {
		return model.AfterStopNone
	}
	// A run with a volume can start elsewhere only if it fails over (leaves the volume behind) or the volume can move.
	if run.Volume != "" && !FailsOver(v, run) && !hasMoveTarget(v, v.Volume(run.Volume)) {
		return model.AfterStopWaits
	}
	return model.AfterStopMoves
}

// drainOutlook describes what a drain is waiting for, or returns "" if the node isn't draining.
func (v View) drainOutlook(n *model.Node) string {
	if !n.Draining {
		return ""
	}

	active, releasing := countActiveAndReleasing(v, n.ID)
	switch {
	case active > 0 && n.DrainDeadline.IsZero(): // only a drain for a GPU repair has no deadline
		return "waiting for " + words.Count(active, "run") + " to finish before rebooting to repair a GPU"
	case active > 0 && !n.DrainDeadlinePassed:
		return fmt.Sprintf("%s will be stopped at %s", words.Count(active, "run"), words.Time(n.DrainDeadline))
	case active > 0:
		return "stopping " + words.Count(active, "run")
	case releasing > 0:
		return "releasing GPUs from " + words.Count(releasing, "run")
	}
	return "no runs left"
}

// unreachableOutlook describes what will happen to the runs on a node that is unreachable (sends no heartbeats), fenced
// (an operator has confirmed that nothing runs on it) or lost (fenced, and not expected back). For any other node it
// returns "". n.Runs must be filled in.
func unreachableOutlook(n *model.Node) string {
	if n.IsLost {
		return "instances will resume from their backups; the node will be removed at " +
			words.Time(n.FencedAt.Add(model.LostNodeLifetime)) + " unless it comes back"
	}
	if !n.FencedAt.IsZero() {
		return fmt.Sprintf("fenced since %s (schedulable again after a reboot or berth admin node uncordon %s)",
			words.Time(n.FencedAt), n.Name)
	}
	if n.Reachable {
		return ""
	}

	// Count the active runs with and without a deadline.
	var withDeadline, withoutDeadline int
	var lastDeadline time.Time
	for _, r := range n.Runs {
		if !r.Phase.IsActive() {
			continue
		}
		if r.EndsAt.IsZero() {
			withoutDeadline++
			continue
		}

		withDeadline++
		if r.EndsAt.After(lastDeadline) {
			lastDeadline = r.EndsAt
		}
	}

	var fate []string
	if withDeadline > 0 {
		fate = append(fate, fmt.Sprintf("%s will stop by %s (when the time prepaid from the budget runs out)",
			words.Count(withDeadline, "run"), words.Time(lastDeadline)))
	}
	if withoutDeadline > 0 {
		fate = append(fate, fmt.Sprintf(
			"%s may still be active (if the node is powered off: berth admin node fence %s)",
			words.Count(withoutDeadline, "run"), n.Name))
	}

	since := "no heartbeat since " + words.Time(n.Since)
	return since + "; " + cmp.Or(strings.Join(fate, ", "), "no active runs")
}

// countActiveAndReleasing counts a node's active runs, and its finished runs whose devices it hasn't released yet.
func countActiveAndReleasing(in memdb.Reader, node string) (active, releasing int) {
	for r := range runs.Scan(in, "node", node) {
		if r.Phase.IsActive() {
			active++
		} else {
			releasing++
		}
	}
	return active, releasing
}

// UnreachableMessage says how long an instance's node has been unreachable, and what will happen to its run. It returns
// "" unless the instance has an active run on an unreachable node.
func (v View) UnreachableMessage(inst *model.Instance, now time.Time) (message string) {
	run := v.Run(inst.Run)
	if run == nil || !run.Phase.IsActive() {
		return ""
	}

	n := v.Node(run.Node)
	if n == nil || n.Reachable {
		return ""
	}

	fate := "The instance may still be running"
	deadline := v.OfflineDeadline(run)
	if v.isPastOfflineDeadline(run, now) {
		fate = "The run ended no later than " + words.Time(deadline) + ", but its outcome isn't known yet"
	} else if !deadline.IsZero() {
		fate = "Unless it reconnects, the node stops the instance by " + words.Time(deadline)
	}

	// A lease is run time that was paid for in advance. Unless the run has one that will expire by itself, the only way
	// to free the instance is to fence the node.
	if v.ExpirableLease(run.ID) == nil {
		fate += ". If the node is powered off, a cluster admin can fence it (berth admin node fence " + n.Name +
			") so the instance can start elsewhere"
	}
	return fmt.Sprintf("node %s has been unreachable since %s. %s", n.Name, words.Time(n.Since), fate)
}

// AdviseWithoutNode returns the advice that goes with an UnreachableMessage: what the user can do while the instance's
// node is unreachable.
func (v View) AdviseWithoutNode(inst *model.Instance) string {
	advice := "A stop or restart can't reach the container, which is billed until it actually stops. " +
		"The run is then marked lost once the node has been unreachable for " + words.Duration(abandonAfter)

	volume := v.Volume(inst.Volume)
	hasFiles := volume != nil && volume.OnDisk
	if hasFiles && inst.Array == "" && inst.Desired != model.DesiredDeleted {
		advice += ". The volume is on that node, so wait for it to come back, or " + AdviseRestore(v, volume)
	}
	return advice
}

// countedForm returns a number with the singular or plural form of a phrase: "1 run is", "2 runs are".
func countedForm(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

// Node returns the node with the given ID, or nil.
func (v View) Node(id string) *model.Node { return nodes.Get(v.txn, "id", id) }

// Nodes returns all nodes in ID order.
func (v View) Nodes() iter.Seq[*model.Node] { return nodes.Scan(v.txn, "id") }

// NodesWithImageRequirements returns the nodes that have an image that requires something of a GPU or its driver.
func (v View) NodesWithImageRequirements() iter.Seq[*model.Node] {
	return nodes.Scan(v.txn, "requirements")
}

func hasImageRequirements(n *model.Node) bool {
	return slices.ContainsFunc(n.Images, func(image model.NodeImage) bool { return image.Requires != "" })
}
