package state

import (
	"math"

	"berth/model"
	"berth/state/memdb"
)

// backupPercent is the largest part of a node's storage that backups may use.
const backupPercent = 20

// backupUse is the space that the backups of one person take on one target.
type backupUse struct {
	Target, Owner string
	MiB           int64
	SecondaryMiB  int64 // the part of MiB for which isSecondary is true
}

// backupUses is updated by each write. Snapshots don't contain it.
var backupUses = memdb.NewTable("backup_uses", func(u *backupUse) []byte { return memdb.Key(u.Target, u.Owner) })

// isSecondary is false only for the files that people can't make again: the volumes of instances, except for services
// with models, whose weights can be downloaded.
func isSecondary(b *model.Backup) bool {
	return !b.Subject.IsDisk() || b.Origin.Kind == model.KindJob || b.Origin.ServesModels
}

func (u *backupUse) add(b *model.Backup, sign int64) {
	if u.MiB += sign * b.StoredMiB; isSecondary(b) {
		u.SecondaryMiB += sign * b.StoredMiB
	}
}

// addBackupUse adds or subtracts a backup, which may be nil.
func addBackupUse(txn *memdb.Txn, b *model.Backup, sign int64) {
	if b == nil || b.StoredMiB == 0 {
		return
	}
	use := backupUse{Target: b.Target, Owner: b.Owner}
	if old := backupUses.Get(txn, "id", b.Target, b.Owner); old != nil {
		use = *old
	}
	use.add(b, sign)
	if backupUses.Put(txn, &use); use.MiB == 0 {
		backupUses.Delete(txn, &use)
	}
}

// freeBackupSpace returns how many MiB of further backups a target can store. A bucket has no limit.
func freeBackupSpace(in memdb.Reader, target string) int64 {
	node := nodes.Get(in, "id", target)
	if node == nil {
		return math.MaxInt32
	}
	stored := StorageOn(in, target).BackupsMiB
	reserveLeft := max(0, node.Facts.BackupReserveMiB()-stored)
	return max(0, min(backupCapacity(node)-stored, max(0, spareStorage(in, node))+reserveLeft))
}

func backupCapacity(node *model.Node) int64 { return node.Facts.StorageMiB * backupPercent / 100 }

// quotaOf returns the MiB that the owner of a backup may use on a node for backups like it, and how many of them are in use.
// A person gets three quarters of what others have left, so there is always room for a colleague. Secondary backups share
// half of the capacity, so they can't keep the volumes of instances out.
func quotaOf(in memdb.Reader, b *model.Backup, node *model.Node) (quota, used int64) {
	var own, others backupUse
	for use := range backupUses.Scan(in, "id", node.ID) {
		if use.Owner == b.Owner {
			own = *use
		} else {
			others.MiB = others.MiB + use.MiB
			others.SecondaryMiB = others.SecondaryMiB + use.SecondaryMiB
		}
	}

	for old := range backupsOf(in, b.Subject) {
		if !b.Subject.IsDisk() && old.Target == node.ID && old.Owner == b.Owner { // b replaces it
			own.add(old, -1)
		}
	}

	quota = (backupCapacity(node) - others.MiB) * 3 / 4
	if secondary := (backupCapacity(node)/2 - others.SecondaryMiB) * 3 / 4; isSecondary(b) && secondary-own.SecondaryMiB < quota-own.MiB {
		return secondary, own.SecondaryMiB
	}
	return quota, own.MiB
}

// RoomFor returns how many MiB a new backup may take on a target.
func RoomFor(in memdb.Reader, b *model.Backup, target string) int64 {
	room := freeBackupSpace(in, target)
	if node := nodes.Get(in, "id", target); node != nil {
		quota, used := quotaOf(in, b, node)
		room = max(0, min(room, quota-used))
	}
	return room
}

// isQuotaNearlyFull reports whether the owner of a backup has used nine tenths of the quota on its target.
func isQuotaNearlyFull(in memdb.Reader, b *model.Backup) bool {
	node := nodes.Get(in, "id", b.Target)
	if node == nil {
		return false
	}
	quota, used := quotaOf(in, b, node)
	return used >= quota*9/10
}
