package state

import (
	"iter"

	"berth/model"
	"berth/state/memdb"
)

// Nobody asked for the results that berth collects by itself (Backup.IsCollected), so their backups give way first.
// They have the smallest quota (see quotaOf), and are evicted when another backup doesn't fit on its target.

// eviction says whose collected results have to make space on a node.
type eviction struct {
	Node string `cbor:"1,keyasint,omitempty"`
	// Owner is empty if everyone's have to.
	Owner string `cbor:"2,keyasint,omitempty"`
}

// evictionFor returns the collected results that make space for b on a target. Only the volume of an instance is
// important enough to displace those of other users.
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

// candidates returns the backups that the eviction deletes. A backup whose original is out of reach may be the only
// copy, so it stays.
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
	updated.Evicts = e
	for b := range e.candidates(t) {
		t.deleteBackup(b)
		updated.FullNode = "" // the backups of running jobs stay, unless the next try fails too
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
