package state

import (
	"cmp"
	"fmt"
	"iter"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// A move brings a volume to a node, either from another node or from a backup. A server transfers the data (see
// cluster/transfer). A moving volume belongs to its old node until a single EndMove entry changes Node and File
// together. Every move creates a file with a new ID, so no node can mount an outdated copy.

// obsoleteFile is a file that its node must delete because the volume's data is somewhere else. It is either the
// source of a completed move or the destination of a canceled one.
type obsoleteFile struct {
	Node string `cbor:"1,keyasint"`
	File string `cbor:"2,keyasint"`
	MiB  int64  `cbor:"3,keyasint"` // counts toward the node's used storage
}

var obsoleteFiles = memdb.NewTable("obsolete_files", func(f *obsoleteFile) []byte { return memdb.Key(f.Node, f.File) })

func (t volumeRules) addObsoleteFile(node, file string, mib int64) {
	if nodes.Get(t, "id", node) != nil {
		obsoleteFiles.Put(t, &obsoleteFile{node, file, mib})
	}
}

// IncomingVolumes returns the volumes that are being moved or restored to a node.
func (v View) IncomingVolumes() iter.Seq[*model.Volume] { return volumes.Scan(v, "incoming") }

// beginMove starts the move that the caller has set in v.Incoming. It fills in the remaining fields and stores v.
func (t volumeRules) beginMove(v *model.Volume) {
	a := v.Incoming
	a.File = v.ID
	a.Since = t.at
	if v.IsMoving() {
		a.File = t.derivedID()
		t.cancelOpenBackup(v.Subject())
	}
	t.put(v)
	t.addEventOf("volume.move_started", v, "", fmt.Sprintf("%s started (about %s)", describeMove(t, v), words.Size(a.DataMiB)))
}

func describeMove(in memdb.Reader, v *model.Volume) string {
	if v.IsMoving() {
		return fmt.Sprintf("move of volume %s from node %s to %s", v.Name, nodeName(in, v.Node), nodeName(in, v.Incoming.Node))
	}
	return fmt.Sprintf("restore of volume %s on node %s", v.Name, nodeName(in, v.Node))
}

// incomingMiB returns how much storage a moving volume takes up on its new node.
func incomingMiB(v *model.Volume) int64 {
	if v.Incoming.Run != "" {
		return v.SizeMiB
	}
	return v.Incoming.DataMiB
}

// EndMove records the outcome of a move. It does nothing if the move has already ended.
type EndMove struct {
	Volume string `cbor:"1,keyasint"`
	File   string `cbor:"2,keyasint"`
	// Error says why the move failed. It is empty if the receiving node has the complete, verified file.
	Error string `cbor:"3,keyasint,omitempty"`
}

func (c *EndMove) apply(t *entryTx) error {
	switch v := volumes.Get(t, "id", c.Volume); {
	case v == nil || v.Incoming == nil || v.Incoming.File != c.File:
	case c.Error != "":
		n := *v
		n.MoveFailure = v.MoveFailure.Next(c.Error, t.at)
		n.MoveFailure.Target = v.Incoming.Node
		t.volumes.cancelMove(&n, n.MoveFailure.Message)
	default:
		t.volumes.finishMove(v)
	}
	return nil
}

// finishMove switches v over to the file that has just arrived.
func (t volumeRules) finishMove(v *model.Volume) {
	n := *v
	a := v.Incoming
	n.Incoming = nil
	n.MoveFailure = nil
	n.OnDisk = true
	n.RestoredFrom = cmp.Or(a.Backup, v.RestoredFrom)
	if v.IsMoving() {
		n.Node = a.Node
		n.File = a.File
		t.addObsoleteFile(v.Node, v.FileID(), v.PromisedMiB())
	} else if inst := instances.Get(t, "id", v.Instance); inst != nil && inst.Volume == v.ID {
		restored := *inst
		restored.FromBackup = ""
		t.instances.put(&restored)
	}

	// A run that is stopping won't mount the volume, so its node won't report the volume as idle.
	if n.IdleMiB = max(1, a.DataMiB); v.IdleMiB == 0 {
		n.IdleSince = t.at
	}

	if run := runs.Get(t, "id", a.Run); run != nil && isActiveAndNotStopping(run) {
		n.IdleMiB = 0
		t.runs.put(new(*run)) // makes the node get the assignment again
	}

	t.put(&n)
	t.runs.advanceGangs(a.Node)
	t.addEventOf("volume.moved", &n, "", describeMove(t, v)+" completed")
}

// cancelMove is like dropMove, but also has the receiving node delete its copy. The source still has the data.
func (t volumeRules) cancelMove(v *model.Volume, why string) {
	t.addObsoleteFile(v.Incoming.Node, v.Incoming.File, v.Incoming.DataMiB)
	t.dropMove(v, why)
}

// dropMove gives up on a move, and finishes the run that was waiting for it. A moving volume stays on its old node. A
// volume that was being restored is deleted, since it holds nothing that isn't in the backup.
func (t volumeRules) dropMove(v *model.Volume, why string) {
	message := describeMove(t, v) + " didn't complete: " + why
	phase := model.PhaseStopped
	reason := model.ReasonMoveFailed
	if v.IsMoving() {
		n := *v
		n.Incoming = nil
		t.put(&n)
	} else {
		t.removeFromInstance(v)
		volumes.Delete(t, v)
		phase = model.PhaseFailed
		reason = model.ReasonRestoreFailed
	}

	t.addEventOf("volume.move_failed", v, reason, message)
	if old := runs.Get(t, "id", v.Incoming.Run); old != nil {
		run := *old
		run.Volume = ""
		t.runs.put(&run)
		switch {
		case !run.Phase.IsActive():
		case run.StopReason != "":
			t.runs.end(&run, model.PhaseStopped, run.StopReason, run.StopMessage)
		default: // without its volume the run can't have a container, so its end needs no report
			t.runs.end(&run, phase, reason, message)
		}
	}
}

// cancelUselessMoves follows each command, so that no way to end a run, a volume, a backup or a node can forget the moves.
func (t volumeRules) cancelUselessMoves() {
	for v := range volumes.Scan(t, "incoming") {
		// The end of an earlier move may have changed this volume.
		if v = volumes.Get(t, "id", v.ID); v != nil && v.Incoming != nil {
			if why := whyMoveIsUseless(t, v); why != "" {
				t.cancelMove(v, why)
			}
		}
	}
}

func whyMoveIsUseless(in memdb.Reader, v *model.Volume) string {
	switch a := v.Incoming; {
	case a.Run != "" && !cmp.Or(runs.Get(in, "id", a.Run), &model.Run{}).Phase.IsActive():
		return "the run is no longer active"
	case v.Purging:
		return "the volume is being deleted"
	case v.IsLost():
		return "the volume was lost"
	case nodes.Get(in, "id", a.Node) == nil:
		return "the node was removed from the cluster"
	case a.Backup != "" && backups.Get(in, "id", a.Backup) == nil:
		return "the backup was lost"
	}
	return ""
}

// forgetMoves drops all moves after the cluster is restored or recovered. It deletes no files, because a move may have
// succeeded in log entries that were lost. Nodes will report any complete files as found volumes.
func (t restorer) forgetMoves() {
	for v := memdb.First(volumes.Scan(t, "incoming")); v != nil; v = memdb.First(volumes.Scan(t, "incoming")) {
		t.volumes.dropMove(v, "the cluster was restored")
	}
}

// restorePlaces carries over the locations of volumes, and all backups, from the state before a restore. They describe
// what is really on the disks, which a restore doesn't roll back.
func (t restorer) restorePlaces(present View) {
	if t.cluster().ID != present.Cluster().ID {
		return
	}

	for old := range volumes.Scan(t, "id") {
		n, current := *old, cmp.Or(present.Volume(old.ID), old)
		if current.File != old.File {
			n.Node = current.Node
			n.File = current.File
			n.IdleMiB = current.IdleMiB
			n.OnDisk = current.OnDisk
			n.Reason = current.Reason
			n.Message = current.Message
		}

		n.SizeMiB = max(n.SizeMiB, current.SizeMiB)
		n.IdleSince = current.IdleSince
		if current.IdleMiB == 0 && n.IdleMiB != 0 {
			n.IdleSince = t.at // a run has changed the volume until now
		}
		if n != *old {
			t.volumes.put(&n)
		}
	}

	for f := range obsoleteFiles.Scan(present, "id") {
		obsoleteFiles.Put(t, f)
	}

	backups.DeleteAll(t, "id")
	for c := range backups.Scan(present, "id") {
		backups.Put(t, c)
	}

	c := *t.cluster()
	c.BackupSettings, c.Recovery = present.Cluster().BackupSettings, present.Cluster().Recovery
	clusters.Put(t, &c)
}

// AssignedVolume returns what a run's node needs to know about its volume, or nil if the run has none.
func (v View) AssignedVolume(run *model.Run) *model.AssignedVolume {
	switch x := v.Volume(run.Volume); {
	case x == nil:
		return nil
	case x.Incoming != nil && x.Incoming.Run == run.ID:
		return &model.AssignedVolume{ID: x.Incoming.File, SizeMiB: x.SizeMiB, OnDisk: true, IsIncoming: true}
	default:
		return &model.AssignedVolume{ID: x.FileID(), SizeMiB: x.SizeMiB, OnDisk: x.MayHaveData()}
	}
}
