package state

import (
	"cmp"
	"fmt"
	"iter"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// A move copies a volume's data to a node. A server transfers the data (see cluster/transfer). There are two kinds of
// move, and Volume.Incoming is set during both:
//   - A move between nodes. Only this kind makes Volume.IsMoving true, and the volume a "moving volume".
//   - A restore, which fills the volume from a backup. It's unrelated to a cluster restore, which resets the whole
//     cluster state to a snapshot.
//
// A moving volume belongs to its old node until the EndMove command changes Volume.Node and Volume.File together. Every
// move between nodes creates a file with a new ID, so no node can mount an outdated copy.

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
		obsoleteFiles.Put(t, &obsoleteFile{Node: node, File: file, MiB: mib})
	}
}

// IncomingVolumes returns the volumes that are being moved or restored to a node.
func (v View) IncomingVolumes() iter.Seq[*model.Volume] { return volumes.Scan(v, "incoming") }

// startMove starts the move that the caller has set in v.Incoming. It fills in the remaining fields and stores v.
func (t volumeRules) startMove(v *model.Volume) {
	move := v.Incoming
	move.File = v.ID
	move.Since = t.at
	if v.IsMoving() {
		move.File = t.derivedID()
		t.cancelOpenBackup(v.Subject())
	}
	t.put(v)

	message := fmt.Sprintf("%s started (about %s)", describeMove(t, v), words.Size(move.DataMiB))
	t.addEventOf("volume.move_started", v, "", message)
}

func describeMove(in memdb.Reader, v *model.Volume) string {
	if v.IsMoving() {
		return fmt.Sprintf("move of volume %s from node %s to %s",
			v.Name, nodeName(in, v.Node), nodeName(in, v.Incoming.Node))
	}
	return fmt.Sprintf("restore of volume %s on node %s", v.Name, nodeName(in, v.Node))
}

// incomingMiB returns how much storage a moving volume takes up on its new node. That is the full size if a run is
// about to use the volume, and otherwise just the size of its data.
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
	v := volumes.Get(t, "id", c.Volume)
	if v == nil || v.Incoming == nil || v.Incoming.File != c.File {
		return nil
	}
	if c.Error == "" {
		t.volumes.finishMove(v)
		return nil
	}

	failed := *v
	failed.MoveFailure = v.MoveFailure.Next(c.Error, t.at)
	failed.MoveFailure.Target = v.Incoming.Node
	t.volumes.cancelMove(&failed, failed.MoveFailure.Message)
	return nil
}

// finishMove switches v over to the file that has just arrived.
func (t volumeRules) finishMove(v *model.Volume) {
	move := v.Incoming
	arrived := *v
	arrived.Incoming = nil
	arrived.MoveFailure = nil
	arrived.OnDisk = true
	arrived.RestoredFrom = cmp.Or(move.Backup, v.RestoredFrom)

	if v.IsMoving() {
		// The new node has a verified copy, so the old file can go.
		arrived.Node = move.Node
		arrived.File = move.File
		t.addObsoleteFile(v.Node, v.FileID(), v.PromisedMiB())
	} else if inst := instances.Get(t, "id", v.Instance); inst != nil && inst.Volume == v.ID {
		// The backup has been restored, so the instance no longer needs it.
		restored := *inst
		restored.FromBackup = ""
		t.instances.put(&restored)
	}

	// Mark the volume as idle, by setting IdleMiB to the space that it takes up rather than to idleMiBInUse.
	arrived.IdleMiB = max(minIdleMiB, move.DataMiB)
	wasInUse := v.IdleMiB == idleMiBInUse
	if wasInUse {
		arrived.IdleSince = t.at
	}

	// If a run is about to mount the volume, mark it as in use instead. A run that is stopping doesn't count: it will
	// never mount the volume, so its node would never report the volume as idle again.
	if run := runs.Get(t, "id", move.Run); run != nil && isActiveAndNotStopping(run) {
		arrived.IdleMiB = idleMiBInUse
		// Storing an unchanged copy of the run makes the cluster send the run to its node again, with the volume ready.
		t.runs.put(new(*run))
	}

	t.put(&arrived)
	// A gang, whose runs all start together, may have been waiting for this volume.
	t.runs.advanceGangs(move.Node)
	t.addEventOf("volume.moved", &arrived, "", describeMove(t, v)+" completed")
}

// cancelMove is like dropMove, but also tells the receiving node to delete its copy. The source still has the data.
func (t volumeRules) cancelMove(v *model.Volume, why string) {
	t.addObsoleteFile(v.Incoming.Node, v.Incoming.File, v.Incoming.DataMiB)
	t.dropMove(v, why)
}

// dropMove gives up on a move, and finishes the run that was waiting for it. A moving volume stays on its old node. A
// volume that was being restored is deleted, since it holds nothing that isn't in the backup.
func (t volumeRules) dropMove(v *model.Volume, why string) {
	message := describeMove(t, v) + " didn't complete: " + why
	if v.IsMoving() {
		unmoved := *v
		unmoved.Incoming = nil
		t.put(&unmoved)
		t.addEventOf("volume.move_failed", v, model.ReasonMoveFailed, message)
		t.endRunAwaitingMove(v.Incoming.Run, model.PhaseStopped, model.ReasonMoveFailed, message)
		return
	}

	t.removeFromInstance(v)
	volumes.Delete(t, v)
	t.addEventOf("volume.move_failed", v, model.ReasonRestoreFailed, message)
	t.endRunAwaitingMove(v.Incoming.Run, model.PhaseFailed, model.ReasonRestoreFailed, message)
}

// endRunAwaitingMove takes the volume away from the run that was waiting for a dropped move, if there is one, and ends
// the run with the given outcome. A run that was already being stopped keeps its own reason.
func (t volumeRules) endRunAwaitingMove(runID string, phase model.Phase, reason, message string) {
	waiting := runs.Get(t, "id", runID)
	if waiting == nil {
		return
	}
	run := *waiting
	run.Volume = ""
	t.runs.put(&run)
	if !run.Phase.IsActive() {
		return
	}

	// The run can't have a container without its volume, so there's no need to wait for its node to report.
	if run.StopReason != "" {
		t.runs.end(&run, model.PhaseStopped, run.StopReason, run.StopMessage)
	} else {
		t.runs.end(&run, phase, reason, message)
	}
}

// cancelObsoleteMoves cancels the moves that no longer serve a purpose. It runs after every command, so the code that
// removes a run, volume, backup or node doesn't need to cancel the affected moves itself.
func (t volumeRules) cancelObsoleteMoves() {
	for scanned := range volumes.Scan(t, "incoming") {
		// Read the volume again, because canceling an earlier move may have changed it.
		v := volumes.Get(t, "id", scanned.ID)
		if v == nil || v.Incoming == nil {
			continue
		}
		if why := whyMoveIsObsolete(t, v); why != "" {
			t.cancelMove(v, why)
		}
	}
}

// whyMoveIsObsolete returns why v's move should be canceled, or the empty string if it should continue.
func whyMoveIsObsolete(in memdb.Reader, v *model.Volume) string {
	move := v.Incoming
	if move.Run != "" {
		if run := runs.Get(in, "id", move.Run); run == nil || !run.Phase.IsActive() {
			return "the run is no longer active"
		}
	}

	switch {
	case v.Purging:
		return "the volume is being deleted"
	case v.IsLost():
		return "the volume was lost"
	case nodes.Get(in, "id", move.Node) == nil:
		return "the node was removed from the cluster"
	case move.Backup != "" && backups.Get(in, "id", move.Backup) == nil:
		return "the backup was lost"
	}
	return ""
}

// forgetMoves drops all moves after the cluster is restored or recovered. It deletes no files, because a move may have
// succeeded in log entries that were lost. A node that has a complete file will report it as a found volume, meaning
// one that's on its disk but that the restored state may not know about.
func (t restorer) forgetMoves() {
	for {
		v := memdb.First(volumes.Scan(t, "incoming"))
		if v == nil {
			return
		}
		t.volumes.dropMove(v, "the cluster was restored")
	}
}

// restoreVolumeLocations is called during a cluster restore. It copies each volume's location and all backup records
// from current, the state just before the restore. Those records describe what is really on the disks, and a restore
// doesn't roll back the disks.
func (t restorer) restoreVolumeLocations(current View) {
	if t.cluster().ID != current.Cluster().ID {
		return // the snapshot is from another cluster
	}

	for snapshot := range volumes.Scan(t, "id") {
		latest := current.Volume(snapshot.ID)
		if latest == nil {
			continue
		}

		merged := withLatestDiskState(snapshot, latest, t.at)
		if merged != *snapshot {
			t.volumes.put(&merged)
		}
	}

	for f := range obsoleteFiles.Scan(current, "id") {
		// A volume that was moved and then deleted is back in its old place now, so that file is needed again.
		if v := volumeOfFile(t, f.File); v != nil && v.Node == f.Node {
			continue
		}
		obsoleteFiles.Put(t, f)
	}

	backups.DeleteAll(t, "id")
	for backup := range backups.Scan(current, "id") {
		backups.Put(t, backup)
	}

	c := *t.cluster()
	c.BackupSettings = current.Cluster().BackupSettings
	c.Recovery = current.Cluster().Recovery
	clusters.Put(t, &c)
}

// withLatestDiskState returns a copy of a volume from a snapshot, with the location, size and idle time of latest,
// which is the same volume just before the cluster restore.
func withLatestDiskState(snapshot, latest *model.Volume, now time.Time) model.Volume {
	merged := *snapshot
	movedSinceSnapshot := latest.File != snapshot.File
	if movedSinceSnapshot {
		merged.Node = latest.Node
		merged.File = latest.File
		merged.IdleMiB = latest.IdleMiB
		merged.OnDisk = latest.OnDisk
		merged.Reason = latest.Reason
		merged.Message = latest.Message
	}

	merged.SizeMiB = max(merged.SizeMiB, latest.SizeMiB)
	merged.IdleSince = latest.IdleSince
	inUseBeforeRestore := latest.IdleMiB == idleMiBInUse
	idleAfterRestore := merged.IdleMiB != idleMiBInUse
	if inUseBeforeRestore && idleAfterRestore {
		merged.IdleSince = now
	}
	return merged
}

// AssignedVolume returns what a run's node needs to know about its volume, or nil if the run has none.
func (v View) AssignedVolume(run *model.Run) *model.AssignedVolume {
	volume := v.Volume(run.Volume)
	if volume == nil {
		return nil
	}
	if volume.Incoming != nil && volume.Incoming.Run == run.ID {
		return &model.AssignedVolume{ID: volume.Incoming.File, SizeMiB: volume.SizeMiB, OnDisk: true, IsIncoming: true}
	}
	return &model.AssignedVolume{ID: volume.FileID(), SizeMiB: volume.SizeMiB, OnDisk: volume.MayHaveData()}
}
