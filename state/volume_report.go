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

	updated := *v
	reportedIdle := r.IdleMiB != 0
	switch {
	case r.Deleted && v.KeepsBackups() && v.IsLost():
		// This deletion has already been recorded, and only the volume's backups remain.
	case r.Deleted && v.Purging:
		t.finishPurge(v)
	case r.TrimIndex != 0:
		// The node has finished a trim.
		t.applyTrim(v, r)
	case late:
		// The remaining cases record the volume's current state, so a late report is out of date for them.
	case r.Deleted:
		t.markLost(&updated, r.Message)
	case r.OnDisk && v.OnDisk && !v.IsLost() && reportedIdle:
		// The node has measured an unused volume. Record the size, unless a run has started using the volume since. A
		// run that is still waiting for the volume to move doesn't count as using it.
		if t.isIdle(v) || v.IsMoving() {
			updated.IdleMiB = r.IdleMiB
			updated.IdleSince = t.at
			t.put(&updated)
		}
	case r.OnDisk && (!v.OnDisk || v.IsLost()):
		t.markOnDisk(v, r)
	case !r.OnDisk && v.Purging && !v.IsLost() && r.Message != v.Message:
		// The node can't delete the volume yet, and has given a new reason.
		updated.Reason = "purge_waits"
		updated.Message = r.Message
		t.put(&updated)
		t.addEventOf("volume.purge_waits", &updated, updated.Reason, updated.Message)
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
