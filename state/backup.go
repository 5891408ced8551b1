package state

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// A backup is a copy of a "subject": a volume, log, results directory, upload or image blob. It's stored in a "target",
// which is the cluster's bucket or another node. A backup is "open" while a server writes its data, then "complete",
// and finally "deleting" while a server removes the data (see cluster/transfer). The state only tracks these phases.
//
// A volume (Subject.IsDisk) has a history of backups that share chunks. Other subjects keep only their newest backup.
//
// A backup is read either from the "original" (the live data on its node) or, if Backup.From is set, from an existing
// backup in another target. Backup.Base is the earlier backup that an open one shares chunks with.

// backups holds the backups of all subjects. A row is deleted once its data has been deleted or its target is gone.
var backups = &memdb.Table[model.Backup]{
	Name: TopicBackups,
	Indexes: []memdb.Index[model.Backup]{
		{Name: "id", Key: func(b *model.Backup) []byte { return memdb.Key(b.ID) }},

		// Each subject's backups, oldest first.
		{Name: "subject", Key: func(b *model.Backup) []byte {
			return memdb.Key(b.Subject.ID, string(b.Subject.Kind), b.Number)
		}},

		// The backups that a server still has to write or delete, by phase.
		{Name: "unfinished", Key: func(b *model.Backup) []byte {
			return memdb.KeyIf(b.Phase != model.BackupComplete,
				string(b.Phase), b.Subject.ID, string(b.Subject.Kind), b.Target, b.ID)
		}},

		// Volume backups, by target and owner.
		{Name: "disks", Key: func(b *model.Backup) []byte {
			return memdb.KeyIf(b.Subject.IsDisk(), b.Target, b.Owner, b.ID)
		}},

		// The complete backups of collected results, by target and owner.
		{Name: "collected", Key: func(b *model.Backup) []byte {
			return memdb.KeyIf(b.IsCollected && b.HasData(), b.Target, b.Owner, b.ID)
		}},

		// Volume backups, by the image that the restored volume needs.
		{Name: "image", Key: func(b *model.Backup) []byte {
			return memdb.KeyIf(imageOfBackup(b) != "", b.Origin.ImageDigest, b.ID)
		}},

		// The backups that stayed with the previous owner when their volume was transferred, by owner.
		{Name: "withdrawn", Key: func(b *model.Backup) []byte {
			return memdb.KeyIf(b.IsWithdrawn && b.Subject.IsDisk(), b.Owner, b.ID)
		}},

		// Intact backups, in the order that they're due for an integrity check.
		{Name: "checked", Key: checkKey},
	},
}

// backupFailure records a subject's latest failed backup. It's deleted when a backup succeeds.
type backupFailure struct {
	Subject model.Subject         `cbor:"1,keyasint"`
	Latest  model.TransferFailure `cbor:"2,keyasint"`
	// FullNode is the ID of the backup node that had no space for an instance's volume, if that was the cause.
	FullNode string `cbor:"3,keyasint,omitempty"`
	// Evicts says which backups of collected results are kept off a node to leave space for the subject, if any (see
	// backup_collected.go).
	Evicts eviction `cbor:"4,keyasint,omitzero"`
}

// maxEvictingFailures is how many times in a row a volume can fail to fit before it counts as too large. Until then,
// less important backups are evicted to make space for it (see isTargetOutOfSpace).
const maxEvictingFailures = 3

var backupFailures = &memdb.Table[backupFailure]{
	Name: "backup_failures",
	Indexes: []memdb.Index[backupFailure]{
		{Name: "id", Key: func(f *backupFailure) []byte { return memdb.Key(f.Subject.ID, string(f.Subject.Kind)) }},
		// The failures that currently cause a full node to evict other backups, by node.
		{Name: "no room", Key: func(f *backupFailure) []byte {
			return memdb.KeyIf(f.FullNode != "" && f.Latest.Count <= maxEvictingFailures, f.FullNode, f.Subject.ID)
		}},
		// The failures that currently keep collected results off a node, by node.
		{Name: "evicts", Key: func(f *backupFailure) []byte {
			return memdb.KeyIf(f.Evicts.Node != "", f.Evicts.Node, f.Subject.ID, string(f.Subject.Kind))
		}},
	},
}

// BackupFailure returns why a subject's latest backup failed, or nil if it didn't.
func BackupFailure(in memdb.Reader, s model.Subject) *model.TransferFailure {
	if f := backupFailures.Get(in, "id", s.ID, string(s.Kind)); f != nil {
		return &f.Latest
	}
	return nil
}

// Backup returns a backup, or nil.
func (v View) Backup(id string) *model.Backup { return backups.Get(v, "id", id) }

// AllBackups returns the backups of all subjects, in all phases.
func (v View) AllBackups() iter.Seq[*model.Backup] { return backups.Scan(v, "id") }

// OpenBackups returns the backups that a server has to write.
func (v View) OpenBackups() iter.Seq[*model.Backup] {
	return backups.Scan(v, "unfinished", string(model.BackupOpen))
}

// BackupsToDelete returns the backups that a server has to delete now. It returns at most one per subject and target,
// because two concurrent deletions would each leave their shared chunks for the other to delete.
func (v View) BackupsToDelete() []*model.Backup {
	var deletable []*model.Backup
	for b := range backups.Scan(v, "unfinished", string(model.BackupDeleting)) {
		inReadOnlyBucket := b.Target == bucketBackupTarget && v.IsBucketReadOnly()
		if !inReadOnlyBucket {
			deletable = append(deletable, b)
		}
	}
	return slices.CompactFunc(deletable, func(a, b *model.Backup) bool {
		return a.Subject == b.Subject && a.Target == b.Target
	})
}

// backupRowsOf returns a subject's backups in all phases, oldest first.
func backupRowsOf(in memdb.Reader, s model.Subject) iter.Seq[*model.Backup] {
	return backups.Scan(in, "subject", s.ID, string(s.Kind))
}

// backupsOf is like backupRowsOf, but skips backups that are being deleted.
func backupsOf(in memdb.Reader, s model.Subject) iter.Seq[*model.Backup] {
	return memdb.Filter(backupRowsOf(in, s), func(b *model.Backup) bool { return b.Phase != model.BackupDeleting })
}

// newestBackup returns a subject's newest matching backup in any phase, or nil.
func newestBackup(in memdb.Reader, s model.Subject, matches func(*model.Backup) bool) (newest *model.Backup) {
	for b := range memdb.Filter(backupRowsOf(in, s), matches) {
		newest = b
	}
	return newest
}

// BackupToRead returns the best backup to read a subject's data from, or nil. For whole volumes, use LastBackup
// instead. The backup may be outdated. It may also be damaged or unreachable, if there's no better one.
func BackupToRead(in memdb.Reader, s model.Subject) *model.Backup {
	isReadable := func(b *model.Backup) bool { return isIntact(b) && isStoreReachable(in, b.Target) }
	if b := newestBackup(in, s, isReadable); b != nil {
		return b
	}
	return newestBackup(in, s, (*model.Backup).HasData)
}

func isComplete(b *model.Backup) bool { return b.Phase == model.BackupComplete }

// openBackupOf returns the backup of a subject that's being written, or nil.
func openBackupOf(in memdb.Reader, s model.Subject) *model.Backup {
	return memdb.First(backups.Scan(in, "unfinished", string(model.BackupOpen), s.ID, string(s.Kind)))
}

// startBackup assigns an ID and a number to a planned backup, and stores it.
func (t *entryTx) startBackup(b *model.Backup) {
	b.ID = t.derivedID()
	b.Number = t.index
	backups.Put(t, b)
}

// EndBackup records the outcome of an open backup. It does nothing if the backup is in another phase.
type EndBackup struct {
	ID         string `cbor:"1,keyasint"`
	Error      string `cbor:"2,keyasint,omitempty"` // empty if the backup is complete and durable
	Head       string `cbor:"3,keyasint,omitempty"` // identifies the data in the target, or empty if there is none
	DataMiB    int64  `cbor:"4,keyasint,omitempty"`
	StoredMiB  int64  `cbor:"5,keyasint,omitempty"`
	HasMetrics bool   `cbor:"6,keyasint,omitempty"`
	IsNoRoom   bool   `cbor:"7,keyasint,omitempty"` // the backup failed because the target is full
	AgeMS      int64  `cbor:"8,keyasint,omitempty"` // how long ago the backup's content was captured

	LeftOut string `cbor:"20,keyasint,omitempty" since:"2"` // see Backup.LeftOut
}

func (c *EndBackup) apply(t *entryTx) error {
	open := backups.Get(t, "id", c.ID)
	if open == nil || open.Phase != model.BackupOpen {
		return nil
	}
	source := FindSource(t, open.Subject, t.at) // nil if the subject is gone

	// A backup that was written successfully still fails if it turned out too large for its target.
	failure := c.Error
	targetFull := c.IsNoRoom
	free := SpaceForBackup(t, open, open.Target)
	if failure == "" && c.StoredMiB > free {
		failure = fmt.Sprintf("node %s has only %s left for backups", nodeName(t, open.Target), words.Size(free))
		targetFull = true
	}

	// Discard the backup if it failed, or if its subject is gone.
	if source == nil || failure != "" {
		// Only the volume of an instance is important enough to have other backups evicted from a full node.
		fullNode := ""
		if targetFull && !isSecondary(open) {
			fullNode = open.Target
		}
		t.deleteBackup(open)
		t.noteBackupFailure(source, failure, fullNode)
		if targetFull {
			t.evictCollected(open)
		}
		return nil
	}

	// After a volume's first backup, request an immediate snapshot of the cluster's state, because the last snapshot
	// may not include the volume's instance.
	if source.IsDisk() && newestBackup(t, open.Subject, isComplete) == nil {
		t.position.UrgentIndex = t.index
	}

	completed := *open
	completed.Phase = model.BackupComplete
	completed.Base = ""
	completed.From = ""
	completed.CompletedAt = cmp.Or(completed.CompletedAt, t.at)
	completed.Head = c.Head
	completed.DataMiB = c.DataMiB
	completed.StoredMiB = c.StoredMiB
	completed.HasMetrics = c.HasMetrics
	completed.LeftOut = c.LeftOut

	readFromOriginal := open.From == "" // as opposed to copied from another target
	if source.IsDisk() && readFromOriginal {
		completed.SizeMiB = volumes.Get(t, "id", source.ID).SizeMiB // the volume may have grown
		completed.CapturedAt = t.at.Add(-time.Duration(c.AgeMS) * time.Millisecond)
	}
	if !source.IsDisk() { // only volumes keep a history
		t.deleteReplacedBackups(&completed, source)
	}

	backups.Put(t, &completed)
	backupFailures.Delete(t, &backupFailure{Subject: completed.Subject})
	return nil
}

// deleteReplacedBackups deletes the backups that newest replaces, for a subject that keeps no history.
func (t *entryTx) deleteReplacedBackups(newest *model.Backup, s *Source) {
	// If the original is gone, keep one copy of the same data in another target, so that it's still in two places.
	var secondCopy *model.Backup
	if needsSecondBackup(t, s, t.at) {
		secondCopy = newestBackup(t, s.Subject, func(b *model.Backup) bool {
			return isSafe(t, b, s, t.at) && b.CreatedAt.Equal(newest.CreatedAt) && b.Target != newest.Target
		})
	}

	for old := range memdb.Filter(backupsOf(t, s.Subject), isComplete) {
		// An empty backup never replaces one with data, which may be the only copy left.
		replaced := newest.HasData() || !old.HasData()
		if old != secondCopy && replaced {
			t.deleteBackup(old)
		}
	}
}

// noteBackupFailure records that a subject's backup failed, and adds an event if the subject is a volume. It does
// nothing if s is nil. fullNode is the value for backupFailure.FullNode, and is usually empty.
func (t *entryTx) noteBackupFailure(s *Source, why, fullNode string) {
	if s == nil {
		return
	}

	latest := BackupFailure(t, s.Subject).Next(why, t.at)
	backupFailures.Put(t, &backupFailure{Subject: s.Subject, Latest: *latest, FullNode: fullNode})

	if s.IsDisk() {
		v := volumes.Get(t, "id", s.ID)
		t.addEventOf("volume.backup_failed", v, "", "volume backup failed for "+s.Name+": "+latest.Message)
	}
}

// MarkBackupDamaged records that part of a complete backup is missing or corrupt, so that the subject is backed up
// again in full.
type MarkBackupDamaged struct {
	ID      string `cbor:"1,keyasint"`
	Problem string `cbor:"2,keyasint"`
}

func (c *MarkBackupDamaged) apply(t *entryTx) error {
	old := backups.Get(t, "id", c.ID)
	if old == nil || !isIntact(old) {
		return nil
	}

	damaged := *old
	damaged.Problem = cmp.Or(c.Problem, "integrity check failed")
	backups.Put(t, &damaged)
	t.cancelOpenBackup(damaged.Subject) // a backup in progress may share the damaged chunks

	why := "the backup from " + words.Time(damaged.CreatedAt) + " is corrupt (" + damaged.Problem + ")"
	t.noteBackupFailure(FindSource(t, damaged.Subject, t.at), why, "")
	return nil
}

// isBackupNeeded reports whether an open backup, an instance or a volume move is going to read b.
func isBackupNeeded(in memdb.Reader, b *model.Backup) bool {
	open := openBackupOf(in, b.Subject)
	if open != nil && (open.Base == b.ID || open.From == b.ID) {
		return true
	}
	if memdb.First(instances.Scan(in, "backup", b.ID)) != nil {
		return true
	}

	readsBackup := func(v *model.Volume) bool { return v.Incoming.Backup == b.ID }
	return memdb.Count(volumes.Scan(in, "incoming"), readsBackup) > 0
}

// deleteBackup marks a backup so that a server deletes its data. If the backup is complete but has no data, its row is
// deleted right away.
func (t *entryTx) deleteBackup(b *model.Backup) {
	if isComplete(b) && !b.HasData() {
		backups.Delete(t, b)
		return
	}

	deleting := *b
	deleting.Phase = model.BackupDeleting
	deleting.Base = ""
	deleting.From = ""
	backups.Put(t, &deleting)
}

func (t *entryTx) cancelOpenBackup(s model.Subject) {
	if open := openBackupOf(t, s); open != nil {
		t.deleteBackup(open)
	}
}

// ForgetBackup deletes a backup's row once its data has been deleted.
type ForgetBackup struct {
	ID       string `cbor:"1,keyasint"`
	FreedMiB int64  `cbor:"2,keyasint,omitempty"`
}

func (c *ForgetBackup) apply(t *entryTx) error {
	old := backups.Get(t, "id", c.ID)
	if old == nil || old.Phase != model.BackupDeleting {
		return nil
	}

	backups.Delete(t, old)

	// Chunks that are shared with the volume's newer backups weren't freed. Add their size to the next backup that has
	// data (a Head) in the same target.
	isNext := func(b *model.Backup) bool { return b.Target == old.Target && b.Number > old.Number && b.Head != "" }
	next := memdb.First(memdb.Filter(backupRowsOf(t, old.Subject), isNext))
	if next != nil && old.Subject.IsDisk() {
		notFreedMiB := old.StoredMiB - c.FreedMiB
		uncountedMiB := next.DataMiB - next.StoredMiB // the part of next's data that its StoredMiB leaves out
		sharedMiB := min(notFreedMiB, uncountedMiB)
		updated := *next
		updated.StoredMiB += max(0, sharedMiB)
		backups.Put(t, &updated)
	}
	return nil
}
