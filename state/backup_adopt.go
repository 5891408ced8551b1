package state

import (
	"slices"
	"strings"

	"berth/model"
	"berth/state/memdb"
)

// A cluster that's restored from a snapshot loses the log entries since then, but its backup stores (the bucket or
// other nodes) are up to date. So it reads each store, "adopts" the backups that were made after the snapshot by adding
// rows for them, and drops the rows of those that were deleted (see cluster/recovery). A backup's "subject" is the
// thing that was backed up, such as a volume or a job's results, and its "target" is the store that holds it.

// BackupRecord holds the rows that a restored cluster needs to adopt a backup. It's stored with the backup's data.
type BackupRecord struct {
	// Backup is the backup's row as it was while the backup was being written.
	Backup model.Backup `cbor:"1,keyasint"`
	// Volume is set for the backup of a volume or of its results.
	Volume *model.Volume `cbor:"2,keyasint,omitempty"`
	// Run is the finished run that wrote the results, without its Spec.
	Run *model.Run `cbor:"3,keyasint,omitempty"`
	// Image is set for the backup of a blob, and is an image that contains the blob.
	Image *model.ImageName `cbor:"4,keyasint,omitempty"`
}

// EncodeBackupRecord returns the encoded BackupRecord for an open backup.
func (v View) EncodeBackupRecord(b *model.Backup) []byte {
	record := BackupRecord{Backup: *b}
	id := b.Subject.ID
	switch b.Subject.Kind {
	case model.SubjectVolume:
		record.Volume = v.Volume(id)
	case model.SubjectResults:
		record.Volume = v.Volume(id)
		if last := lastRunOnVolume(v, id); last != nil && last.Phase.IsTerminal() {
			record.Run = new(*last)
			record.Run.Spec = model.RunSpec{}
		}
	case model.SubjectBlob:
		if link := memdb.First(blobLinks.Scan(v, "id", id)); link != nil {
			record.Image = v.ImageName(link.Reference)
		}
	}

	data, _ := memdb.Marshal(record) // rows can always be encoded
	return data
}

// Decode reads the result of EncodeBackupRecord.
func (r *BackupRecord) Decode(data []byte) error { return memdb.Unmarshal(data, r) }

// AdoptBackup adds a complete backup that was found in a store, along with any rows for its subject that the state is
// missing. If the state has no use for the backup, nothing changes. Its data then stays in the store, because only
// backups with a row are ever deleted.
type AdoptBackup struct {
	BackupRecord `cbor:"1,keyasint"`
}

func (c *AdoptBackup) apply(t *entryTx) error {
	b := c.Backup
	b.Phase = model.BackupComplete
	b.Base = ""
	b.From = ""
	if backups.Get(t, "id", b.ID) != nil {
		return nil
	}

	// Backups that the snapshot may be missing were all created after Recovery.Since. An older one without a row is a
	// leftover: its row was dropped on purpose, for example when its node was removed.
	leftover := b.CreatedAt.Before(t.cluster().Recovery.Since)

	// If a newer backup has replaced this one, keep it only as part of a volume's history.
	partOfHistory := b.Subject.IsDisk() && !leftover
	if isReplaced(t, &b) && !partOfHistory {
		return nil
	}

	// Restore what the record says about the subject: an image's name, or the end of the run that wrote the results.
	if c.Image != nil {
		t.adoptImage(c.Image)
	}
	if c.Run != nil && c.Volume != nil {
		t.arrays.adoptRunOfTask(c.Run, c.Volume)
		t.restorer.adoptEndOfRun(c.Run, c.Volume)
	}

	c.insertIfWanted(t, &b, leftover)
	return nil
}

// insertIfWanted stores b if its subject exists in the state, or is a volume that can be added along with it. leftover
// says that b predates the snapshot, so a missing volume isn't added for it.
func (c *AdoptBackup) insertIfWanted(t *entryTx, b *model.Backup, leftover bool) {
	if source := FindSource(t, b.Subject, t.at); source != nil { // the subject exists
		// If the volume was transferred after the snapshot, the backup contains someone else's files.
		transferred := c.Volume != nil && !isSamePerson(source.Owner, c.Volume.Owner)
		if !transferred {
			t.insertBackup(b)
		}
		return
	}
	if isLogOfActiveRun(t, b.Subject) {
		t.insertBackup(b)
		return
	}

	volumeIsMissing := c.Volume != nil && volumes.Get(t, "id", c.Volume.ID) == nil
	if !volumeIsMissing || leftover {
		return
	}

	// The volume is newer than the snapshot. Insert the backup first, because a volume without a node is only added if
	// it has a backup, and take it out again if the volume wasn't added after all.
	t.insertBackup(b)
	t.volumes.adopt(c.Volume, b.Subject)
	if volumes.Get(t, "id", c.Volume.ID) == nil {
		backups.Delete(t, b)
	}
}

// isReplaced reports whether the state has an intact backup that makes b unnecessary: either a newer one, or the same
// one in the same target.
func isReplaced(in memdb.Reader, b *model.Backup) bool {
	for other := range memdb.Filter(backupsOf(in, b.Subject), isIntact) {
		same := other.CreatedAt.Equal(b.CreatedAt) && other.Target == b.Target
		if same || other.CreatedAt.After(b.CreatedAt) {
			return true
		}
	}
	return false
}

func isLogOfActiveRun(in memdb.Reader, s model.Subject) bool {
	run := runs.Get(in, "id", s.ID)
	return s.Kind == model.SubjectLog && run != nil && run.Phase.IsActive()
}

// insertBackup stores b and renumbers the subject's backups so that they stay in chronological order. Newer backups may
// already exist, because stores are read in any order.
func (t *entryTx) insertBackup(b *model.Backup) {
	b.Number = t.index
	existing := slices.Collect(backupRowsOf(t, b.Subject))
	for _, other := range slices.Backward(existing) {
		if !other.CreatedAt.After(b.CreatedAt) {
			break
		}

		// Swap numbers, which moves b in front of the newer backup.
		newer := *other
		newer.Number = b.Number
		backups.Put(t, &newer)
		b.Number = other.Number
	}
	backups.Put(t, b)
}

// adoptImage adds the name of an image that was saved or imported after the snapshot.
func (t *entryTx) adoptImage(name *model.ImageName) {
	if name.UpdatedAt.Before(t.cluster().Recovery.Since) {
		return
	}
	w := t.workspace(name.Workspace)
	if name.Workspace != "" && (w == nil || !w.DeletedAt.IsZero()) {
		return
	}

	old := imageNames.Get(t, "id", name.Reference)
	if old != nil && !old.UpdatedAt.Before(name.UpdatedAt) {
		return
	}
	if old != nil && old.Digest != name.Digest {
		t.keepReplacedImage(old)
	}

	row := *name
	row.ModifyIndex = t.index
	if row.Owner != "" {
		row.Owner = restoredOwner(t, row.Workspace, row.Owner)
	}
	imageNames.Put(t, &row)
}

// adoptRunOfTask queues the first run of an array task that was still waiting in the snapshot, so that adoptEndOfRun
// can end that run. The run has to be created here because an array only has runs for its next few tasks. ended is the
// run as it was stored with the backup, and v is its volume.
func (t arrayRules) adoptRunOfTask(ended *model.Run, v *model.Volume) {
	isRank := ended.Group != "" // one node's part of a multi-node task
	firstRunOfTask := ended.Array != "" && !isRank && ended.Attempt == 1
	known := runs.Get(t, "id", ended.ID) != nil || volumes.Get(t, "id", v.ID) != nil
	if !firstRunOfTask || known || nodes.Get(t, "id", ended.Node) == nil {
		return
	}

	array := instances.Get(t, "id", ended.Array)
	if array == nil || array.JobArray == nil || array.Desired != model.DesiredRunning || array.Owner != v.Owner {
		return
	}

	edit := t.edit(array)
	position, exists := edit.layout.Position(ended.Instance)
	if !exists || edit.StopReason != "" || edit.WaitReason != "" {
		return
	}

	// Adopting an earlier task may have made the array queue this one, under a newly generated run ID. Remove that run,
	// because the backup of the log is stored under the ID that the task really ran with.
	if task := instances.Get(t, "id", ended.Instance); task != nil {
		queued := t.latestRun(task)
		neverStarted := queued.Phase == model.PhasePending && queued.Attempt == 1 && task.Volume == ""
		if !neverStarted {
			return
		}
		runs.Delete(t, queued)
		instances.Delete(t, task)
		edit.States[position] = model.TaskWaiting
	}

	hasRun := memdb.First(runs.Scan(t, "task", ended.Instance)) != nil
	if edit.States[position] != model.TaskWaiting || hasRun {
		return
	}

	_ = edit.addTask(position, ended.ID) // after an error the task keeps waiting, and addTasks reports the problem
	t.instances.put(edit.inst)
}

// adoptEndOfRun ends a run that's queued or active in the snapshot, but has since finished and left its results on v.
// Otherwise the job would be shown as lost, or would run and be paid for again.
func (t restorer) adoptEndOfRun(ended *model.Run, v *model.Volume) {
	run := runs.Get(t, "id", ended.ID)
	if run == nil || run.Phase.IsTerminal() || nodes.Get(t, "id", ended.Node) == nil {
		return
	}
	// Skip the runs of a multi-node job. They can only end together, and the others may have no backup record.
	if run.Group != "" {
		return
	}
	// A different epoch means that the run was placed again after the restore. It has a new container, or soon will.
	if run.Phase.IsActive() && run.Epoch != ended.Epoch {
		return
	}

	inst := instances.Get(t, "id", run.Instance)
	if inst == nil || inst.Desired == model.DesiredDeleted || inst.Owner != v.Owner {
		return
	}
	if inst.Volume == "" && volumes.Get(t, "id", v.ID) == nil {
		inst = t.attachNewVolume(inst, v)
	}
	if inst.Volume != v.ID {
		return
	}

	// Read the run again, and end it with the node and times that it really had.
	placed := *runs.Get(t, "id", run.ID)
	placed.Node = ended.Node
	placed.Times = ended.Times
	t.repeatEnd(&placed, ended)
}

// isSamePerson reports whether two owner names are the same, ignoring the prefix that marks a removed user.
func isSamePerson(a, b string) bool {
	return strings.TrimPrefix(a, model.FormerUserPrefix) == strings.TrimPrefix(b, model.FormerUserPrefix)
}

// adopt adds a volume that was created after the snapshot. saved says what was backed up: the whole volume, or only its
// results. If the snapshot contains the volume's instance, the instance switches to this volume where possible.
//
// A "found" volume is one that the state had no row for. addFound adds it on its own. putFound only stores the row,
// and returnFound then gives the volume back to its instance.
func (t volumeRules) adopt(v *model.Volume, saved model.Subject) {
	found := model.Volume{
		ID:        v.ID,
		Workspace: v.Workspace,
		Instance:  v.Instance,
		Name:      v.Name,
		Owner:     v.Owner,
		Node:      v.Node,
		File:      v.File,
		SizeMiB:   v.SizeMiB,
		OnDisk:    true,
		CreatedAt: v.CreatedAt,
	}
	if saved.Kind == model.SubjectResults && instances.Get(t, "id", v.Job) == nil {
		// This lets users download the results by job name, as they can after deleting a job.
		found.Job = v.Job
		found.Scope = v.Scope
	}

	old := instances.Get(t, "id", v.Instance)
	if !canSwitchToVolume(t, old, v) {
		t.addFound(found)
		return
	}

	t.putFound(found)
	if volumes.Get(t, "id", v.ID) == nil { // putFound declined to add it
		return
	}

	// The instance's older volume may contain a user's work, so it's set aside instead of deleted.
	inst := *old
	if inst.Volume != "" {
		t.setAside(&inst)
	}
	switched := t.returnFound(&inst, v.Node, v.ID)
	_ = t.runs.abandonActive(switched) // can't fail, because canSwitchToVolume has checked the run
}

// canSwitchToVolume reports whether an instance switched to the volume v after the snapshot, and whether the restored
// cluster can repeat that switch now. inst may be nil.
func canSwitchToVolume(in memdb.Reader, inst *model.Instance, v *model.Volume) bool {
	if inst == nil || inst.Desired == model.DesiredDeleted || inst.Owner != v.Owner {
		return false
	}
	if v.Detached || v.Job != "" || nodes.Get(in, "id", v.Node) == nil {
		return false
	}

	current := volumes.Get(in, "id", inst.Volume)
	if current != nil && !current.CreatedAt.Before(v.CreatedAt) {
		return false
	}

	// An active run can only be abandoned if its node is unreachable.
	run := runs.Get(in, "id", inst.Run)
	return run == nil || !run.Phase.IsActive() || !nodes.Get(in, "id", run.Node).Reachable
}

// DropBackups deletes the rows of complete backups that are no longer in their store.
type DropBackups struct {
	IDs []string `cbor:"1,keyasint"`
}

func (c *DropBackups) apply(t *entryTx) error {
	for _, id := range c.IDs {
		if b := backups.Get(t, "id", id); b != nil && isComplete(b) {
			backups.Delete(t, b)
		}
	}
	return nil
}

// EndStoreRead records that a backup store has been read, by removing it from Recovery.UnreadStores.
type EndStoreRead struct {
	Target string `cbor:"1,keyasint,omitempty"`
}

func (c *EndStoreRead) apply(t *entryTx) error {
	cluster := *t.cluster()
	cluster.Recovery.UnreadStores = withoutTarget(cluster.Recovery.UnreadStores, c.Target)
	clusters.Put(t, &cluster)

	// The bucket has just been read, so it works, and it may be a different bucket than before. Clear the earlier
	// failures, so that they don't delay new backups.
	if c.Target == bucketBackupTarget {
		for failure := range backupFailures.Scan(t, "id") {
			backupFailures.Delete(t, failure)
		}
	}

	t.volumes.continuePendingRuns()
	return nil
}

// withoutTarget returns a copy of targets without target, or nil if nothing is left.
func withoutTarget(targets []string, target string) []string {
	var rest []string
	for _, other := range targets {
		if other != target {
			rest = append(rest, other)
		}
	}
	return rest
}

// startReadingStores marks the backup stores as unread after the latest state was lost. It also gives up ownership of
// the bucket, because this state may be a copy of a cluster that's still running and using the bucket.
func (t *entryTx) startReadingStores() {
	t.dropBucketClaim()

	cluster := *t.cluster()
	earlierRecovery := cluster.Recovery
	cluster.Recovery = model.Recovery{Since: t.view().At()}

	// A backup that's in progress in this state may have finished in the lost log entries. Delete its row, so that it
	// can be adopted like any other backup, and so that its data isn't deleted as unfinished.
	for b := range t.view().OpenBackups() {
		cluster.Recovery.Since = earliest(cluster.Recovery.Since, b.CreatedAt)
		backups.Delete(t, b)
	}

	if cluster.Bucket != nil {
		cluster.Recovery.UnreadStores = []string{bucketBackupTarget}
	} else if t.view().HasSeveralNodes() {
		for node := range nodes.Scan(t, "id") {
			cluster.Recovery.UnreadStores = append(cluster.Recovery.UnreadStores, node.ID)
		}
	}

	// The state may come from an earlier restore, and still be missing the backups on a node that hasn't reconnected.
	for _, target := range earlierRecovery.UnreadStores {
		cluster.Recovery.Since = earliest(cluster.Recovery.Since, earlierRecovery.Since)
		if !slices.Contains(cluster.Recovery.UnreadStores, target) {
			cluster.Recovery.UnreadStores = append(cluster.Recovery.UnreadStores, target)
		}
	}

	clusters.Put(t, &cluster)
}
