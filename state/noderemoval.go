package state

import (
	"fmt"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// RemoveNode removes a node from the cluster for good. The node must have no runs. Its volumes
// are lost with the node if the caller allows that.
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
	t.addEventOf("node.removed", n, "", "node "+n.Name+" was removed from the cluster by "+t.env.Principal)
	return nil
}

// drop deletes a node without active runs, its devices and its volumes, and refuses its id from
// now on.
func (t nodeRules) drop(n *model.Node) {
	t.forgetStore(n.ID)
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
	// Delete the node's open orders to end containers that belong to no run.
	reapOrders.DeleteAll(t, "id", n.ID)
	for r := range runs.Scan(t, "expiring", n.ID) {
		updated := *r
		updated.Log = model.LogDeleted
		t.runs.put(&updated)
	}
	nodes.Delete(t, n)
	removedNodes.Put(t, &removedNode{Node: n.ID, Name: n.Name, At: t.at, IsLost: n.IsLost})
	t.cards.noteRemovedNode(n.ID)
}

// checkRemoval returns what prevents the removal of a node, and how to solve that.
func (t nodeRules) checkRemoval(n *model.Node, loseVolumes bool) error {
	if isStayingServer(n) && memdb.Count(nodes.Scan(t, "id"), isStayingServer) == 1 {
		return model.Errorf(model.CodeConflict, "node %s is the last server", n.Name).
			Advise("the cluster's state is there. Let another server join first " +
				"(`berth admin cluster token create --role server`)")
	}
	live, releasing := countActiveAndReleasing(t, n.ID)
	empty := fmt.Sprintf(": berth admin node drain %s --now --wait empties it", n.Name)
	if !n.Reachable {
		empty = fmt.Sprintf(" and is unreachable: if the node is off, run berth admin node fence %s", n.Name)
	}
	switch {
	case live > 0:
		return model.Errorf(model.CodeConflict, "node %s has %s%s", n.Name, words.Count(live, "live run"), empty)
	case releasing > 0:
		return model.Errorf(model.CodeConflict,
			"node %s hasn't released the GPUs of %s", n.Name, words.Count(releasing, "ended run")).
			Advise("wait for that (`berth admin device ls`), or switch the node off and fence it")
	}
	if loseVolumes {
		return nil
	}
	advice := "If the node works, `berth admin node drain %s --volumes --wait` moves everything off it. " +
		"If only berthd or its files are broken, keep the node: berthd rejoin there repairs it. " +
		"Only if the node is gone for good, run `berth admin node remove %[1]s --lose-volumes`; backups on other nodes stay"
	if left := t.volumes.describeOn(n.ID); len(left) > 0 {
		return model.Errorf(model.CodeConflict, "node %s has %s with data, which would be lost: %s",
			n.Name, words.Count(len(left), "volume"), shortList(left)).Advise(advice, n.Name)
	}
	if lost := describeOnlyCopies(t, n.ID, t.at); len(lost) > 0 {
		return model.Errorf(model.CodeConflict, "node %s has the only copy of %s", n.Name, shortList(lost)).Advise(advice, n.Name)
	}
	return nil
}

// describeOn returns the volumes with data on a node, also those that no instance uses any more, by the names of their
// instances and with their sizes.
func (t volumeRules) describeOn(node string) (all []string) {
	for v := range volumes.Scan(t, "node", node) {
		if v.OnDisk {
			all = append(all, v.Name+" ("+words.Size(v.SizeMiB)+")")
		}
	}
	return all
}

// drop deals with a volume whose node is removed. If an instance has its data on the volume,
// the volume is marked as lost and the instance waits for a decision of its owner. A volume with backups
// stays as lost too, because its owner and its storage policy apply to the backups. So does the volume of an array's
// member, so that a download of the results names the loss. Other volumes are deleted.
func (t volumeRules) drop(v *model.Volume, node *model.Node) {
	t.cancelOpenBackup(v.Subject())
	if v.KeepsBackups() {
		t.keepOnlyBackups(v)
		return
	}
	if v.MayHaveData() && (!v.Detached || !v.Purging && (hasBackup(t, v) || v.Array != "")) {
		n := *v
		n.AwaitsMember, n.TrimIndex = false, 0 // a member that starts again gets a new volume
		if n.AwaitsNode {
			n.AwaitsNode = false
			n.PurgeAt, _ = model.PurgeTime(n.Policy, t.at)
		}
		n.OnDisk, n.Reason, n.Message = false, model.ReasonVolumeLost, "node "+node.Name+" was removed from the cluster"
		t.put(&n)
		t.addEventOf("volume.lost", &n, n.Reason, "the volume of instance "+n.Name+" was lost with node "+node.Name+", which was removed from the cluster")
		return
	}
	t.removeFromInstance(v)
	volumes.Delete(t, v)
	if v.MayHaveData() {
		t.addEventOf("volume.lost", v, model.ReasonVolumeLost,
			"the detached volume of instance "+v.Name+" was lost with node "+node.Name+", which was removed from the cluster")
	}
}

// removedNode is the permanent record of a node that was removed from the cluster. Reports of
// such a node are refused.
type removedNode struct {
	Node   string    `cbor:"1,keyasint"`
	Name   string    `cbor:"2,keyasint,omitempty"`
	At     time.Time `cbor:"3,keyasint"`
	IsLost bool      `cbor:"710,keyasint,omitempty"` // as in model.Node
}

var removedNodes = memdb.NewTable("departures", func(d *removedNode) []byte { return memdb.Key(d.Node) })

// checkNotRemoved refuses the id of a removed node.
func checkNotRemoved(in memdb.Reader, node string) error {
	d := removedNodes.Get(in, "id", node)
	if d == nil {
		return nil
	}
	return model.Errorf(model.CodeDenied,
		"node %s (%s) was removed from the cluster on %s, and its id can't be used again: "+
			"to use the machine as a new node, stop berthd there, run berthd clear --move-files, start berthd, and join the cluster again",
		d.Name, d.Node, words.Time(d.At))
}
