package state

import (
	"cmp"
	"fmt"
	"iter"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// A move brings a volume to a node, from another node or from a backup. A server transfers the data (cluster/transfer).
// A moving volume belongs to its old node until one entry, EndMove, changes Node and File together. Each move makes
// a file with a new id, so no node can mount an outdated file.

// obsoleteFile is a file that its node has to delete: the source of a complete move, or the target of a canceled move.
type obsoleteFile struct {
	Node string `cbor:"1,keyasint"`
	File string `cbor:"2,keyasint"`
	MiB  int64  `cbor:"3,keyasint"` // counts as used storage of the node
}

var obsoleteFiles = memdb.NewTable("obsolete_files", func(f *obsoleteFile) []byte { return memdb.Key(f.Node, f.File) })

func (t volumeRules) addObsoleteFile(node, file string, mib int64) {
	if nodes.Get(t, "id", node) != nil {
		obsoleteFiles.Put(t, &obsoleteFile{node, file, mib})
	}
}

// IncomingVolumes returns the volumes that are on their way to a node.
func (v View) IncomingVolumes() iter.Seq[*model.Volume] { return volumes.Scan(v, "incoming") }

// beginMove completes the new Incoming of a volume, and writes the volume.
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

// incomingMiB returns the storage that a moving volume takes on its new node.
func incomingMiB(v *model.Volume) int64 {
	if v.Incoming.Run != "" {
		return v.SizeMiB
	}
	return v.Incoming.DataMiB
}

// EndMove records the outcome of a move. For a move that has ended already, nothing changes.
type EndMove struct {
	Volume string `cbor:"1,keyasint"`
	File   string `cbor:"2,keyasint"`
	Error  string `cbor:"3,keyasint,omitempty"` // empty: the node has the complete and checked file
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
		t.runs.put(new(*run)) // the node gets the assignment again
	}

	t.put(&n)
	t.runs.advanceGangs(a.Node)
	t.addEventOf("volume.moved", &n, "", describeMove(t, v)+" completed")
}

// cancelMove ends a move, and lets the receiving node delete its file.
func (t volumeRules) cancelMove(v *model.Volume, why string) {
	t.addObsoleteFile(v.Incoming.Node, v.Incoming.File, v.Incoming.DataMiB)
	t.dropMove(v, why)
}

// dropMove ends a move and the run that waits for it. A moving volume stays on its node; the new volume of a
// restore is deleted.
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

// forgetMoves ends all moves after a restore or a recovery of the cluster, and deletes no data: they may have
// succeeded in entries that are lost. Nodes report complete files as found volumes.
func (t restorer) forgetMoves() {
	for v := memdb.First(volumes.Scan(t, "incoming")); v != nil; v = memdb.First(volumes.Scan(t, "incoming")) {
		t.volumes.dropMove(v, "the cluster was restored")
	}
}

// restorePlaces takes the places of volumes, and all backups, from the state before a restore: they are facts about disks.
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

// AssignedVolume returns the volume of a run as its node must know it; nil: the run has none.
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
