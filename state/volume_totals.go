package state

import (
	"berth/model"
	"berth/state/memdb"
)

// StorageSums holds running totals for the volumes and backups on a node or in a bucket. Every finished job leaves a
// volume behind, so adding up the volumes each time a run is placed would get slower as the cluster ages.
type StorageSums struct {
	Target      string // a node ID or a bucket
	PromisedMiB int64  // storage claimed by the volumes that aren't lost
	DetachedMiB int64  // the part of PromisedMiB that belongs to detached volumes
	IdleMiB     int64  // storage occupied by volumes that no run is using
	BackupsMiB  int64

	// Each volume is counted in exactly one of these. A detached volume is one that its instance no longer uses. A
	// volume that has disappeared from its node counts as Lost while an instance still needs it, and as Detached after
	// that.
	Attached, Detached, Lost VolumeSum
}

// VolumeSum counts volumes and adds up their full sizes.
type VolumeSum struct{ Count, SizeMiB int64 }

// add adds other to s, or subtracts it if sign is -1.
func (s *VolumeSum) add(other VolumeSum, sign int64) {
	s.Count += sign * other.Count
	s.SizeMiB += sign * other.SizeMiB
}

// storageSums is updated on every write of a volume or backup. It isn't stored in snapshots.
var storageSums = memdb.NewTable("storage", func(s *StorageSums) []byte { return memdb.Key(s.Target) })

// StorageOn returns the totals for a node or bucket.
func StorageOn(in memdb.Reader, target string) StorageSums {
	if sums := storageSums.Get(in, "id", target); sums != nil {
		return *sums
	}
	return StorageSums{Target: target}
}

// storageOfRow returns what a volume or backup contributes to the totals. Any other row contributes nothing.
func storageOfRow(row any) StorageSums {
	switch r := row.(type) {
	case *model.Volume:
		return storageSumsOfVolume(r)
	case *model.Backup:
		return StorageSums{Target: r.Target, BackupsMiB: r.StoredMiB}
	}
	return StorageSums{}
}

// storageSumsOfVolume returns what a volume contributes to its node's totals.
func storageSumsOfVolume(v *model.Volume) StorageSums {
	s := StorageSums{Target: v.Node, IdleMiB: min(v.IdleMiB, v.SizeMiB)}
	thisVolume := VolumeSum{Count: 1, SizeMiB: v.SizeMiB}

	if v.IsLost() {
		// A finished task of an array is detached from its volume, but needs it again if the task is rerun.
		keptForRerun := v.AwaitsMember
		if v.Detached && !keptForRerun {
			s.Detached = thisVolume // nothing needs the volume, so its loss is no cause for alarm
		} else {
			s.Lost = thisVolume
		}
		return s
	}

	s.PromisedMiB = v.PromisedMiB()
	if v.Detached {
		s.DetachedMiB = s.PromisedMiB
		s.Detached = thisVolume
	} else {
		s.Attached = thisVolume
	}
	return s
}

// updateStorageSums updates the totals after a write. before is nil for a new row, and after is nil for a deleted one.
func updateStorageSums(txn *memdb.Txn, before, after any) {
	from := storageOfRow(before)
	to := storageOfRow(after)
	if from != to {
		addStorage(txn, from, -1)
		addStorage(txn, to, 1)
	}
}

// addStorage adds delta to its target's totals, or subtracts it if sign is -1. Totals that drop to zero are deleted.
func addStorage(txn *memdb.Txn, delta StorageSums, sign int64) {
	if delta == (StorageSums{Target: delta.Target}) {
		return // all the amounts are zero
	}

	s := StorageOn(txn, delta.Target)
	s.PromisedMiB += sign * delta.PromisedMiB
	s.DetachedMiB += sign * delta.DetachedMiB
	s.IdleMiB += sign * delta.IdleMiB
	s.Attached.add(delta.Attached, sign)
	s.Detached.add(delta.Detached, sign)
	s.Lost.add(delta.Lost, sign)
	s.BackupsMiB += sign * delta.BackupsMiB

	storageSums.Put(txn, &s)
	if s == (StorageSums{Target: s.Target}) {
		storageSums.Delete(txn, &s)
	}
}
