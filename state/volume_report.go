package state

import (
	"cmp"
	"fmt"

	"berth/model"
)

// applyReport applies a node's report about a volume. late is true if a newer report has already been applied.
//
// A late report can still announce a volume from before a cluster restore, or confirm an operation that the cluster
// asked for: a purge, which deletes the volume, or a trim, which deletes unneeded files from it.
func (t volumeRules) applyReport(node string, r *model.VolumeReport, late bool) {
	// The volume was created before a cluster restore, so the restored state may not know about it.
	if r.Found != nil {
		t.applyFound(node, r)
		return
	}

	// The deleted file may have been left over from a move.
	if r.Deleted {
		obsoleteFiles.Delete(t, &obsoleteFile{Node: node, File: r.ID})
	}

	v := volumeOfFile(t, r.ID)
	if v == nil || v.Node != node {
		return
	}
	restoring := v.Incoming != nil && !v.IsMoving()
	if restoring {
		return // EndMove records the outcome
	}

	if r.Deleted && v.Purging {
		// After a purge, a volume whose backups are kept stays in the state, marked as lost.
		alreadyRecorded := v.KeepsBackups() && v.IsLost()
		if !alreadyRecorded {
			t.finishPurge(v)
		}
		return
	}
	if r.TrimIndex != 0 { // the node has finished a trim
		t.applyTrim(v, r)
		return
	}

	// Any other report describes the volume's current state, so it's out of date if it's late.
	if !late {
		t.applyFileState(v, r)
	}
}

// applyFileState records what a node currently sees of v's file: that it's gone, that it's present, or that it can't
// be deleted yet.
func (t volumeRules) applyFileState(v *model.Volume, r *model.VolumeReport) {
	if r.Deleted {
		t.markLost(new(*v), r.Message)
		return
	}

	if r.OnDisk {
		knownOnDisk := v.OnDisk && !v.IsLost()
		if knownOnDisk {
			t.recordIdleSize(v, r.IdleMiB)
		} else {
			t.markOnDisk(v, r)
		}
		return
	}

	// A report with neither flag says why the node can't delete the volume yet.
	if !v.Purging || v.IsLost() {
		return
	}

	updated := *v
	updated.Reason = "purge_waits"
	updated.Message = r.Message

	startsWaiting := t.env.IgnoresProse && v.Reason != updated.Reason && r.Message != ""
	if startsWaiting || t.isNews(v.Message, r.Message) {
		t.put(&updated)
		t.addEventOf("volume.purge_waits", &updated, updated.Reason, updated.Message)
	} else if v.Reason == updated.Reason && v.Message != r.Message {
		t.putProse(volumes, &updated)
	}
}

// recordIdleSize records the disk space that v takes up now that no run is using it. idleMiB is 0 if the node has no
// new measurement.
func (t volumeRules) recordIdleSize(v *model.Volume, idleMiB int64) {
	if idleMiB == 0 {
		return
	}

	// The size is out of date if a run has started using the volume since. A run that is still waiting for the volume
	// to move doesn't count as using it.
	if t.isIdle(v) || v.IsMoving() {
		updated := *v
		updated.IdleMiB = idleMiB
		updated.IdleSince = t.at
		t.put(&updated)
	}
}

// markLost records that a volume has disappeared from its node without anyone asking for its deletion. It ignores a
// volume that was never created. It modifies and stores v, which must be a copy.
func (t volumeRules) markLost(v *model.Volume, why string) {
	if !v.OnDisk {
		return
	}

	v.OnDisk = false
	v.Reason = model.ReasonVolumeLost
	v.Message = cmp.Or(why, "not found on disk")
	t.put(v)

	message := fmt.Sprintf("volume %s is missing from node %s: %s", v.Name, nodeName(t, v.Node), v.Message)
	t.addEventOf("volume.lost", v, v.Reason, message)
}

// finishPurge records a node's confirmation that it has deleted v. The row stays for as long as v's backups are kept.
func (t volumeRules) finishPurge(v *model.Volume) {
	if runUsingVolume(t, v) != nil {
		return
	}
	if v.KeepsBackups() {
		t.keepOnlyBackups(v)
	} else {
		volumes.Delete(t, v)
	}
	t.addEventOf("volume.purged", v, "", fmt.Sprintf("volume %s deleted from node %s", v.Name, nodeName(t, v.Node)))
}

// markOnDisk records that the node has created a volume, or that a lost volume is back.
func (t volumeRules) markOnDisk(v *model.Volume, r *model.VolumeReport) {
	updated := *v
	updated.OnDisk = true
	updated.Reason = ""
	updated.Message = ""
	reportedIdle := r.IdleMiB != 0
	if reportedIdle && t.isIdle(v) {
		// The first report of this volume already shows it as idle, so the node must have crashed before it could
		// report creating the volume.
		updated.IdleMiB = r.IdleMiB
		updated.IdleSince = t.at
	}
	t.put(&updated)

	message := "volume " + v.Name + " created on node " + nodeName(t, v.Node)
	if v.IsLost() {
		message = "volume " + v.Name + " is back on node " + nodeName(t, v.Node)
	}
	t.addEventOf("volume.created", &updated, "", message)
}

// isIdle reports whether no active run is using a volume.
func (t volumeRules) isIdle(v *model.Volume) bool {
	run := runUsingVolume(t, v)
	return run == nil || !run.Phase.IsActive()
}
