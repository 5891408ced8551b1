package state

import (
	"fmt"
	"maps"
	"math"
	"slices"

	"berth/gpu"
	"berth/model"
)

// fenced reports whether a command has fenced the unreachable node of a device.
func fenced(before, after View, cmd Command, d *gpu.Device, h gpu.Holder) bool {
	c, ok := cmd.(*FenceNode)
	return ok && c.Node == d.Node && !before.Node(c.Node).Reachable && after.Run(h.Run).Phase.IsTerminal()
}

// wentWithNode reports whether a volume's row may be deleted because its node is removed.
func wentWithNode(before View, x *model.Volume, cmd Command) bool {
	if c, ok := cmd.(*RemoveNode); ok && c.Node == x.Node {
		return x.Detached || !x.MayHaveData()
	}
	return (removedNodes.Get(before, "id", x.Node) != nil)
}

// nodesKept: a node is deleted only by its removal, together with its devices and volumes,
// and never returns. A cluster never loses its last server.
func nodesKept(before, after View, cmd Command) error {
	for n := range before.Nodes() {
		c, removed := cmd.(*RemoveNode)
		if after.Node(n.ID) == nil && (!removed || c.Node != n.ID || removedNodes.Get(after, "id", n.ID) == nil) {
			return fmt.Errorf("node %s is gone by %T", n.ID, cmd)
		}
	}
	for d := range removedNodes.Scan(before.txn, "id") {
		if removedNodes.Get(after, "id", d.Node) == nil || after.Node(d.Node) != nil {
			return fmt.Errorf("node %s was removed and came back by %T", d.Node, cmd)
		}
		if orders := after.NodeInstructions(d.Node).DeleteLogs; len(orders) > 0 {
			return fmt.Errorf("node %s was removed and is to delete results: %+v", d.Node, orders)
		}
	}
	servers, nodes := 0, 0
	for n := range after.Nodes() {
		nodes++
		if n.Role == model.NodeServer && n.NextRole == "" {
			servers++
		}
		if old := before.Node(n.ID); old != nil && old.Role != n.Role && old.NextRole != n.Role {
			return fmt.Errorf("node %s became a %s by %T, without an order", n.ID, n.Role, cmd)
		}
	}
	if nodes > 0 && servers == 0 {
		return fmt.Errorf("%d nodes are left, no server that stays", nodes)
	}
	if unchanged(before, after, nodesName) && unchanged(before, after, volumes.Name) && unchanged(before, after, devices.Name) {
		return nil
	}
	for d := range after.Devices() {
		if after.Node(d.Node) == nil {
			return fmt.Errorf("device %s is of node %s, which isn't there", d.UUID, d.Node)
		}
	}
	for _, x := range allVolumes(after) {
		if after.Node(x.Node) == nil && (x.IsErased() || !x.IsLost()) {
			return fmt.Errorf("volume %s is of node %s, which isn't there: %+v", x.ID, x.Node, x)
		}
	}
	return nil
}

var nodesName = nodes.Name

// ordersHold: drained and fenced nodes have the state that the operator ordered, and each reap
// order names a container on the node.
func ordersHold(before, after View, _ Command) error {
	if unchanged(before, after, nodesName) && unchanged(before, after, runs.Name) && unchanged(before, after, reapRequests.Name) {
		return nil
	}
	for n := range after.Nodes() {
		for r := range after.NodeRuns(n.ID) {
			switch {
			case !n.FencedAt.IsZero():
				return fmt.Errorf("node %s is fenced and has run %s, %s", n.ID, r.ID, r.Phase)
			case n.DrainDeadlinePassed && r.Phase.IsActive() && r.Desired != model.RunDesiredStopped:
				return fmt.Errorf("node %s is drained, its time is over, and run %s is wanted on", n.ID, r.ID)
			}
		}
		if n.DrainDeadlinePassed && !n.Draining || n.Draining && n.DrainDeadline.IsZero() && !n.IsDrainedForRepair || n.IsDrainedForRepair && !n.Draining {
			return fmt.Errorf("node %s is drained by half: %+v", n.ID, n)
		}
	}
	for r := range reapRequests.Scan(after.txn, "id") {
		n := after.Node(r.Node)
		if n == nil || !slices.ContainsFunc(n.Orphans, func(o model.Orphan) bool { return o.Container == r.Container }) {
			return fmt.Errorf("node %s is to end container %s, which it doesn't have", r.Node, r.Container)
		}
	}
	return nil
}

// placesOpen: no run is placed on a node that takes no new runs.
func placesOpen(before, after View, _ Command) error {
	for old, r := range changes(before, after, runs) {
		if r == nil || r.Node == "" || old != nil && old.Node != "" {
			continue
		}
		if n := before.Node(r.Node); n == nil || !n.Reachable || !n.Ready || n.Cordoned || n.Draining || !n.FencedAt.IsZero() {
			return fmt.Errorf("run %s was placed on node %s, which is %+v", r.ID, r.Node, n)
		}
	}
	return nil
}

// placesAllowed: a run is placed only on a node that takes runs, that the run selects, and whose pool its workspace may use.
func placesAllowed(before, after View, _ Command) error {
	for old, r := range changes(before, after, runs) {
		if r == nil || r.Node == "" || old != nil && old.Node != "" {
			continue
		}
		if n, own := before.Node(r.Node), after.Workspace(r.Workspace).Pools; !isNodeAllowed(before, n, own, r.Resources.NodeSelector) {
			return fmt.Errorf("run %s with the selector %q and the pools %v was placed on node %s with the labels %v (no runs: %t)",
				r.ID, r.Resources.NodeSelector, own, n.ID, n.Labels, n.NoRuns)
		}
	}
	return nil
}

// isNodeAllowed reports whether a run with a selector may use a node. own has the pools of the run's workspace.
func isNodeAllowed(v View, n *model.Node, own []string, selector string) bool {
	pool, open := n.Labels["pool"], true
	for w := range v.Workspaces("") {
		open = open && (w.IsArchived() || !slices.Contains(w.Pools, pool))
	}
	mayUsePool := slices.Contains(own, pool) || open && (len(own) == 0 || slices.Contains(own, "open"))
	selected := map[string]bool{"": true, "pool=a": pool == "a", "pool!=a": pool != "a", "rack=a": n.Labels["rack"] == "a"}[selector]
	return !n.NoRuns && mayUsePool && selected
}

// labelsStay: only UpdateNode changes the labels of a node, and whether the node takes runs.
func labelsStay(before, after View, cmd Command) error {
	for old, n := range changes(before, after, nodes) {
		if _, isUpdate := cmd.(*UpdateNode); old != nil && n != nil && !isUpdate && (!maps.Equal(old.Labels, n.Labels) || old.NoRuns != n.NoRuns) {
			return fmt.Errorf("%T has changed the settings of node %s", cmd, n.ID)
		}
	}
	return nil
}

// tokensSpent: a join token admits at most as many nodes as it has uses, one for each entry.
func tokensSpent(before, after View, cmd Command) error {
	for old, j := range changes(before, after, tokens) {
		if old == nil || j == nil {
			continue
		}
		used, joined := old.UsesLeft-j.UsesLeft, len(j.Nodes)-len(old.Nodes)
		_, admits := cmd.(*AdmitNode)
		if j.UsesLeft < 0 || used != joined || used > 1 || used == 1 != admits {
			return fmt.Errorf("token %s went from %+v to %+v by %T", j.ID, old, j, cmd)
		}
	}
	return nil
}

// keysKeep: an API key never gets more rights, and a revoked key never becomes valid again.
func keysKeep(before, after View, _ Command) error {
	for old, k := range changes(before, after, keys) {
		if old == nil || k == nil {
			continue
		}
		if old.Kind != k.Kind || old.User != k.User || old.Workspace != k.Workspace ||
			old.ExpiresAt != k.ExpiresAt || !old.RevokedAt.IsZero() && old.RevokedAt != k.RevokedAt {
			return fmt.Errorf("key %s went from %+v to %+v", k.ID, old, k)
		}
	}
	return nil
}

// auditGrows: audit records are only added, each with a checksum over the record before. Only
// FoldHistory and a restore delete records.
func auditGrows(before, after View, cmd Command) error {
	switch cmd.(type) {
	case *FoldHistory, *RestoreSnapshot:
		return nil
	}
	for old, r := range changes(before, after, audits) {
		if old != nil {
			return fmt.Errorf("audit record %d was changed or lost by %T", old.Number, cmd)
		}
		last := ""
		for b := range before.AuditsBefore(math.MaxUint64) {
			last = b.Hash
			break
		}
		if r.Number != lastAudit(before)+1 || r.Hash != r.ChainHash(last) {
			return fmt.Errorf("audit record %d by %T doesn't follow number %d", r.Number, cmd, lastAudit(before))
		}
	}
	return nil
}
