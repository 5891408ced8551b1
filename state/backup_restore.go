package state

import (
	"fmt"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// A restore never overwrites a volume. The instance only records the backup in Instance.FromBackup. When its next run
// is placed on a node, a new volume is created there from that backup.

// RestoreVolume makes an instance continue from a backup. Its current volume is detached and kept. The instance must
// not have an active run, except on an unreachable node. Such a run is abandoned and starts again elsewhere.
type RestoreVolume struct {
	Instance string `cbor:"1,keyasint"`
	Backup   string `cbor:"2,keyasint"`
}

func (c *RestoreVolume) apply(t *entryTx) error {
	task := InstanceOrTask(t, c.Instance)
	if task != nil && task.Array != "" && t.isMemberOf(task.Workspace) {
		return model.Errorf(model.CodeConflict, "can't restore %s: array tasks can't start from a backup", task.Name).
			Advise("To download its files instead: `berth cp %s DIRECTORY`", task.Name+"@"+c.Backup+":")
	}

	old, err := t.instances.require(c.Instance)
	if err != nil {
		return err
	}
	if old.IsGang() {
		return old.NoVolumeError()
	}

	// The backup may be the caller's own, with programs that the owner would then run.
	if err := checkShareAccess(t, t.env.Caller, old); err != nil {
		return err
	}

	inst := *old
	if err := t.volumes.startFromBackup(&inst, c.Backup); err != nil {
		return err
	}

	from := backups.Get(t, "id", c.Backup)
	t.result.Object = inst.ID
	t.result.Notice = inst.KindAndName() + " restored from the backup taken at " + words.Time(from.CreatedAt)

	// Keep the old volume, because it may contain changes that aren't in the backup.
	if v := volumes.Get(t, "id", inst.Volume); v != nil {
		loss := " (later changes aren't included)"
		if v.ID == from.Subject.ID && !HasChangedSince(v, from) {
			loss = " (no changes since then)"
		}
		fate := t.volumes.setAside(&inst)
		t.result.Notice += fmt.Sprintf("%s. The old volume %s %s", loss, v.ID, fate)
	}

	// Go back to the image that the backup was made with, if possible. The backup's files belong with that image, and
	// would be set aside if the instance started with a different one.
	if t.view().canReturnTo(&inst, from.Origin) {
		inst.Spec.ImageDigest = from.Origin.ImageDigest
		t.result.Notice += ". Image " + inst.Spec.Image + " was rolled back to match the backup"
	}

	t.instances.put(&inst)
	t.addEventOf("instance.restored", &inst, "", t.result.Notice)
	return t.runs.abandonActive(&inst)
}

// startFromBackup checks that an instance can use a backup, and sets inst.FromBackup. The caller must store inst.
func (t volumeRules) startFromBackup(inst *model.Instance, id string) error {
	b, v, err := t.requireCompleteBackup(id)
	if err != nil {
		return err
	}

	switch {
	case v.Workspace != inst.Workspace || v.Owner != inst.Owner:
		// This applies even to admins, because volumes contain tokens.
		return model.Errorf(model.CodeDenied,
			"backups of %s can only be restored to %s's instances in the same workspace", v.Name, v.Owner)
	case inst.Array != "" || inst.JobArray != nil:
		return model.InvalidField("volume", "array tasks can't start from a backup")
	case inst.Spec.VolumePath == "":
		return noDataDirError(inst)
	case inst.Resources.StorageMiB < b.SizeMiB:
		return shrinkError(b.SizeMiB, inst.Resources.StorageMiB)
	}

	inst.FromBackup = b.ID
	return nil
}

// requireCompleteBackup is like requireBackup, but also rejects a backup that's being written or deleted.
func (t volumeRules) requireCompleteBackup(id string) (*model.Backup, *model.Volume, error) {
	b, v, err := t.requireBackup(id)
	if err != nil {
		return b, v, err
	}
	if !isComplete(b) || v.IsErased() {
		return b, v, model.Errorf(model.CodeConflict, "backup %s is still in progress or is being deleted", b.ID).
			Advise("To list other backups: `berth volume backups %s`", v.Name)
	}
	return b, v, nil
}

// whyBackupIsUnusable returns why the volume for an instance's next run can't be restored from Instance.FromBackup
// right now. Both results are empty if it can be, or if the instance doesn't start from a backup.
func whyBackupIsUnusable(in memdb.Reader, inst *model.Instance) (reason, message string) {
	if inst == nil || inst.FromBackup == "" {
		return "", ""
	}

	b := backups.Get(in, "id", inst.FromBackup)
	if b == nil || !isComplete(b) {
		return model.ReasonVolumeLost, fmt.Sprintf(
			"the selected backup no longer exists. Pick another (berth volume backups %s) "+
				"or start with an empty volume (berth start %[1]s --fresh-volume)", inst.Name)
	}
	if target := nodes.Get(in, "id", b.Target); target != nil && !target.Reachable {
		return reasonVolume, "waiting for backup node " + target.Name + ", which is unreachable"
	}
	return "", ""
}

// AdviseRestore returns advice on how an instance can continue if its volume v is unavailable. The advice is worded as
// the end of a sentence.
func AdviseRestore(in memdb.Reader, v *model.Volume) string {
	// A backup on the volume's own node doesn't help if that node is the problem.
	b := newestBackup(in, v.Subject(), func(b *model.Backup) bool {
		return b.IsUsable() && (b.Target != v.Node || v.IsLost())
	})
	// If the volume has no usable backup on any node, try the backup that it was restored from.
	if b == nil && LastBackup(in, v.ID) == nil {
		b = BackupToContinueFrom(in, v)
	}

	if b == nil || v.Array != "" {
		return "start with an empty volume: berth start " + v.Name + " --fresh-volume"
	}
	return fmt.Sprintf("restore the backup from %s: berth volume restore %s --start", words.Time(b.CreatedAt), v.Name)
}

// shownBackupLifetime is how long the volume that ShowBackup creates is kept.
const shownBackupLifetime = 24 * time.Hour

// ShowBackup restores a backup into a temporary detached volume, so that its owner can copy individual files out of it.
// The result is that volume's ID. If such a volume already exists, it's reused.
type ShowBackup struct {
	ID string `cbor:"1,keyasint"`
}

func (c *ShowBackup) apply(t *entryTx) error {
	from, v, err := t.volumes.requireCompleteBackup(c.ID)
	if err != nil {
		return err
	}

	// The "lasting" index has the volumes that don't belong to a job, including those from earlier calls.
	for shown := range volumes.Scan(t, "lasting", v.Workspace) {
		if shown.ShowsBackup == from.ID && shown.Owner == v.Owner && !shown.Purging && !IsOutOfReach(t, shown) {
			t.result.Object = shown.ID
			return nil
		}
	}

	temp := &model.Volume{
		ID:             t.derivedID(),
		Workspace:      v.Workspace,
		Instance:       v.Instance,
		Name:           v.Name,
		Owner:          v.Owner,
		ShowsBackup:    from.ID,
		SizeMiB:        from.SizeMiB,
		IdleMiB:        max(1, from.DataMiB), // 0 would mean that the volume is in use
		CreatedAt:      t.at,
		Detached:       true,
		Policy:         "retain:1", // one day, like shownBackupLifetime
		PurgeAt:        t.at.Add(shownBackupLifetime),
		PurgeAnnounced: true,
	}

	// Prefer the original volume's node, which already has the instance's image.
	node, why := chooseTarget(t, temp, from.IsFromWorker, v.Node)
	if node == nil {
		node, why = chooseTarget(t, temp, from.IsFromWorker, "")
	}
	if node == nil {
		return model.Errorf(model.CodeConflict, "can't open the backup of %s on any node: %s", v.Name, why)
	}

	// Transfer the data as if the volume were being moved to the node, with the backup as the source.
	temp.Node = node.ID
	temp.Incoming = &model.Move{Node: node.ID, Backup: from.ID, DataMiB: from.DataMiB}
	t.volumes.startMove(temp)
	t.result.Object = temp.ID
	return nil
}
