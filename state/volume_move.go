package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/fit"
	"berth/state/memdb"
)

// MoveVolume moves a volume that no run is using to another node. If Node is the node that the volume is still on, the
// command cancels an unfinished move instead, unless a run is waiting for that move.
type MoveVolume struct {
	ID string `cbor:"1,keyasint"`
	// Node is the ID of the destination. If it is empty, the best suitable node is chosen (see rankTarget).
	Node string `cbor:"2,keyasint,omitempty"`
}

func (c *MoveVolume) apply(t *entryTx) error {
	v, err := t.volumes.require(c.ID)
	if err != nil {
		return err
	}

	t.result.Object = v.ID
	destination := v.Node
	if v.Incoming != nil {
		destination = v.Incoming.Node
	}
	if c.Node == destination {
		return nil // the volume is already there, or on its way
	}
	movingWithoutRun := v.IsMoving() && v.Incoming.Run == ""
	if movingWithoutRun && c.Node == v.Node {
		t.volumes.cancelMove(v, "canceled by "+t.env.Principal)
		return nil
	}

	target, why := planMove(t, v, c.Node)
	if why != "" {
		return model.Errorf(model.CodeConflict, "can't move volume %s: %s", v.Name, why)
	}

	moving := *v
	moving.Incoming = &model.Move{Node: target.ID, DataMiB: v.PromisedMiB()}
	t.volumes.startMove(&moving)
	return nil
}

// planMove returns the node that MoveVolume would move v to, or why v can't move. If node isn't empty, only the node
// with that ID is considered.
func planMove(in memdb.Reader, v *model.Volume, node string) (target *model.Node, why string) {
	if why := whyVolumeCantBeSent(in, v); why != "" {
		return nil, why
	}
	if why := whyVolumeIsBusy(in, v); why != "" {
		return nil, why
	}
	return chooseTarget(in, v, isWorker(in, v.Node), node)
}

// whyVolumeCantBeSent returns why v's node can't send it, or the empty string if it can.
func whyVolumeCantBeSent(in memdb.Reader, v *model.Volume) string {
	node := nodes.Get(in, "id", v.Node)
	switch {
	case v.Purging:
		return "it's being deleted"
	case node == nil || v.IsLost():
		return "it's missing from node " + nodeName(in, v.Node)
	case v.Incoming != nil:
		return "it's already moving to node " + nodeName(in, v.Incoming.Node)
	case !v.OnDisk:
		return "it has no data yet"
	case !node.Reachable:
		return "node " + node.Name + " is unreachable"
	case node.Reason == reasonRestored:
		// A container that the restored state doesn't know about could be using the volume.
		return "node " + node.Name + " hasn't reported since the cluster was restored"
	}
	return ""
}

// whyVolumeIsBusy returns a phrase that says what is using v and so keeps it from moving, or the empty string if v
// isn't in use.
func whyVolumeIsBusy(in memdb.Reader, v *model.Volume) string {
	switch {
	case runUsingVolume(in, v) != nil:
		return "it's in use (to stop the run: berth stop " + v.Name + " --wait)"
	case orphanUsingVolume(in, v) != nil:
		return "it's in use by a quarantined container"
	}
	return ""
}

// CanMove reports whether v can be moved to follow a run to another node, once no other run is using it. After a
// failed move, it returns false until v.MoveFailure.RetryAt.
func CanMove(in memdb.Reader, v *model.Volume, now time.Time) bool {
	return whyVolumeCantBeSent(in, v) == "" && !now.Before(v.MoveFailure.RetryAt())
}

// CanGoToServers reports whether a server is allowed to receive inst's volume, or the backup that inst starts from. By
// default, servers refuse data from worker nodes. Servers hold the cluster's keys, and a compromised worker could send
// a file system crafted to attack the receiver's kernel.
func CanGoToServers(in memdb.Reader, inst *model.Instance) bool {
	v := volumes.Get(in, "id", inst.Volume)
	backup := backups.Get(in, "id", inst.FromBackup)
	fromWorker := (v != nil && isWorker(in, v.Node)) || (backup != nil && backup.IsFromWorker)
	return !fromWorker || backupSettings(in).TrustsWorkerDisks
}

func isWorker(in memdb.Reader, node string) bool {
	n := nodes.Get(in, "id", node)
	return n != nil && n.Role == model.NodeWorker
}

// ServerRefusesDisk completes the sentence "node NAME ..." for a server that won't take a worker's volume. See
// CanGoToServers for the reason.
const ServerRefusesDisk = "is a server and doesn't accept volumes from workers (to allow it: berth admin cluster set --trust-worker-volumes)"

// chooseTarget returns the best node to receive a volume that is moving without a run, or why no node can. fromWorker
// says whether the volume is on a worker node. If onlyNode isn't empty, only the node with that ID is considered.
func chooseTarget(in memdb.Reader, v *model.Volume, fromWorker bool, onlyNode string) (best *model.Node, why string) {
	var refusals []string
	for node := range nodes.Scan(in, "id") {
		if node.ID == v.Node || (onlyNode != "" && node.ID != onlyNode) {
			continue
		}
		if why := whyNodeRefuses(in, node, v, fromWorker); why != "" {
			refusals = append(refusals, "node "+node.Name+" "+why)
			continue
		}
		if best == nil || slices.Compare(rankTarget(in, node, v), rankTarget(in, best, v)) > 0 {
			best = node
		}
	}

	if best == nil {
		return nil, cmp.Or(shortList(refusals), "no matching destination node (to list nodes: berth admin node ls)")
	}
	return best, ""
}

// hasMoveTarget reports whether another node could receive v. It returns false if v is nil.
func hasMoveTarget(in memdb.Reader, v *model.Volume) bool {
	if v == nil {
		return false
	}
	target, _ := chooseTarget(in, v, isWorker(in, v.Node), "")
	return target != nil
}

// rankTarget scores node as a destination for v. Scores are compared with slices.Compare, and higher is better. Nodes
// with the GPUs that v's instance needs come first, then nodes with more free storage. The destination of a failed
// move comes last.
func rankTarget(in memdb.Reader, node *model.Node, v *model.Volume) []int64 {
	if v.MoveFailure != nil && v.MoveFailure.Target == node.ID {
		return nil // sorts before every other score
	}

	needs := resourcesOfVolume(in, v)
	usableGPUs := 0
	for d := range devices.Scan(in, "node", node.ID) {
		// CheckHardware returns why a GPU is unsuitable, or 0 if it is suitable.
		if usableGPUs < needs.GPUCount && fit.CheckHardware(&d.Info, needs) == 0 {
			usableGPUs++
		}
	}
	return []int64{int64(usableGPUs), freeStorage(in, node)}
}

// resourcesOfVolume returns the resources that v's instance requests. They are all zero if v is detached.
func resourcesOfVolume(in memdb.Reader, v *model.Volume) *model.Resources {
	if inst := instances.Get(in, "id", v.Instance); inst != nil && !v.Detached {
		return &inst.Resources
	}
	return &model.Resources{}
}

// whyNodeRefuses returns why node can't receive v, worded to complete the sentence "node NAME ...". It returns the
// empty string if the node can.
func whyNodeRefuses(in memdb.Reader, node *model.Node, v *model.Volume, fromWorker bool) string {
	rule := NodeRuleOf(in, v.Workspace, resourcesOfVolume(in, v))
	free := spareStorage(in, node)
	switch {
	case !rule.Allows(node):
		return rule.Describe(fit.SettingsOf(node))
	case fit.NodeStatus(node) != 0: // a nonzero status is a reason why the node can't take runs
		return "is unschedulable"
	case fromWorker && node.Role != model.NodeWorker && !backupSettings(in).TrustsWorkerDisks:
		return ServerRefusesDisk
	case free < v.PromisedMiB():
		has, needs := words.Sizes(max(0, free), v.PromisedMiB())
		return fmt.Sprintf("has %s of free storage, but the volume needs %s", has, needs)
	}
	return ""
}

// freeStorage returns how much of a node's storage isn't used or reserved, in MiB.
func freeStorage(in memdb.Reader, node *model.Node) int64 {
	return node.Facts.StorageMiB - UsedCapacity(in, node).StorageMiB
}

// maxDrainMoves limits how many volumes can be moving off a drained node at once.
const maxDrainMoves = 2

// dueMoves returns the next moves to start on a node whose volumes are being drained.
func dueMoves(in memdb.Reader, node *model.Node, now time.Time) (moves []Command) {
	// The "instructions" index holds the volumes that a node must send, delete or trim.
	moving := memdb.Count(volumes.Scan(in, "instructions", node.ID), (*model.Volume).IsMoving)
	for v := range volumes.Scan(in, "node", node.ID) {
		if moving+len(moves) >= maxDrainMoves {
			break
		}
		if !CanMove(in, v, now) {
			continue
		}
		if target, _ := planMove(in, v, ""); target != nil {
			moves = append(moves, &MoveVolume{ID: v.ID})
		}
	}
	return moves
}

// WhyVolumeStays returns why a drain can't move a volume right now, or the empty string if it can.
func (v View) WhyVolumeStays(volume *model.Volume) string {
	if _, why := planMove(v, volume, ""); why != "" {
		return why
	}
	if f := volume.MoveFailure; f != nil {
		return "move failed (will retry at " + words.Time(f.RetryAt()) + "): " + f.Message
	}
	return ""
}

// DueMoves returns the commands that the leader should propose to move volumes off drained nodes.
func (v View) DueMoves(now time.Time) (due []Command) {
	for node := range v.Nodes() {
		if node.DrainsVolumes {
			due = append(due, dueMoves(v, node, now)...)
		}
	}
	return due
}
