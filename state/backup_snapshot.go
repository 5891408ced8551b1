package state

import (
	"time"

	"berth/model"
	"berth/state/memdb"
)

// The leader stores snapshots of the state alongside the backups (see cluster/recovery).

// maxSnapshotNodes limits how many workers store snapshots.
const maxSnapshotNodes = 2

// SnapshotTargets returns where the cluster's snapshots are stored, as Backup.Target values: node IDs, or "" for the
// bucket. Without a bucket, snapshots go to workers, because servers already have the state. A worker stays in the list
// while it's unreachable, because switching to another would leave old snapshots scattered around.
func (v View) SnapshotTargets() (targets []string) {
	if bucket := backupSettings(v).Bucket; bucket != nil {
		if bucket.IsReadOnly {
			return nil
		}
		return []string{bucketBackupTarget}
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
	// At is the snapshot's View.At.
	At time.Time `cbor:"1,keyasint"`
	// FolderInBucket is the snapshot's directory in the bucket, or empty if the snapshot is on workers.
	FolderInBucket string `cbor:"2,keyasint,omitempty"`
}

func (c *RecordSnapshot) apply(t *entryTx) error {
	t.position.SnapshotAt = c.At.UnixMicro()
	t.position.SnapshotInBucket = c.FolderInBucket
	return nil
}

// SnapshotInBucket returns the directory of the latest snapshot in the bucket, or "" if none is known.
func (v View) SnapshotInBucket() string { return positionOf(v.txn).SnapshotInBucket }

// IsRestorable reports whether the job that a backup belongs to could be restored along with the backup. A job's
// results are of little use without the job itself, which only exists in the cluster's state.
func (v View) IsRestorable(b *model.Backup) bool {
	// Without a bucket, berth protects against the loss of one node, and another server would still have the state.
	if backupSettings(v).Bucket == nil && memdb.Count(v.Nodes(), isServer) > 1 {
		return true
	}
	// Don't wait for a snapshot if there's nowhere to store one, for example right after a restore.
	if len(v.SnapshotTargets()) == 0 {
		return true
	}

	// The job is safe once there's a snapshot that's at least as new as the backup. A backup that seems to be from the
	// future was made before the clock was set back, so it's older than it looks.
	beforeClockReset := b.CreatedAt.After(v.At())
	return beforeClockReset || b.CreatedAt.UnixMicro() <= positionOf(v.txn).SnapshotAt
}
