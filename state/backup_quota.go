package state

import (
	"math"

	"berth/model"
	"berth/state/memdb"
)

// Without a bucket, backups are stored on other nodes. This file limits how much of such a node all backups can use,
// and each user's share of that space. A "target" is where a backup is stored: a node's ID, or "" for the bucket.

// backupPercent is the largest share of a node's storage that backups can use.
const backupPercent = 20

// backupUse is the space that one user's backups take up on one target.
type backupUse struct {
	Target, Owner string
	MiB           int64
	SecondaryMiB  int64 // the part of MiB that's used by secondary backups (see isSecondary)
	CollectedMiB  int64 // the part of SecondaryMiB that's used by collected results
}

// backupUses is derived from backups and updated on every write to it. It isn't stored in snapshots.
var backupUses = memdb.NewTable("backup_uses", func(u *backupUse) []byte { return memdb.Key(u.Target, u.Owner) })

// isSecondary reports whether a backup is less important because its data can be recreated. That's true of everything
// but the volumes of instances. Services with models count as secondary too, since their weights can be downloaded.
func isSecondary(b *model.Backup) bool {
	return !b.Subject.IsDisk() || b.Origin.Kind == model.KindJob || b.Origin.ServesModels
}

func (u *backupUse) add(b *model.Backup, sign int64) {
	u.MiB += sign * b.StoredMiB
	if isSecondary(b) {
		u.SecondaryMiB += sign * b.StoredMiB
	}
	if b.IsCollected {
		u.CollectedMiB += sign * b.StoredMiB
	}
}

// addBackupUse adds a backup to backupUses if sign is 1, or subtracts it if sign is -1. b may be nil.
func addBackupUse(txn *memdb.Txn, b *model.Backup, sign int64) {
	if b == nil || b.StoredMiB == 0 {
		return
	}

	use := backupUse{Target: b.Target, Owner: b.Owner}
	if old := backupUses.Get(txn, "id", b.Target, b.Owner); old != nil {
		use = *old
	}
	use.add(b, sign)

	backupUses.Put(txn, &use)
	if use.MiB == 0 {
		backupUses.Delete(txn, &use)
	}
}

// freeBackupSpace returns how many more MiB of backups a target can store. A bucket has no limit.
func freeBackupSpace(in memdb.Reader, target string) int64 {
	node := nodes.Get(in, "id", target)
	if node == nil { // the target is the bucket
		return math.MaxInt32
	}

	// Backups can use the space that's reserved for them and any storage that runs don't need, up to backupCapacity.
	stored := StorageOn(in, target).BackupsMiB
	reserveLeft := max(0, node.Facts.BackupReserveMiB()-stored)
	spare := max(0, spareStorage(in, node))
	free := min(backupCapacity(node)-stored, spare+reserveLeft)
	return max(0, free)
}

func backupCapacity(node *model.Node) int64 { return node.Facts.StorageMiB * backupPercent / 100 }

// quotaOf returns how many MiB the owner of b can use on a node for backups like b, and how many are already in use.
func quotaOf(in memdb.Reader, b *model.Backup, node *model.Node) (quota, used int64) {
	var own, others backupUse
	for use := range backupUses.Scan(in, "id", node.ID) {
		if use.Owner == b.Owner {
			own = *use
		} else {
			others.MiB += use.MiB
			others.SecondaryMiB += use.SecondaryMiB
			others.CollectedMiB += use.CollectedMiB
		}
	}

	// Only volumes (disks) keep a history of backups. Any other backup replaces its earlier ones, which frees their
	// space.
	replacesEarlier := !b.Subject.IsDisk()
	for old := range backupsOf(in, b.Subject) {
		if replacesEarlier && old.Target == node.ID && old.Owner == b.Owner {
			own.add(old, -1)
		}
	}

	// A user can fill three quarters of what the other users have left, so there's always space for a colleague.
	quota = (backupCapacity(node) - others.MiB) * 3 / 4
	used = own.MiB

	// Less important backups have further quotas, computed in the same way from part of the capacity, so that they can't
	// crowd out the rest. The quota with the least space left applies.
	limit := func(capacity, usedByOthers, usedByOwner int64) {
		share := (capacity - usedByOthers) * 3 / 4
		if share-usedByOwner < quota-used {
			quota = share
			used = usedByOwner
		}
	}
	if isSecondary(b) {
		limit(backupCapacity(node)/2, others.SecondaryMiB, own.SecondaryMiB)
	}
	if b.IsCollected {
		limit(backupCapacity(node)/4, others.CollectedMiB, own.CollectedMiB)
	}
	return quota, used
}

// SpaceForBackup returns how many MiB a new backup can use on a target, given the free space and its owner's quota.
func SpaceForBackup(in memdb.Reader, b *model.Backup, target string) int64 {
	free := freeBackupSpace(in, target)
	node := nodes.Get(in, "id", target)
	if node == nil {
		return free
	}

	quota, used := quotaOf(in, b, node)
	return max(0, min(free, quota-used))
}

// isQuotaNearlyFull reports whether a backup's owner has used 90% of their quota on its target.
func isQuotaNearlyFull(in memdb.Reader, b *model.Backup) bool {
	node := nodes.Get(in, "id", b.Target)
	if node == nil {
		return false
	}
	quota, used := quotaOf(in, b, node)
	return used >= quota*9/10
}
