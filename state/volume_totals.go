package state

import (
	"berth/model"
	"berth/state/memdb"
)

// StorageSums has the sums over the volumes and the backups on a node or in a bucket. Each ended job leaves a volume, so
// adding them up for each placement would make starts slower with each month.
type StorageSums struct {
	Target      string // id of the node, or the bucket
	PromisedMiB int64  // of the volumes that aren't lost
	DetachedMiB int64  // the part of PromisedMiB that belongs to detached volumes
	IdleMiB     int64  // of the volumes that no run uses
	BackupsMiB  int64

	Attached, Detached, Lost VolumeSum // a lost volume counts as lost while a next start needs it, and then as detached
}

// VolumeSum is a number of volumes with the sum of their full sizes.
type VolumeSum struct{ Count, SizeMiB int64 }

func (s *VolumeSum) add(more VolumeSum, sign int64) {
	s.Count += sign * more.Count
	s.SizeMiB += sign * more.SizeMiB
}

// storageSums is updated by each write. Snapshots don't contain it.
var storageSums = memdb.NewTable("storage", func(s *StorageSums) []byte { return memdb.Key(s.Target) })

// StorageOn returns the sums of a node or a bucket.
func StorageOn(in memdb.Reader, target string) StorageSums {
	if sums := storageSums.Get(in, "id", target); sums != nil {
		return *sums
	}
	return StorageSums{Target: target}
}

// storageOfRow returns what a row adds to the sums.
func storageOfRow(row any) (s StorageSums) {
	switch r := row.(type) {
	case *model.Volume:
		s = StorageSums{Target: r.Node, PromisedMiB: r.PromisedMiB(), IdleMiB: min(r.IdleMiB, r.SizeMiB)}
		switch one := (VolumeSum{1, r.SizeMiB}); {
		case r.IsLost() && r.Detached && !r.AwaitsMember: // its instance has another volume now, or was deleted, so the alarm ends
			s.PromisedMiB = 0
			s.Detached = one
		case r.IsLost():
			s.PromisedMiB = 0
			s.Lost = one
		case r.Detached:
			s.DetachedMiB = s.PromisedMiB
			s.Detached = one
		default:
			s.Attached = one
		}
	case *model.Backup:
		s = StorageSums{Target: r.Target, BackupsMiB: r.StoredMiB}
	}
	return s
}

// updateStorageSums updates the sums after a write; nil stands for no row.
func updateStorageSums(txn *memdb.Txn, before, after any) {
	if from, to := storageOfRow(before), storageOfRow(after); from != to {
		addStorage(txn, from, -1)
		addStorage(txn, to, 1)
	}
}

func addStorage(txn *memdb.Txn, more StorageSums, sign int64) {
	if more == (StorageSums{Target: more.Target}) {
		return
	}

	s := StorageOn(txn, more.Target)
	s.PromisedMiB += sign * more.PromisedMiB
	s.DetachedMiB += sign * more.DetachedMiB
	s.IdleMiB += sign * more.IdleMiB
	s.Attached.add(more.Attached, sign)
	s.Detached.add(more.Detached, sign)
	s.Lost.add(more.Lost, sign)
	s.BackupsMiB += sign * more.BackupsMiB
	if storageSums.Put(txn, &s); s == (StorageSums{Target: s.Target}) {
		storageSums.Delete(txn, &s)
	}
}
