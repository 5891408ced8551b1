package state

import (
	"cmp"
	"fmt"
	"iter"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// An arrival brings a volume to a node, from another node or from a backup. A server transfers the data (cluster/transfer).
// A moving volume belongs to its old node until one entry, EndArrival, changes Node and File together. Each arrival makes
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

// Arrivals returns the volumes that are on their way to a node.
func (v View) Arrivals() iter.Seq[*model.Volume] { return volumes.Scan(v, "arrival") }

// beginArrival completes the new Arrival of a volume, and writes the volume.
func (t volumeRules) beginArrival(v *model.Volume) {
	a := v.Arrival
	a.File, a.Since = v.ID, t.at
	if v.IsMoving() {
		a.File = t.derivedID()
		t.cancelOpenBackup(v.Subject())
	}
	t.put(v)
	t.addEventOf("volume.arriving", v, "", fmt.Sprintf("%s has begun: about %s", describeArrival(t, v), words.Size(a.DataMiB)))
}

func describeArrival(in memdb.Reader, v *model.Volume) string {
	if v.IsMoving() {
		return fmt.Sprintf("the move of the volume of instance %s from node %s to node %s", v.Name, nodeName(in, v.Node), nodeName(in, v.Arrival.Node))
	}
	return fmt.Sprintf("the restore of a backup for instance %s on node %s", v.Name, nodeName(in, v.Node))
}

// arrivingMiB returns the storage that a moving volume takes on its new node.
func arrivingMiB(v *model.Volume) int64 {
	if v.Arrival.Run != "" {
		return v.SizeMiB
	}
	return v.Arrival.DataMiB
}

// EndArrival records the outcome of an arrival. For an arrival that has ended already, nothing changes.
type EndArrival struct {
	Volume string `cbor:"1,keyasint"`
	File   string `cbor:"2,keyasint"`
	Error  string `cbor:"3,keyasint,omitempty"` // empty: the node has the complete and checked file
}

func (c *EndArrival) apply(t *entryTx) error {
	switch v := volumes.Get(t, "id", c.Volume); {
	case v == nil || v.Arrival == nil || v.Arrival.File != c.File:
	case c.Error != "":
		n := *v
		n.MoveFailure = v.MoveFailure.Next(c.Error, t.at)
		n.MoveFailure.Target = v.Arrival.Node
		t.volumes.cancelArrival(&n, n.MoveFailure.Message)
	default:
		t.volumes.finishArrival(v)
	}
	return nil
}

func (t volumeRules) finishArrival(v *model.Volume) {
	n, a := *v, v.Arrival
	n.Arrival, n.MoveFailure, n.OnDisk, n.RestoredFrom = nil, nil, true, cmp.Or(a.Backup, v.RestoredFrom)
	if v.IsMoving() {
		n.Node, n.File = a.Node, a.File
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
	t.addEventOf("volume.arrived", &n, "", describeArrival(t, v)+" is complete")
}

// cancelArrival ends an arrival, and lets the receiving node delete its file.
func (t volumeRules) cancelArrival(v *model.Volume, why string) {
	t.addObsoleteFile(v.Arrival.Node, v.Arrival.File, v.Arrival.DataMiB)
	t.dropArrival(v, why)
}

// dropArrival ends an arrival and the run that waits for it. A moving volume stays on its node; the new volume of a
// restore is deleted.
func (t volumeRules) dropArrival(v *model.Volume, why string) {
	message, phase, reason := describeArrival(t, v)+" has ended without success: "+why, model.PhaseStopped, model.ReasonMoveFailed
	if v.IsMoving() {
		n := *v
		n.Arrival = nil
		t.put(&n)
	} else {
		t.removeFromInstance(v)
		volumes.Delete(t, v)
		phase, reason = model.PhaseFailed, model.ReasonRestoreFailed
	}
	t.addEventOf("volume.arrival_failed", v, reason, message)
	if old := runs.Get(t, "id", v.Arrival.Run); old != nil {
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

// cancelUselessArrivals follows each command, so that no way to end a run, a volume, a backup or a node can forget the arrivals.
func (t volumeRules) cancelUselessArrivals() {
	for v := range volumes.Scan(t, "arrival") {
		// The end of an earlier arrival may have changed this volume.
		if v = volumes.Get(t, "id", v.ID); v != nil && v.Arrival != nil {
			if why := whyArrivalIsUseless(t, v); why != "" {
				t.cancelArrival(v, why)
			}
		}
	}
}

func whyArrivalIsUseless(in memdb.Reader, v *model.Volume) string {
	switch a := v.Arrival; {
	case a.Run != "" && !cmp.Or(runs.Get(in, "id", a.Run), &model.Run{}).Phase.IsActive():
		return "its run has ended"
	case v.Purging:
		return "the volume is being deleted"
	case v.IsLost():
		return "the volume is lost"
	case nodes.Get(in, "id", a.Node) == nil:
		return "the node was removed from the cluster"
	case a.Backup != "" && backups.Get(in, "id", a.Backup) == nil:
		return "the backup is lost"
	}
	return ""
}

// forgetTransfers ends all arrivals and open backups after a restore or a recovery of the cluster, and deletes no data:
// they may have succeeded in entries that are lost. Nodes report complete files as found volumes.
func (t restorer) forgetTransfers() {
	for v := memdb.First(volumes.Scan(t, "arrival")); v != nil; v = memdb.First(volumes.Scan(t, "arrival")) {
		t.volumes.dropArrival(v, "the cluster was restored")
	}
	for b := range t.view().OpenBackups() {
		if b.Subject.IsDisk() { // the others are simply written again
			backups.Delete(t, b)
		}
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
			n.Node, n.File, n.IdleMiB = current.Node, current.File, current.IdleMiB
			n.OnDisk, n.Reason, n.Message = current.OnDisk, current.Reason, current.Message
		}
		n.SizeMiB, n.IdleSince = max(n.SizeMiB, current.SizeMiB), current.IdleSince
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
	case x.Arrival != nil && x.Arrival.Run == run.ID:
		return &model.AssignedVolume{ID: x.Arrival.File, SizeMiB: x.SizeMiB, OnDisk: true, IsArriving: true}
	default:
		return &model.AssignedVolume{ID: x.FileID(), SizeMiB: x.SizeMiB, OnDisk: x.MayHaveData()}
	}
}
