package state

import (
	"fmt"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// A volume can outlast its instance: attached → detached → deletion announced (PurgeAnnounced) → deletion ordered from the
// node (Purging) → row deleted, after the node's confirmation. The storage policy says how long a detached volume stays:
// delete (not at all), retain (until a user removes it), or retain:DAYS. Its backups can outlast it (backup_retention.go).

// detach detaches the volume of an instance, and returns in words what will happen to the
// volume. The caller writes inst.
func (t volumeRules) detach(inst *model.Instance) (fate string) {
	v := volumes.Get(t, "id", inst.Volume)
	inst.Volume = ""
	if v == nil {
		return ""
	}
	if isGone(t, v) {
		volumes.Delete(t, v)
		return "was already lost along with node " + nodeName(t, v.Node)
	}
	return t.release(v, inst)
}

// release gives the volume of an instance a time of deletion by the storage policy, and returns that time in words. Unless
// a user has chosen the policy, a volume that was created for a job doesn't outlast the retention of the job.
func (t volumeRules) release(v *model.Volume, inst *model.Instance) (fate string) {
	n := *v
	n.Detached, n.Policy = true, storagePolicy(inst)
	if inst.Desired != model.DesiredDeleted && v.Array == "" { // the job goes on without the volume
		n.Job = ""
	}

	end := t.retention.filesExpireAt(inst)
	if byPolicy, _ := model.PurgeTime(n.Policy, t.at); n.Job == "" || inst.StoragePolicy != "" || !end.Before(byPolicy) {
		fate = t.setPurgeTime(&n)
	} else {
		fate = t.expireWithJob(&n, end)
	}

	if n.IsLost() {
		fate = "is missing from its node and " + fate
	}

	t.addDetachedEvent(&n, fate)
	return fate
}

// expireWithJob deletes the volume of a deleted job at the end of the job's retention, and returns that time in words.
func (t volumeRules) expireWithJob(v *model.Volume, end time.Time) (fate string) {
	t.protectBackups(v)
	v.PurgeAt = end
	v.Purging = !end.After(t.at)
	// If the end is near, the event about the deletion of the job counts as the warning.
	v.PurgeAnnounced = end.Sub(t.at) < model.PurgeWarning
	t.put(v)
	if v.Purging {
		return withKeptBackup(t, v, "is being deleted")
	}
	return fmt.Sprintf("will be kept until %s (job retention)", words.Time(end))
}

// expireWithWorkspace precedes each write of a volume. A deleted workspace isn't listed, so nobody would remove its
// volumes. They're kept no longer than the default storage policy allows.
func (t volumeRules) expireWithWorkspace(v *model.Volume) {
	if !v.Detached || v.Purging {
		return
	}
	w := t.workspace(v.Workspace)
	if w == nil || w.DeletedAt.IsZero() {
		return
	}
	if latest, _ := model.PurgeTime(model.DefaultStoragePolicy, w.DeletedAt); v.PurgeAt.IsZero() || v.PurgeAt.After(latest) {
		v.Policy = model.DefaultStoragePolicy
		v.PurgeAt = latest
	}
}

func (t volumeRules) addDetachedEvent(v *model.Volume, fate string) {
	t.addEventOf("volume.detached", v, "",
		fmt.Sprintf("volume %s (%s on node %s) %s", v.Name, words.Size(v.SizeMiB), nodeName(t, v.Node), fate))
}

// setPurgeTime sets when a detached volume is deleted by its storage policy, and returns that
// time in words.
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

// detachForEmptyVolume detaches the volume of an instance, so that the next run gets a new volume. A run on an
// unreachable node is given up.
func (t volumeRules) detachForEmptyVolume(inst *model.Instance) error {
	n := *inst
	n.FromBackup = ""
	if v := volumes.Get(t, "id", n.Volume); v != nil && v.Array == "" && IsOutOfReach(t, v) && (v.OnDisk || LastBackup(t, v.ID) != nil) {
		t.setAside(&n)
	}
	t.detach(&n)
	t.instances.put(&n)
	return t.runs.abandonActive(&n)
}

// releaseSpace frees the storage that is reserved for a volume, unless the volume may have data. If the node has created
// the volume after all, the node reports the occupied space later.
func (t volumeRules) releaseSpace(id string) {
	if v := volumes.Get(t, "id", id); v != nil && !v.MayHaveData() {
		n := *v
		// Only IdleMiB counts as used, but 0 would mean that a run may use the volume, so that its full size counts.
		n.IdleMiB = 1
		t.put(&n)
	}
}

// discardUncreated deletes a volume that its node has never created. The next run of the instance gets a new volume, on
// any node. As for each deletion, the row stays until the node has confirmed the deletion.
func (t volumeRules) discardUncreated(id string) {
	t.releaseSpace(id)
	v := volumes.Get(t, "id", id)
	if v == nil || v.MayHaveData() || v.Purging {
		return
	}
	t.discard(v, "the run stopped before the volume was created")
}

// discardUnused deletes the new volume of a run that never started, so that it doesn't tie the next run to the node.
func (t volumeRules) discardUnused(run *model.Run) {
	if v := unusedVolume(t, run); v != nil {
		t.discard(v, "the run never started and is being rescheduled")
	}
}

// unusedVolume returns the volume that was created for a run, if the run never started. Otherwise it returns nil.
func unusedVolume(in memdb.Reader, run *model.Run) *model.Volume {
	isNew := run.Volume == run.ID // a volume has the id of its first run
	if v := volumes.Get(in, "id", run.Volume); v != nil && isNew && hasNeverStarted(in, run) && !v.Detached && v.RestoredFrom == "" {
		return v
	}
	return nil
}

func (t volumeRules) discard(v *model.Volume, why string) {
	t.removeFromInstance(v)
	if removedNodes.Get(t, "id", v.Node) != nil { // no node can delete the volume
		volumes.Delete(t, v)
		return
	}
	n := *v
	n.Detached = true
	t.purge(&n, why)
}

// removeFromInstance makes the instance of a volume forget the volume, so that its next run gets a new one.
func (t volumeRules) removeFromInstance(v *model.Volume) {
	if inst := instances.Get(t, "id", v.Instance); inst != nil && inst.Volume == v.ID {
		n := *inst
		n.Volume = ""
		t.instances.put(&n)
	}
}

// RemoveVolume deletes a detached volume now.
type RemoveVolume struct {
	ID    string `cbor:"1,keyasint"`
	Purge bool   `cbor:"720,keyasint,omitempty"` // the backups don't stay; only for cluster admins
}

func (c *RemoveVolume) apply(t *entryTx) error {
	v, err := t.volumes.requireDetached(c.ID)
	if err != nil {
		return err
	}

	t.result.Object = v.ID
	switch why := "removed by " + t.env.Principal; {
	case c.Purge && !t.env.isClusterAdmin():
		return t.deniedError("purging backups requires cluster admin rights")
	case c.Purge:
		t.volumes.closeShown(v, func(b *model.Backup) bool { return b.Subject == v.Subject() })
		t.volumes.dropBackups(v, why)
	case v.Purging:
		t.result.Notice = describeKeptBackup(t, v)
	default:
		n := *v
		t.volumes.protectBackups(&n)
		t.volumes.purge(&n, why)
	}
	return nil
}

// purge tells the node to delete a volume. The row stays until the node has confirmed that.
func (t volumeRules) purge(v *model.Volume, why string) {
	n := *v
	n.Purging = true
	t.put(&n)
	t.addEventOf("volume.purging", &n, "",
		fmt.Sprintf("deleting volume %s on node %s: %s", n.Name, nodeName(t, n.Node), withKeptBackup(t, &n, why)))
}

// volumeDueAt returns when the leader's command Tick has to warn of the deletion of a volume, or to delete it;
// zero: never.
func volumeDueAt(v *model.Volume) time.Time {
	switch {
	case v.Purging:
		return v.BackupsKeptUntil
	case !v.Detached || v.PurgeAt.IsZero():
		return time.Time{}
	case !v.PurgeAnnounced:
		return v.PurgeAt.Add(-model.PurgeWarning)
	}
	return v.PurgeAt
}

// tick warns of the deletion of a volume, or orders the deletion.
func (t volumeRules) tick(v *model.Volume) {
	if v.Purging {
		t.dropBackups(v, "retention period expired")
		return
	}
	if v.PurgeAnnounced {
		t.purge(v, "retention period expired")
		return
	}

	n := *v
	n.PurgeAnnounced = true
	if earliest := t.at.Add(model.PurgeWarning); n.PurgeAt.Before(earliest) {
		n.PurgeAt = earliest
	}

	t.put(&n)
	t.addEventOf("volume.purge_soon", &n, "", fmt.Sprintf(
		"volume %s on node %s will be deleted at %s. To keep it: berth keep %s", n.Name, nodeName(t, n.Node),
		words.Time(n.PurgeAt), n.ID))
}
