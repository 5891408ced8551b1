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

// evictionFor returns the eviction that can make space for b on a target.
func evictionFor(b *model.Backup, target string) eviction {
	switch {
	case b.IsCollected:
		// Collected results don't displace each other.
		return eviction{}
	case target == bucketBackupTarget:
		// Evictions only free up space on nodes.
		return eviction{}
	case isSecondary(b):
		// Data that can be recreated, such as a job's volume, only displaces its owner's collected results.
		return eviction{Node: target, Owner: b.Owner}
	default:
		// An instance's volume displaces everyone's.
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

// evictCollected makes space for a backup that didn't fit on its target. Call it after noteBackupFailure, because it
// stores the eviction in that failure's record.
func (t *entryTx) evictCollected(failed *model.Backup) {
	failure := backupFailures.Get(t, "id", failed.Subject.ID, string(failed.Subject.Kind))
	if failure == nil {
		return // the subject no longer exists
	}
	if failure.Latest.Count > maxEvictingFailures {
		return // earlier evictions haven't helped, so the backup is too large
	}

	evict := evictionFor(failed, failed.Target)
	if evict.Node == "" {
		return
	}

	freedSpace := false
	for b := range evict.candidates(t) {
		t.deleteBackup(b)
		freedSpace = true
	}

	// Remember the eviction, so that the deleted backups aren't made again right away (see isEvicted).
	updated := *failure
	updated.Evicts = evict

	// While FullNode is set, the node also loses the backups of running jobs. Spare those until a retry has shown that
	// the freed space isn't enough.
	if freedSpace {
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
