package state

import (
	"iter"

	"berth/model"
	"berth/state/memdb"
)

// Collected results are files that berth picked from a job's working directory by itself. Nobody asked for them, so
// their backups (Backup.IsCollected) are the least important. They have the smallest quota (see quotaOf), and are
// evicted when another backup doesn't fit on its target, which is the node or bucket that stores it.

// eviction selects the backups of collected results that have to make space on a node. The zero value selects none.
type eviction struct {
	Node string `cbor:"1,keyasint,omitempty"`
	// Owner limits the eviction to one user's backups. If it's empty, the eviction covers all users.
	Owner string `cbor:"2,keyasint,omitempty"`
}

// evictionFor returns the eviction that can make space for b on a target. Only the backup of an instance's volume is
// important enough to displace the backups of other users.
func evictionFor(b *model.Backup, target string) eviction {
	switch {
	case b.IsCollected, target == bucketBackupTarget:
		return eviction{}
	case isSecondary(b):
		return eviction{Node: target, Owner: b.Owner}
	default:
		return eviction{Node: target}
	}
}

// candidates returns the backups that the eviction deletes. If the volume with the original files is gone or out of
// reach, the backup may be the only copy, so it stays.
func (e eviction) candidates(in memdb.Reader) iter.Seq[*model.Backup] {
	all := backups.Scan(in, "collected", e.Node)
	if e.Owner != "" {
		all = backups.Scan(in, "collected", e.Node, e.Owner)
	}

	return memdb.Filter(all, func(b *model.Backup) bool {
		original := volumes.Get(in, "id", b.Subject.ID)
		hasOriginal := original != nil && !original.Purging && !original.IsLost() && !IsOutOfReach(in, original)
		return hasOriginal && !isBackupNeeded(in, b)
	})
}

// evictCollected makes space for a backup that didn't fit on its target.
func (t *entryTx) evictCollected(failed *model.Backup) {
	failure := backupFailures.Get(t, "id", failed.Subject.ID, string(failed.Subject.Kind))
	e := evictionFor(failed, failed.Target)
	if failure == nil || e.Node == "" || failure.Latest.Count > maxEvictingFailures {
		return
	}

	updated := *failure
	updated.Evicts = e // keeps the evicted backups from being made again right away (see isEvicted)
	for b := range e.candidates(t) {
		t.deleteBackup(b)

		// FullNode would evict the backups of running jobs too. Spare those, unless the next try also fails.
		updated.FullNode = ""
	}
	backupFailures.Put(t, &updated)
}

// isEvicted reports whether the space that b would take on a target is being kept for a backup that didn't fit.
func isEvicted(in memdb.Reader, b *model.Backup, target string) bool {
	if !b.IsCollected {
		return false
	}
	for failure := range backupFailures.Scan(in, "evicts", target) {
		if failure.Evicts.Owner == "" || failure.Evicts.Owner == b.Owner {
			return true
		}
	}
	return false
}
