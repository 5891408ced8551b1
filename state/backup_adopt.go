package state

import (
	"cmp"
	"slices"
	"strings"

	"berth/model"
	"berth/state/memdb"
)

// A snapshot is older than its stores. So after a cluster has lost its latest state, it reads each store, adopts the newer
// backups, and drops those that were deleted (cluster/recovery).

// BackupRecord has the rows with which a restored cluster adopts a backup. The backup's head stores it.
type BackupRecord struct {
	Backup model.Backup  `cbor:"1,keyasint"`           // while it was open
	Volume *model.Volume `cbor:"2,keyasint,omitempty"` // that the subject is on; nil: none
}

// EncodeBackupRecord returns the BackupRecord of an open backup.
func (v View) EncodeBackupRecord(b *model.Backup) []byte {
	record := BackupRecord{Backup: *b}
	if b.Subject.IsDisk() || b.Subject.Kind == model.SubjectResults {
		record.Volume = v.Volume(b.Subject.ID)
	}
	data, _ := memdb.Marshal(record) // rows can always be encoded
	return data
}

// Decode reads the result of EncodeBackupRecord.
func (r *BackupRecord) Decode(data []byte) error { return memdb.Unmarshal(data, r) }

// AdoptBackup adds a complete backup from a store, unless the state has a newer one or doesn't need it.
type AdoptBackup struct {
	BackupRecord `cbor:"1,keyasint"`
}

func (c *AdoptBackup) apply(t *entryTx) error {
	b := c.Backup
	b.Number, b.Phase, b.Base, b.From = t.index, model.BackupComplete, "", ""
	isAsNew := func(x *model.Backup) bool {
		return x.CreatedAt.After(b.CreatedAt) || x.CreatedAt.Equal(b.CreatedAt) && x.Target == b.Target
	}
	if backups.Get(t, "id", b.ID) != nil || memdb.Count(backupsOf(t, b.Subject), isAsNew) > 0 {
		return nil
	}
	switch source := FindSource(t, b.Subject, t.at); {
	// After a transfer that the snapshot lacks, the backup has another person's files.
	case source != nil && c.Volume != nil && !isSamePerson(source.Owner, c.Volume.Owner):
	case source != nil, b.Subject.Kind == model.SubjectLog && cmp.Or(runs.Get(t, "id", b.Subject.ID), &model.Run{}).Phase.IsActive():
		backups.Put(t, &b)
	// An older backup of an unknown volume was left behind in the store, and the volume was deleted since.
	case c.Volume != nil && volumes.Get(t, "id", c.Volume.ID) == nil && !b.CreatedAt.Before(t.cluster().Recovery.Since):
		backups.Put(t, &b)
		if t.volumes.adopt(c.Volume); volumes.Get(t, "id", c.Volume.ID) == nil {
			backups.Delete(t, &b)
		}
	}
	return nil
}

func isSamePerson(a, b string) bool {
	return strings.TrimPrefix(a, model.FormerUserPrefix) == strings.TrimPrefix(b, model.FormerUserPrefix)
}

// adopt adds a volume that is newer than the snapshot. If the snapshot has its instance, the instance continues on it.
func (t volumeRules) adopt(v *model.Volume) {
	found := model.Volume{ID: v.ID, Workspace: v.Workspace, Instance: v.Instance, Name: v.Name, Owner: v.Owner, Node: v.Node, File: v.File,
		SizeMiB: v.SizeMiB, OnDisk: true, CreatedAt: v.CreatedAt}
	old := instances.Get(t, "id", v.Instance)
	if !mayContinueOn(t, old, v) {
		t.addFound(found)
		return
	}
	if t.putFound(found); volumes.Get(t, "id", v.ID) == nil {
		return
	}
	inst := *old
	if inst.Volume != "" {
		t.setAside(&inst)
	}
	_ = t.runs.abandonActive(t.returnFound(&inst, v.Node, v.ID)) // mayContinueOn has checked the run
}

// mayContinueOn reports whether an instance, which may be nil, had changed to a newer volume, and can do so again now.
func mayContinueOn(in memdb.Reader, inst *model.Instance, v *model.Volume) bool {
	if inst == nil || inst.Desired == model.DesiredDeleted || inst.Owner != v.Owner || v.Detached || v.Job != "" || nodes.Get(in, "id", v.Node) == nil {
		return false
	}
	present, run := volumes.Get(in, "id", inst.Volume), runs.Get(in, "id", inst.Run)
	return (present == nil || present.CreatedAt.Before(v.CreatedAt)) && (run == nil || !run.Phase.IsActive() || !nodes.Get(in, "id", run.Node).Reachable)
}

// DropBackups deletes the rows of complete backups that their store no longer has.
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

// EndStoreRead takes a store out of Recovery.UnreadStores.
type EndStoreRead struct {
	Target string `cbor:"1,keyasint,omitempty"`
}

func (c *EndStoreRead) apply(t *entryTx) error {
	n := *t.cluster()
	n.Recovery.UnreadStores = withoutTarget(n.Recovery.UnreadStores, c.Target)
	clusters.Put(t, &n)
	t.volumes.continuePendingRuns()
	return nil
}

// withoutTarget returns a new slice, or nil.
func withoutTarget(targets []string, target string) []string {
	return append([]string(nil), slices.DeleteFunc(slices.Clone(targets), func(x string) bool { return x == target })...)
}

// beginReadingStores follows the loss of the latest state. It also drops the claim on the bucket, because the state may be
// a copy whose original still runs.
func (t *entryTx) beginReadingStores() {
	t.dropBucketClaim()
	n := *t.cluster()
	n.Recovery = model.Recovery{Since: t.view().At()}
	if n.Bucket != nil {
		n.Recovery.UnreadStores = []string{""}
	} else if t.view().HasSeveralNodes() {
		for node := range nodes.Scan(t, "id") {
			n.Recovery.UnreadStores = append(n.Recovery.UnreadStores, node.ID)
		}
	}
	clusters.Put(t, &n)
}
