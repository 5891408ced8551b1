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

	if !n.NoRuns {
		free := fit.NodeCapacity(&n.Facts).Minus(UsedCapacity(v, n)) // negative if the capacity was lowered
		shown.Free, shown.FreeWithoutGPUs = model.FreeCapacity(free.AtLeastZero()), model.FreeCapacity(free.Minus(keptForGPUs(v, n)).AtLeastZero())
	}

	if part := gpuPartOf(v, n); part.GPUs > 0 {
		shown.OneGPU = new(part.Grant(model.Resources{GPUCount: 1, StorageMiB: model.DefaultStorageMiB}))
	}

	// Mark the orphaned containers that an operator has asked to kill.
	shown.Orphans = slices.Clone(n.Orphans)
	for i := range shown.Orphans {
		shown.Orphans[i].Reaping = reapOrders.Get(v, "id", n.ID, shown.Orphans[i].Container) != nil
	}

	if !n.Reachable { // the node's last report is out of date
		shown.Reason = model.ReasonNodeUnreachable
		shown.Message = "no heartbeat (the node is down, its network is down, or berthd isn't running)"
	}

	shown.RunsMessage = strings.Trim(v.drainOutlook(n)+"; "+unreachableOutlook(&shown), "; ")
	return &shown
}

func (v View) describeNodeRun(n *model.Node, r *model.Run) model.NodeRun {
	hasDisk := r.Volume != ""
	x := model.NodeRun{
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
		x.Name = inst.Name
	}

	if inst != nil && n.Reachable && r.Phase.IsActive() {
		x.EndsAt, _ = inst.EarliestEnd(r)
		x.AfterStop = v.afterDrain(inst, r)
	}

	if !n.Reachable && r.Phase.IsActive() {
		x.EndsAt = v.OfflineDeadline(r)
	}
	return x
}

// afterDrain predicts what happens to an instance after a drain stops its run. It mirrors restarter.restartDrained.
func (v View) afterDrain(inst *model.Instance, run *model.Run) model.AfterStop {
	switch {
	case inst.Desired != model.DesiredRunning || !inst.RestartPolicy.WithDefault(inst.Kind).ShouldRestart(model.PhaseLost):
		return model.AfterStopNone
	case run.Volume != "" && !FailsOver(v, run) && !hasMoveTarget(v, v.Volume(run.Volume)):
		return model.AfterStopWaits
	}
	return model.AfterStopMoves
}

// drainOutlook describes what a drain is waiting for, or returns "" if the node isn't draining.
func (v View) drainOutlook(n *model.Node) string {
	if !n.Draining {
		return ""
	}

	switch live, releasing := countActiveAndReleasing(v, n.ID); {
	case live > 0 && n.DrainDeadline.IsZero():
		return "waiting for " + words.Count(live, "run") + " to finish before rebooting to repair a GPU"
	case live > 0 && !n.DrainDeadlinePassed:
		return fmt.Sprintf("%s will be stopped at %s", words.Count(live, "run"), words.Time(n.DrainDeadline))
	case live > 0:
		return "stopping " + words.Count(live, "run")
	case releasing > 0:
		return "releasing GPUs from " + words.Count(releasing, "run")
	}
	return "no runs left"
}

// unreachableOutlook describes what will happen to the runs on a lost, fenced or unreachable node. For any other node
// it returns "". n.Runs must be filled in.
func unreachableOutlook(n *model.Node) string {
	if n.IsLost {
		return "instances will resume from their backups; the node will be removed at " +
			words.Time(n.FencedAt.Add(model.LostNodeLifetime)) + " unless it comes back"
	}
	if !n.FencedAt.IsZero() {
		return fmt.Sprintf("fenced since %s (schedulable again after a reboot or berth admin node uncordon %s)", words.Time(n.FencedAt), n.Name)
	}
	if n.Reachable {
		return ""
	}

	since := "no heartbeat since " + words.Time(n.Since)
	var lasting, ending int
	var last model.NodeRun
	for _, r := range n.Runs {
		switch {
		case !r.Phase.IsActive():
		case r.EndsAt.IsZero():
			lasting++
		default:
			ending++
			if r.EndsAt.After(last.EndsAt) {
				last = r
			}
		}
	}

	var fate []string
	if ending > 0 {
		fate = append(fate, fmt.Sprintf("%s will stop by %s (when the time prepaid from the budget runs out)", words.Count(ending, "run"), words.Time(last.EndsAt)))
	}

	if lasting > 0 {
		fate = append(fate, fmt.Sprintf("%s may still be active (if the node is powered off: berth admin node fence %s)",
			words.Count(lasting, "run"), n.Name))
	}
	return since + "; " + cmp.Or(strings.Join(fate, ", "), "no active runs")
}

// countActiveAndReleasing counts a node's active runs, and its finished runs whose devices it hasn't released yet.
func countActiveAndReleasing(in memdb.Reader, node string) (live, releasing int) {
	for r := range runs.Scan(in, "node", node) {
		if r.Phase.IsActive() {
			live++
		} else {
			releasing++
		}
	}
	return live, releasing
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
	if deadline := v.OfflineDeadline(run); v.isPastOfflineDeadline(run, now) {
		fate = "The run ended no later than " + words.Time(deadline) + ", but its outcome isn't known yet"
	} else if !deadline.IsZero() {
		fate = "Unless it reconnects, the node stops the instance by " + words.Time(deadline)
	}

	if v.ExpirableLease(run.ID) == nil {
		fate += ". If the node is powered off, a cluster admin can fence it (berth admin node fence " + n.Name + ") so the instance can start elsewhere"
	}
	return fmt.Sprintf("node %s has been unreachable since %s. %s", n.Name, words.Time(n.Since), fate)
}

// AdviseWithoutNode returns the advice that goes with an UnreachableMessage.
func (v View) AdviseWithoutNode(inst *model.Instance) string {
	advice := "A stop or restart can't reach the container, which is billed until it actually stops. " +
		"The run is then marked lost once the node has been unreachable for " + words.Duration(abandonAfter)
	if volume := v.Volume(inst.Volume); volume != nil && volume.OnDisk && inst.Array == "" && inst.Desired != model.DesiredDeleted {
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
