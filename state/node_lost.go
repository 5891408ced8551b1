package state

import (
	"slices"
	"strings"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// A node is "fenced" once an operator has confirmed that it's off, and "lost" if its disk isn't expected back either.
// Each instance on a lost node continues from its latest backup the next time it starts. Nothing is deleted, in case
// the node does come back. If it does, the volumes that weren't replaced by a backup are used as before, and the others
// are offered to their owners.

// RestoreNode declares an unreachable or removed node lost, so that its instances are restored from backups.
type RestoreNode struct {
	Node string `cbor:"1,keyasint"`
	// TrustBackups allows servers to restore the node's backups even if the node was a worker. By default, servers
	// don't accept files from workers.
	TrustBackups bool `cbor:"2,keyasint,omitempty"`
}

func (c *RestoreNode) apply(t *entryTx) error {
	t.result.Object = c.Node
	if removed := removedNodes.Get(t, "id", c.Node); removed != nil {
		lost := *removed
		lost.IsLost = true
		removedNodes.Put(t, &lost)
	} else {
		n, err := t.nodes.require(c.Node)
		if err != nil {
			return err
		}
		if n.Reachable {
			return model.Errorf(model.CodeConflict, "node %s is still reachable", n.Name).
				Advise("To move its volumes to other nodes: `berth admin node drain %s --volumes`", n.Name)
		}
	}

	t.nodes.markLost([]string{c.Node}, c.TrustBackups)
	return nil
}

// markLost marks nodes as lost, ends their runs, and lets pending runs continue from backups.
func (t nodeRules) markLost(ids []string, trustsBackups bool) {
	// Mark all the nodes before ending any run, because ending a run may restart a whole gang (a multi-node job).
	for _, id := range ids {
		if old := nodes.Get(t, "id", id); old != nil && !old.IsLost {
			n := *old
			n.IsLost = true
			n.FencedAt = t.at
			t.put(&n)
			t.addEventOf("node.fenced", &n, model.ReasonNodeFenced,
				"node "+n.Name+" marked as lost; restoring its instances from backups")
		}

		// If a volume was given to a new owner, the last backup from before that transfer may be the only copy left
		// now. Make that backup available to the new owner.
		for v := range volumes.Scan(t, "node", id) {
			t.volumes.offerWithdrawnBackup(v)
			if trustsBackups {
				t.volumes.trustBackups(v)
			}
		}
	}

	for _, id := range ids {
		if n := nodes.Get(t, "id", id); n != nil {
			t.endRuns(n, model.ReasonNodeFenced, "node "+n.Name+" was lost")
		}
	}
	t.volumes.continuePendingRuns()
}

// trustBackups allows servers to restore a volume's backups even though a worker made them. That includes the backup
// that the volume was itself restored from.
func (t volumeRules) trustBackups(v *model.Volume) {
	toTrust := slices.Collect(t.view().Backups(v.ID))
	if origin := backups.Get(t, "id", v.RestoredFrom); origin != nil {
		toTrust = append(toTrust, origin)
	}

	for _, b := range toTrust {
		trusted := *b
		trusted.IsFromWorker = false
		backups.Put(t, &trusted)
	}
}

func isNodeLost(in memdb.Reader, id string) bool {
	if n := nodes.Get(in, "id", id); n != nil {
		return n.IsLost
	}
	removed := removedNodes.Get(in, "id", id)
	return removed != nil && removed.IsLost
}

// awaitsLostNode reports whether a run is pending and its volume is on a lost node.
func awaitsLostNode(in memdb.Reader, run *model.Run) bool {
	if run.Phase != model.PhasePending {
		return false
	}
	v := instanceVolume(in, run)
	return v != nil && isNodeLost(in, v.Node)
}

func (t volumeRules) continuePendingRuns() {
	for run := range runs.Scan(t, "pending") {
		t.continueFromBackup(run)
	}
}

// continueFromBackup makes a pending run start from the latest backup if its volume is on a lost node. It skips the
// ranks (member runs) of a gang, and runs that fail over to another node. Failover picks their backups.
func (t volumeRules) continueFromBackup(run *model.Run) {
	isRank := run.Group != ""
	if !awaitsLostNode(t, run) || failoverReason(t, run) != "" || isRank {
		return
	}

	inst := *instances.Get(t, "id", run.Instance)
	v := instanceVolume(t, run)
	from := BackupToContinueFrom(t, v)
	if from == nil {
		return
	}

	message := "restoring " + inst.KindAndName() + " from the backup taken at " + words.Time(from.CreatedAt) +
		" because node " + nodeName(t, v.Node) + " was lost"
	t.setAside(&inst) // detaches the old volume, in case its node comes back
	inst.FromBackup = from.ID
	t.instances.put(&inst)
	t.addEventOf("instance.restored", &inst, "", message)
}

// BackupToContinueFrom returns the backup with a volume's most recent files, or nil. A restored volume with no backup
// of its own falls back to the backup it was restored from, unless that backup now belongs to a different owner.
func BackupToContinueFrom(in memdb.Reader, v *model.Volume) *model.Backup {
	return newestBackupOfFiles(in, v, func(b *model.Backup) bool { return b.IsUsable() && !isNodeLost(in, b.Target) })
}

// newestBackupOfFiles implements BackupToContinueFrom for the backups that isAvailable accepts.
func newestBackupOfFiles(in memdb.Reader, v *model.Volume, isAvailable func(*model.Backup) bool) *model.Backup {
	if own := newestBackup(in, v.Subject(), isAvailable); own != nil {
		return own
	}

	b := backups.Get(in, "id", v.RestoredFrom)
	if b == nil || !isAvailable(b) {
		return nil
	}
	origin := volumes.Get(in, "id", b.Subject.ID)
	if origin == nil || origin.Owner != v.Owner || origin.Purging {
		return nil
	}
	return b
}

// clearLost clears the lost flag of a node that has reported again. The caller must store n.
func clearLost(n *model.Node) {
	// Reporting normally doesn't lift an operator's fence. The exception is a node that hadn't reported since the
	// cluster was restored from a snapshot (reasonRestored), because that node was fenced by a timeout instead.
	if n.IsLost && n.Reason == reasonRestored {
		n.FencedAt = time.Time{}
	}
	n.IsLost = false
}

// lostNodeDueAt returns when a Tick must remove a lost node, or the zero time if the node isn't lost or is reachable.
func lostNodeDueAt(n *model.Node) time.Time {
	if !n.IsLost || n.Reachable {
		return time.Time{}
	}
	return n.FencedAt.Add(model.LostNodeLifetime)
}

func (t nodeRules) removeLost(n *model.Node) {
	t.drop(n)
	t.addEventOf("node.removed", n, "", "lost node "+n.Name+" removed from the cluster")
}

// isReplacedBy reports whether a joining node with this ID and name takes the place of an existing node, which must be
// lost, unreachable and have the same name. The replacement is allowed to have the lost node's GPUs.
func isReplacedBy(lost *model.Node, id, name string) bool {
	return lost.IsLost && !lost.Reachable && lost.ID != id && strings.EqualFold(lost.Name, name)
}

// removeReplaced removes any lost node that a new node with this ID and name replaces.
func (t nodeRules) removeReplaced(id, name string) {
	for n := range nodes.Scan(t, "id") {
		if isReplacedBy(n, id, name) {
			t.removeLost(n)
		}
	}
}

// RemovedNodeID returns the ID of the most recently removed node whose name or ID is ref, or "" if there is none.
func (v View) RemovedNodeID(ref string) string {
	var latest *removedNode
	for removed := range removedNodes.Scan(v, "id") {
		if removed.Node != ref && removed.Name != ref {
			continue
		}
		if latest == nil || removed.At.After(latest.At) {
			latest = removed
		}
	}

	if latest == nil {
		return ""
	}
	return latest.Node
}

// WhyServersRefuse explains why a server won't accept an instance's files from a worker, as a phrase that completes
// "node NAME ...". The phrase is normally ServerRefusesDisk. If the worker is gone, it instead gives the command for
// trusting just that worker's backups.
func WhyServersRefuse(in memdb.Reader, inst *model.Instance) string {
	// Find the volume that the files come from: the instance's own, or the source of the backup that it starts from.
	v := volumes.Get(in, "id", inst.Volume)
	if b := backups.Get(in, "id", inst.FromBackup); b != nil {
		v = volumes.Get(in, "id", b.Subject.ID)
	}
	if v == nil {
		return ServerRefusesDisk
	}

	if node := nodes.Get(in, "id", v.Node); node != nil && node.Reachable {
		return ServerRefusesDisk
	}
	return "is a server and won't restore a lost worker's backups until an admin runs berth admin node restore " +
		nodeName(in, v.Node) + " --trust-backups"
}
