package state

import "berth/model"

// FenceNode records an operator's assurance that a node is powered off and its runs have ended. A node can't be fenced
// while the leader still receives its heartbeats.
type FenceNode struct {
	Node string `cbor:"1,keyasint"`
}

func (c *FenceNode) apply(t *entryTx) error {
	old, err := t.nodes.require(c.Node)
	if err != nil {
		return err
	}

	if old.Reachable {
		return model.Errorf(model.CodeConflict, "can't fence node %s: it's still reachable and may have active runs",
			old.Name).
			Advise("To stop its runs, use `berth admin node drain %s`. Before fencing the node, power it off and wait until "+
				"`berth admin node ls` shows it as unreachable (about 10s)", old.Name)
	}
	if !old.FencedAt.IsZero() {
		return nil // already fenced, and nothing has been placed there since
	}

	n := *old
	n.FencedAt = t.at
	t.nodes.put(&n)
	t.addEventOf("node.fenced", &n, model.ReasonNodeFenced,
		"node "+n.Name+" fenced by "+t.env.Principal+"; its runs are marked lost")

	// If a volume was given to a new owner, the last backup from before that transfer may be the only copy left now.
	// Make that backup available to the new owner.
	for v := range volumes.Scan(t, "node", n.ID) {
		t.volumes.offerWithdrawnBackup(v)
	}

	t.nodes.endRuns(&n, model.ReasonNodeFenced, "node "+n.Name+" was fenced by "+t.env.Principal)
	return nil
}

// endRuns marks all active runs on a powered-off node as lost, and frees the node's devices. Devices used by orphans
// (containers that belong to no known run) stay blocked, because the orphans may still exist when the node comes back.
func (t nodeRules) endRuns(n *model.Node, reason, message string) {
	for run := range runs.Scan(t, "node", n.ID) {
		if run.Phase.IsActive() {
			t.runs.end(run, model.PhaseLost, reason, message)
		}
	}

	// Release the budget that was held back until the node's final report on its runs.
	t.books().ReleaseUnsettled(n.ID)

	// The node can't confirm that its GPUs are free, so free them on its behalf.
	for old := range devices.Scan(t, "node", n.ID) {
		d := *old
		d.Holders = nil
		if len(n.Orphans) == 0 {
			d.Blocked = ""
		}
		unchanged := len(old.Holders) == 0 && d.Blocked == old.Blocked
		if unchanged {
			continue
		}

		t.devices.put(&d)
		for _, holder := range old.Holders {
			t.devices.updateUnreleased(runs.Get(t, "id", holder.Run))
		}
	}
}
