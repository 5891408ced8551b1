package state

import (
	"berth/model"
	"berth/state/memdb"
)

// Only one cluster can own a backup bucket, by writing its "claim" there. backupstore.OpenStore enforces this. The
// state tracks ownership too, so that a cluster with read-only access doesn't schedule backups or deletions, and can
// explain why.

// IsBucketReadOnly reports whether the cluster has a bucket that it doesn't own.
func (v View) IsBucketReadOnly() bool { return isBucketReadOnly(v) }

func isBucketReadOnly(in memdb.Reader) bool {
	bucket := backupSettings(in).Bucket
	return bucket != nil && bucket.IsReadOnly
}

// LoseBucket records that another cluster has taken over the bucket. Claim is the ID of the claim that was overwritten.
// The command does nothing if this cluster has made a new claim since.
type LoseBucket struct {
	Claim string `cbor:"1,keyasint"`
}

func (c *LoseBucket) apply(t *entryTx) error {
	bucket := t.cluster().Bucket
	if bucket != nil && !bucket.IsReadOnly && bucket.Claim.ID == c.Claim {
		t.dropBucketClaim()
		t.addEventOf("cluster.updated", t.cluster(), "", "backups stopped: another cluster took over the bucket")
	}
	return nil
}

// RereadBucket tells the leader to compare the bucket with the backups in the state, and then retry failed backups.
type RereadBucket struct{}

func (*RereadBucket) apply(t *entryTx) error {
	cluster := *t.cluster()
	if cluster.Bucket == nil || cluster.Bucket.IsReadOnly {
		return nil
	}

	// Recovery.UnreadStores lists the backup stores that the leader still has to compare with the state. If there are
	// none, no recovery is under way and the state hasn't lost anything. Any backup that's in the bucket but has no row
	// was then deleted on purpose, and setting Since to now makes AdoptBackup treat it as a leftover.
	if len(cluster.Recovery.UnreadStores) == 0 {
		cluster.Recovery.Since = t.at
	}
	otherStores := withoutTarget(cluster.Recovery.UnreadStores, bucketBackupTarget)
	cluster.Recovery.UnreadStores = append(otherStores, bucketBackupTarget)
	clusters.Put(t, &cluster)

	// The latest snapshot of the state may be gone from the bucket too, so forget it and ask for a new one right away.
	t.position.SnapshotAt = 0
	t.position.SnapshotInBucket = ""
	t.position.UrgentIndex = t.index
	return nil
}

// HasFailedBackups reports whether any subject's latest backup has failed.
func (v View) HasFailedBackups() bool {
	return memdb.First(backupFailures.Scan(v, "id")) != nil
}

// dropBucketClaim makes the bucket read-only.
func (t *entryTx) dropBucketClaim() {
	cluster := *t.cluster()
	cluster.LastClaim = ""
	cluster.ModifyIndex = t.index
	if cluster.Bucket != nil {
		cluster.Bucket = new(*cluster.Bucket)
		cluster.Bucket.Claim = model.BucketClaim{}
		cluster.Bucket.IsReadOnly = true
	}
	clusters.Put(t, &cluster)
}
