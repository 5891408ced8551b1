package state

import (
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// RemoveNode permanently removes a node from the cluster. The node must have no runs. If removing it would lose data,
// the caller must set LoseVolumes.
type RemoveNode struct {
	Node        string `cbor:"1,keyasint"`
	LoseVolumes bool   `cbor:"2,keyasint,omitempty"`
}

func (c *RemoveNode) apply(t *entryTx) error {
	n, err := t.nodes.require(c.Node)
	if err != nil {
		return err
	}
	if err := t.nodes.checkRemoval(n, c.LoseVolumes); err != nil {
		return err
	}

	t.nodes.drop(n)
	t.addEventOf("node.removed", n, "", "node "+n.Name+" removed from the cluster by "+t.env.Principal)
	return nil
}

// drop deletes a node and its devices, gives up its volumes, and bars its ID from being used again. The node must have
// no active runs.
func (t nodeRules) drop(n *model.Node) {
	t.forgetStore(n.ID)    // the backups stored on the node are gone
	t.runs.settleAll(n.ID) // the node will never report its final run times, so close its runs' bills now

	// Cancel any moves of this node's volumes to other nodes.
	for v := range volumes.Scan(t, "incoming") {
		if v.Node == n.ID {
			t.volumes.cancelMove(v, "the node was removed from the cluster")
		}
	}

	for v := range volumes.Scan(t, "node", n.ID) {
		t.volumes.drop(v, n)
	}

	obsoleteFiles.DeleteAll(t, "id", n.ID)
	devices.DeleteAll(t, "node", n.ID)
	reapRequests.DeleteAll(t, "id", n.ID)

	// Mark the logs that the node had yet to delete as deleted, since they are gone with the node.
	for r := range runs.Scan(t, "expiring", n.ID) {
		updated := *r
		updated.Log = model.LogDeleted
		t.runs.put(&updated)
	}

	nodes.Delete(t, n)
	removedNodes.Put(t, &removedNode{Node: n.ID, Name: n.Name, At: t.at, IsLost: n.IsLost})
}

// checkRemoval returns an error, with advice, if the node can't be removed.
func (t nodeRules) checkRemoval(n *model.Node, loseVolumes bool) error {
	if isStayingServer(n) && memdb.Count(nodes.Scan(t, "id"), isStayingServer) == 1 {
		return model.Errorf(model.CodeConflict, "can't remove node %s: it's the only server", n.Name).
			Advise("Add another server first: `berth admin cluster token create --role server`")
	}

	active, releasing := countActiveAndReleasing(t, n.ID)
	switch {
	case active > 0 && !n.Reachable:
		return model.Errorf(model.CodeConflict, "node %s is unreachable and has %s",
			n.Name, words.Count(active, "active run")).
			Advise("If it's powered off, fence it first: `berth admin node fence %s`", n.Name)
	case active > 0:
		return model.Errorf(model.CodeConflict, "node %s has %s", n.Name, words.Count(active, "active run")).
			Advise("Drain it first: `berth admin node drain %s --now --wait`", n.Name)
	case releasing > 0:
		return model.Errorf(model.CodeConflict, "node %s is still releasing GPUs from %s",
			n.Name, words.Count(releasing, "finished run")).
			Advise("Wait until `berth admin device ls` shows them as free, or power off the node and fence it")
	}

	// Removing a node loses the data on it, so the operator has to agree to that explicitly.
	if loseVolumes {
		return nil
	}

	advice := "If the node is healthy, move its data first with `berth admin node drain %s --volumes --wait`. " +
		"If only berthd is broken, run berthd rejoin on the node instead. " +
		"If the node is gone for good, use `berth admin node remove %[1]s --lose-volumes` (backups on other nodes are kept)"

	if withData := t.volumes.describeOn(n.ID); len(withData) > 0 {
		return model.Errorf(model.CodeConflict, "removing node %s would lose the data in %s: %s",
			n.Name, words.Count(len(withData), "volume"), shortList(withData)).Advise(advice, n.Name)
	}
	if lost := describeOnlyCopies(t, n.ID, t.at); len(lost) > 0 {
		return model.Errorf(model.CodeConflict, "node %s has the only copy of %s", n.Name, shortList(lost)).
			Advise(advice, n.Name)
	}
	return nil
}

// describeOn lists the name and size of each volume that has data on a node, including detached volumes.
func (t volumeRules) describeOn(node string) (descriptions []string) {
	for v := range volumes.Scan(t, "node", node) {
		if v.OnDisk {
			descriptions = append(descriptions, v.Name+" ("+words.Size(v.SizeMiB)+")")
		}
	}
	return descriptions
}

// drop handles a volume whose node is being removed. The data is gone in any case. If something still needs the
// volume's row, drop marks the volume as lost. Otherwise it deletes the row.
func (t volumeRules) drop(v *model.Volume, node *model.Node) {
	t.cancelOpenBackup(v.Subject()) // a backup in progress can't finish
	if v.KeepsBackups() {           // already deleted, but the row must stay so that its backups can be restored
		t.keepOnlyBackups(v)
		return
	}

	if v.MayHaveData() && t.isKeptAsLost(v) {
		lost := *v
		lost.AwaitsMember = false // an array task that starts again gets a new volume
		lost.TrimIndex = 0        // cancel any request for the node to free space on the volume
		if lost.AwaitsNode {
			// The volume's retention was on hold until the node came back. It never will, so the period starts now.
			lost.AwaitsNode = false
			lost.PurgeAt, _ = model.PurgeTime(lost.Policy, t.at)
		}

		lost.OnDisk = false
		lost.Reason = model.ReasonVolumeLost
		lost.Message = "node " + node.Name + " was removed from the cluster"
		t.put(&lost)
		t.addEventOf("volume.lost", &lost, lost.Reason,
			"volume "+lost.Name+" was lost when node "+node.Name+" was removed")
		return
	}

	t.removeFromInstance(v)
	volumes.Delete(t, v)
	if v.MayHaveData() {
		t.addEventOf("volume.lost", v, model.ReasonVolumeLost,
			"detached volume "+v.Name+" was lost when node "+node.Name+" was removed")
	}
}

// isKeptAsLost reports whether a volume's row is still needed after its data has been lost with its node.
func (t volumeRules) isKeptAsLost(v *model.Volume) bool {
	switch {
	case !v.Detached:
		// The volume's instance must wait for the owner to decide what to do, not start over with an empty volume.
		return true
	case v.Purging:
		// The volume was being deleted anyway.
		return false
	case hasBackup(t, v):
		// The row records the owner and storage policy, which still apply to the backups.
		return true
	default:
		// If the volume belongs to a task of a job array, downloading the array's results must be able to report that
		// this task's files were lost.
		return v.Array != ""
	}
}

// removedNode is the permanent record of a node that was removed from the cluster. Reports from such a node are
// rejected.
type removedNode struct {
	Node   string    `cbor:"1,keyasint"`
	Name   string    `cbor:"2,keyasint,omitempty"`
	At     time.Time `cbor:"3,keyasint"`
	IsLost bool      `cbor:"710,keyasint,omitempty"` // copied from model.Node.IsLost
}

var removedNodes = memdb.NewTable("departures", func(d *removedNode) []byte { return memdb.Key(d.Node) })

// checkNotRemoved rejects the ID of a removed node.
func checkNotRemoved(in memdb.Reader, node string) error {
	removed := removedNodes.Get(in, "id", node)
	if removed == nil {
		return nil
	}
	return model.Errorf(model.CodeDenied, "node %s (%s) was removed from the cluster at %s, and its ID can't be reused",
		removed.Name, removed.Node, words.Time(removed.At)).
		Advise("To join as a new node, stop berthd on that machine, run berthd clear --move-files, then start berthd and join again")
}
