package state

import (
	"fmt"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// A volume can outlive its instance. First it is detached. Later its deletion is announced (PurgeAnnounced), and then
// its node is told to delete it (Purging). The row goes away once the node confirms.
//
// The storage policy says how long a detached volume is kept: "delete" (not at all), "retain" (until a user removes
// it) or "retain:DAYS". A volume's backups can outlive the volume itself, as described in backup_retention.go.
//
// Several functions return a "fate", which completes the sentence "volume NAME ...", as in "will be kept until
// deleted".

// detach detaches inst's volume, and returns a phrase that says what will happen to it. The caller must store inst.
func (t volumeRules) detach(inst *model.Instance) (fate string) {
	v := volumes.Get(t, "id", inst.Volume)
	inst.Volume = ""
	if v == nil {
		return ""
	}
	if isGone(t, v) {
		volumes.Delete(t, v) // there's no data left to keep
		return "was already lost along with node " + nodeName(t, v.Node)
	}
	return t.release(v, inst)
}

// release marks inst's volume v as detached and schedules its deletion according to the storage policy. It returns a
// phrase that says when the volume will be deleted.
func (t volumeRules) release(v *model.Volume, inst *model.Instance) (fate string) {
	detached := *v
	detached.Detached = true
	detached.Policy = storagePolicy(inst)

	// If the job continues without this volume, the volume no longer expires with the job. That doesn't apply to the
	// volume of a task in a job array.
	continuesWithout := inst.Desired != model.DesiredDeleted
	isTaskVolume := v.Array != ""
	if continuesWithout && !isTaskVolume {
		detached.Job = ""
	}

	// A job's volume doesn't outlive the job's retention period, unless the user chose the storage policy.
	jobEnd := t.retention.filesExpireAt(inst)
	policyEnd, _ := model.PurgeTime(detached.Policy, t.at)
	belongsToJob := detached.Job != ""
	hasDefaultPolicy := inst.StoragePolicy == ""
	if belongsToJob && hasDefaultPolicy && jobEnd.Before(policyEnd) {
		fate = t.expireWithJob(&detached, jobEnd)
	} else {
		fate = t.setPurgeTime(&detached)
	}

	if detached.IsLost() {
		fate = "is missing from its node and " + fate
	}
	t.addDetachedEvent(&detached, fate)
	return fate
}

// expireWithJob schedules the deletion of a deleted job's volume for the end of the job's retention period. It returns
// a phrase that says when the volume will be deleted.
func (t volumeRules) expireWithJob(v *model.Volume, end time.Time) (fate string) {
	t.protectBackups(v)
	v.PurgeAt = end
	v.Purging = !end.After(t.at)
	// If there's no time for a separate warning, the event about the job's deletion serves as one.
	v.PurgeAnnounced = end.Sub(t.at) < model.PurgeWarning
	t.put(v)

	if v.Purging {
		return withKeptBackup(t, v, "is being deleted")
	}
	return fmt.Sprintf("will be kept until %s (job retention)", words.Time(end))
}

// expireWithWorkspace is called before every write of a volume. If the volume is detached and its workspace has been
// deleted, the volume is kept no longer than the default storage policy allows. A deleted workspace isn't listed, so
// nobody would ever remove its volumes by hand.
func (t volumeRules) expireWithWorkspace(v *model.Volume) {
	if !v.Detached || v.Purging {
		return
	}
	w := t.workspace(v.Workspace)
	if w == nil || w.DeletedAt.IsZero() {
		return
	}

	latest, _ := model.PurgeTime(model.DefaultStoragePolicy, w.DeletedAt)
	if v.PurgeAt.IsZero() || v.PurgeAt.After(latest) {
		v.Policy = model.DefaultStoragePolicy
		v.PurgeAt = latest
	}
}

func (t volumeRules) addDetachedEvent(v *model.Volume, fate string) {
	t.addEventOf("volume.detached", v, "",
		fmt.Sprintf("volume %s (%s on node %s) %s", v.Name, words.Size(v.SizeMiB), nodeName(t, v.Node), fate))
}

// setPurgeTime schedules the deletion of a detached volume according to its storage policy, and stores v. It returns a
// phrase that says when the volume will be deleted.
func (t volumeRules) setPurgeTime(v *model.Volume) (fate string) {
	t.protectBackups(v)
	v.PurgeAnnounced = false
	v.PurgeAt, v.Purging = model.PurgeTime(v.Policy, t.at)
	t.put(v)

	switch {
	case v.Purging:
		return withKeptBackup(t, v, "is being deleted (storage policy: delete)")
	case v.PurgeAt.IsZero():
		return fmt.Sprintf("will be kept until deleted (storage policy: %s)", v.Policy)
	}
	return fmt.Sprintf("will be kept until %s (storage policy: %s)", words.Time(v.PurgeAt), v.Policy)
}

// detachForEmptyVolume detaches inst's volume, so that its next run gets a new, empty one. It abandons any run on an
// unreachable node.
func (t volumeRules) detachForEmptyVolume(inst *model.Instance) error {
	updated := *inst
	updated.FromBackup = ""

	// If the volume is lost or on an unreachable node, its owner has had no chance to save the files. Set such a volume
	// aside, which means keeping it regardless of the storage policy. Skip that if it belongs to a task in a job array,
	// or if there's nothing to keep, either on the disk or in a backup.
	v := volumes.Get(t, "id", updated.Volume)
	outOfReach := v != nil && v.Array == "" && IsOutOfReach(t, v)
	if outOfReach && (v.OnDisk || LastBackup(t, v.ID) != nil) {
		t.setAside(&updated)
	}

	t.detach(&updated) // does nothing if setAside has already detached the volume
	t.instances.put(&updated)
	return t.runs.abandonActive(&updated)
}

// keepEarlierResults detaches the volume of a job that's about to get an empty one, and keeps it until the job is
// deleted, because its files remain among the job's results. It leaves the volume to detachForEmptyVolume if it wasn't
// created for the job, has a storage policy that the user chose, is empty or is out of reach.
func (t volumeRules) keepEarlierResults(inst *model.Instance) {
	v := volumes.Get(t, "id", inst.Volume)
	if v == nil || v.Job == "" || inst.StoragePolicy != "" || !v.OnDisk || IsOutOfReach(t, v) {
		return
	}
	t.removeFromInstance(v)
	t.keepWithJob(v)
}

// releaseSpace frees the storage reserved for a volume, unless the volume may hold data. If it turns out that the node
// did create the volume, the node will report its size later.
func (t volumeRules) releaseSpace(id string) {
	v := volumes.Get(t, "id", id)
	if v == nil || v.MayHaveData() {
		return
	}

	// An idle volume counts as using only IdleMiB of its node's storage, rather than its full size.
	idle := *v
	idle.IdleMiB = minIdleMiB
	t.put(&idle)
}

// discardUncreated deletes a volume that its node never created, so that the instance's next run can get a new one on
// any node. A volume that may hold data is left alone. As with any deletion, the row stays until the node confirms.
func (t volumeRules) discardUncreated(id string) {
	t.releaseSpace(id)
	v := volumes.Get(t, "id", id)
	if v == nil || v.MayHaveData() || v.Purging {
		return
	}
	t.discard(v, "the run stopped before the volume was created")
}

// discardUnused deletes the new volume of a run that never started, so that it doesn't tie the next run to the node.
// No process has written to it, so nothing is lost.
func (t volumeRules) discardUnused(run *model.Run) {
	if v := unusedVolume(t, run); v != nil {
		t.discard(v, "the run never started and is being rescheduled")
	}
}

// unusedVolume returns the volume that was created for run, provided that the run never started and the volume wasn't
// restored from a backup. Otherwise it returns nil.
func unusedVolume(in memdb.Reader, run *model.Run) *model.Volume {
	v := volumes.Get(in, "id", run.Volume)
	createdForRun := run.Volume == run.ID // a volume has the ID of its first run
	if v == nil || !createdForRun || !hasNeverStarted(in, run) || v.Detached || v.RestoredFrom != "" {
		return nil
	}
	return v
}

// discard deletes v right away, regardless of its storage policy. The caller must be sure that v holds no user data.
func (t volumeRules) discard(v *model.Volume, why string) {
	t.removeFromInstance(v)
	if removedNodes.Get(t, "id", v.Node) != nil {
		// The node is gone, so there's nobody to ask for the deletion.
		volumes.Delete(t, v)
		return
	}

	n := *v
	n.Detached = true
	t.purge(&n, why)
}

// removeFromInstance clears the reference to v in v's instance, so that the instance's next run gets a new volume.
func (t volumeRules) removeFromInstance(v *model.Volume) {
	if inst := instances.Get(t, "id", v.Instance); inst != nil && inst.Volume == v.ID {
		updated := *inst
		updated.Volume = ""
		t.instances.put(&updated)
	}
}

// RemoveVolume deletes a detached volume immediately. By default, its backups are kept for a while longer.
type RemoveVolume struct {
	ID string `cbor:"1,keyasint"`
	// Purge deletes the volume's backups too. Only cluster admins can set it.
	Purge bool `cbor:"720,keyasint,omitempty"`
}

func (c *RemoveVolume) apply(t *entryTx) error {
	v, err := t.volumes.requireDetached(c.ID)
	if err != nil {
		return err
	}

	t.result.Object = v.ID
	why := "removed by " + t.env.Principal
	if c.Purge {
		if !t.env.isClusterAdmin() {
			return t.deniedError("purging backups requires cluster admin rights")
		}

		// Also delete any temporary volumes that were made for browsing those backups, or the files would survive.
		t.volumes.deleteShownBackups(v, func(b *model.Backup) bool { return b.Subject == v.Subject() })
		t.volumes.dropBackups(v, why)
		return nil
	}

	if v.Purging {
		// The deletion is already under way, so just tell the caller about any backup that is kept.
		t.result.Notice = describeKeptBackup(t, v)
		return nil
	}

	n := *v
	t.volumes.protectBackups(&n)
	t.volumes.purge(&n, why)
	return nil
}

// purge tells v's node to delete it. The row stays until the node confirms.
func (t volumeRules) purge(v *model.Volume, why string) {
	n := *v
	n.Purging = true
	t.put(&n)

	message := fmt.Sprintf("deleting volume %s on node %s: %s", n.Name, nodeName(t, n.Node), withKeptBackup(t, &n, why))
	t.addEventOf("volume.purging", &n, "", message)
}

// volumeDueAt returns when the periodic Tick command must take the next step toward deleting v (see volumeRules.tick),
// or the zero time if no step is scheduled.
func volumeDueAt(v *model.Volume) time.Time {
	switch {
	case v.Purging:
		return v.BackupsKeptUntil // only the backups are left to delete
	case !v.Detached || v.PurgeAt.IsZero():
		return time.Time{}
	case !v.PurgeAnnounced:
		return v.PurgeAt.Add(-model.PurgeWarning)
	}
	return v.PurgeAt
}

// tick takes the next step toward deleting v. The first call warns the owner, the second deletes the volume, and the
// third deletes its backups.
func (t volumeRules) tick(v *model.Volume) {
	if v.Purging {
		t.dropBackups(v, "retention period expired")
		return
	}
	if v.PurgeAnnounced {
		t.purge(v, "retention period expired")
		return
	}

	// Postpone the deletion if necessary, so that the owner always gets the full warning time to keep the volume.
	announced := *v
	announced.PurgeAnnounced = true
	soonest := t.at.Add(model.PurgeWarning)
	if announced.PurgeAt.Before(soonest) {
		announced.PurgeAt = soonest
	}
	t.put(&announced)

	message := fmt.Sprintf("volume %s on node %s will be deleted at %s. To keep it: berth keep %s",
		v.Name, nodeName(t, v.Node), words.Time(announced.PurgeAt), v.ID)
	t.addEventOf("volume.purge_soon", &announced, "", message)
}
