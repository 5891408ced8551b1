package state

import (
	"berth/model"
	"berth/state/memdb"
)

// A bucket has one owner, which backupstore.OpenStore enforces. The state follows, so that a cluster that only reads
// plans no backups and no deletions, and can say why.

// IsBucketReadOnly reports whether the cluster has a bucket that it doesn't own.
func (v View) IsBucketReadOnly() bool { return isBucketReadOnly(v) }

func isBucketReadOnly(in memdb.Reader) bool {
	bucket := backupSettings(in).Bucket
	return bucket != nil && bucket.IsReadOnly
}

// LoseBucket records that another cluster has replaced a claim in the bucket.
type LoseBucket struct {
	Claim string `cbor:"1,keyasint"`
}

func (c *LoseBucket) apply(t *entryTx) error {
	if bucket := t.cluster().Bucket; bucket != nil && !bucket.IsReadOnly && bucket.Claim.ID == c.Claim {
		t.dropBucketClaim()
		t.addEventOf("cluster.updated", t.cluster(), "", "backups stopped: another cluster took over the bucket")
	}
	return nil
}

// RereadBucket has the leader compare the bucket with the state's backups, and then retry those that have failed.
type RereadBucket struct{}

func (*RereadBucket) apply(t *entryTx) error {
	n := *t.cluster()
	if n.Bucket == nil || n.Bucket.IsReadOnly {
		return nil
	}

	// The state has lost nothing, so whatever it doesn't know in the bucket was deleted on purpose.
	if len(n.Recovery.UnreadStores) == 0 {
		n.Recovery.Since = t.at
	}
	n.Recovery.UnreadStores = append(withoutTarget(n.Recovery.UnreadStores, ""), "")
	clusters.Put(t, &n)

	t.position.SnapshotAt = 0
	t.position.SnapshotInBucket = ""
	t.position.UrgentIndex = t.index
	return nil
}

// HasFailedBackups reports whether the latest backup of some subject has failed.
func (v View) HasFailedBackups() bool {
	return memdb.First(backupFailures.Scan(v, "id")) != nil
}

// dropBucketClaim makes the bucket read-only.
func (t *entryTx) dropBucketClaim() {
	n := *t.cluster()
	n.LastClaim = ""
	n.ModifyIndex = t.index
	if n.Bucket != nil {
		n.Bucket = new(*n.Bucket)
		n.Bucket.Claim = model.BucketClaim{}
		n.Bucket.IsReadOnly = true
	}
	clusters.Put(t, &n)
}
