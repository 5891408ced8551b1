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

// dropBucketClaim makes the bucket read-only.
func (t *entryTx) dropBucketClaim() {
	n := *t.cluster()
	n.LastClaim, n.ModifyIndex = "", t.index
	if n.Bucket != nil {
		n.Bucket = new(*n.Bucket)
		n.Bucket.Claim, n.Bucket.IsReadOnly = model.BucketClaim{}, true
	}
	clusters.Put(t, &n)
}
