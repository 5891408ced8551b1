package state

import (
	"time"

	"berth/model"
	"berth/state/memdb"
)

// The leader stores snapshots of the state beside the backups (cluster/recovery).

// maxSnapshotNodes limits the workers that store snapshots.
const maxSnapshotNodes = 2

// SnapshotTargets returns the stores for the snapshots of the cluster, as values of Backup.Target. Without a bucket, these
// are workers, because servers have the state anyway. An outage doesn't change the choice: it would scatter old snapshots.
func (v View) SnapshotTargets() (targets []string) {
	if bucket := backupSettings(v).Bucket; bucket != nil {
		if bucket.IsReadOnly {
			return nil
		}
		return []string{""}
	}

	for n := range v.Nodes() {
		if !isServer(n) && n.FencedAt.IsZero() && len(targets) < maxSnapshotNodes {
			targets = append(targets, n.ID)
		}
	}
	return targets
}

// RecordSnapshot records that a snapshot has reached at least one of the SnapshotTargets.
type RecordSnapshot struct {
	At time.Time `cbor:"1,keyasint"` // View.At of the snapshot
	// FolderInBucket is the snapshot's folder, or empty if the snapshot is on workers.
	FolderInBucket string `cbor:"2,keyasint,omitempty"`
}

func (c *RecordSnapshot) apply(t *entryTx) error {
	t.position.SnapshotAt = c.At.UnixMicro()
	t.position.SnapshotInBucket = c.FolderInBucket
	return nil
}

// SnapshotInBucket returns the folder of the latest snapshot that was stored in the bucket, or "" if none is known.
func (v View) SnapshotInBucket() string { return positionOf(v.txn).SnapshotInBucket }

// IsRestorable reports whether a backup would come back together with its job after the loss that the cluster is
// protected against. A job's results are of little use without the job, which is only in the cluster's state.
func (v View) IsRestorable(b *model.Backup) bool {
	// Without a bucket, berth protects against the loss of one node, and another server would still have the state.
	if backupSettings(v).Bucket == nil && memdb.Count(v.Nodes(), isServer) > 1 {
		return true
	}
	if len(v.SnapshotTargets()) == 0 { // no snapshot will come, for example right after a restore
		return true
	}

	isBeforeClockReset := b.CreatedAt.After(v.At())
	return isBeforeClockReset || b.CreatedAt.UnixMicro() <= positionOf(v.txn).SnapshotAt
}
