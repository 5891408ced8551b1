package native

import (
	"cmp"
	"context"
	"crypto/rand"
	"time"

	"berth/api"
	"berth/backupstore"
	"berth/model"
)

// probeTimeout limits how long testing a bucket can take.
const probeTimeout = 20 * time.Second

// prepareBucket tests the backup bucket in a request and returns the value for UpdateCluster.Bucket. That's nil to keep
// the current bucket, or an empty Bucket to remove it.
func prepareBucket(ctx context.Context, v *api.View, in *model.UpdateClusterRequest) (*model.Bucket, error) {
	if in.Bucket == nil && !in.TakesOverBucket {
		return nil, nil
	}

	// The state also checks the caller, but by then this server would have connected to an address of their choosing.
	if err := v.RequireClusterAdmin("set the cluster's backup bucket"); err != nil {
		return nil, err
	}

	old := cmp.Or(v.Cluster().Bucket, &model.Bucket{})
	b := *cmp.Or(in.Bucket, &model.BucketRequest{URL: old.URL})
	same := b == model.BucketRequest{URL: old.URL} // also if the client sends back what it has read
	switch {
	case b.URL == "" && in.TakesOverBucket:
		return nil, model.Errorf(model.CodeConflict, "no bucket to take over").Advise("Specify one with --bucket")
	case b.URL == "":
		return &model.Bucket{}, nil
	case same && !in.TakesOverBucket:
		return nil, nil
	case v.IsDemo:
		return nil, model.Errorf(model.CodeConflict, "backups aren't available in demo mode").Advise("Start berthd without --demo")
	case same && old.IsDirectory():
		var bucket *model.Bucket
		err := backupstore.UnlessHung(ctx, old.URL, func() (err error) {
			bucket, err = takeOverDirectory(ctx, v.Cluster(), old.URL)
			return err
		})
		if err != nil {
			return nil, err
		}
		return bucket, nil
	case same:
		secret, err := v.Service.Cluster.Open(old.SecretKey)
		if err != nil {
			return nil, err
		}
		b.AccessKey, b.SecretKey = old.AccessKey, secret.Reveal()
	}

	claim, err := testBucket(ctx, v.Cluster(), b, in.TakesOverBucket)
	if err != nil {
		return nil, err
	}

	sealed, err := v.Service.Cluster.Seal(model.NewSecret(b.SecretKey))
	return &model.Bucket{URL: b.URL, AccessKey: b.AccessKey, SecretKey: sealed, Claim: claim}, err
}

// takeOverDirectory returns the cluster's backup directory with a new claim. The directory can be on a new, empty disk.
func takeOverDirectory(ctx context.Context, c *model.Cluster, dir string) (*model.Bucket, error) {
	if err := backupstore.CheckMounted(dir, "/"); err != nil {
		return nil, err
	}
	stored, err := backupstore.ReadClaim(ctx, backupstore.NewDir(dir))
	if err != nil {
		return nil, model.Errorf(model.CodeConflict, "can't read backup directory %s: %v", dir, err)
	}

	claim := model.BucketClaim{ID: rand.Text(), Cluster: c.ID, Replaces: stored.ID}
	switch {
	case stored.ID == "":
		if err := backupstore.ClaimDirectory(ctx, dir, claim); err != nil {
			return nil, model.Errorf(model.CodeConflict, "can't write to backup directory %s: %v", dir, err)
		}
	case stored.Cluster != c.ID:
		return nil, model.Errorf(model.CodeConflict, "backup directory %s belongs to another cluster", dir).
			Advise("Mount this cluster's disk there, or set backups.dir to a different directory")
	}
	return &model.Bucket{URL: dir, Claim: claim}, nil
}

// testBucket checks that the cluster can use a bucket, and returns the claim to use it with. The claim is only stored
// with the cluster's first write to the bucket, so a rejected request leaves the bucket unchanged.
func testBucket(ctx context.Context, c *model.Cluster, b model.BucketRequest, takesOver bool) (none model.BucketClaim, _ error) {
	bucket, err := backupstore.OpenBucket(b.URL, b.AccessKey, b.SecretKey)
	if err != nil {
		return none, err
	}

	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	claim := model.BucketClaim{ID: cmp.Or(c.LastClaim, rand.Text()), Cluster: c.ID}
	stored, err := backupstore.ReadClaim(ctx, bucket)
	switch {
	case err != nil, stored.ID == "", stored.ID == claim.ID:
	case stored.Cluster != c.ID:
		return none, model.Errorf(model.CodeConflict, "bucket %s belongs to another cluster", b.URL).
			Advise("Use a different bucket or prefix, or restore that cluster with berthd restore")
	case !takesOver:
		return none, model.Errorf(model.CodeConflict, "bucket %s belongs to another copy of this cluster", b.URL).
			Advise("If this cluster is replacing that copy, add --take-over")
	default:
		claim.ID, claim.Replaces = rand.Text(), stored.ID
	}

	if err == nil {
		err = backupstore.Probe(ctx, bucket)
	}
	if err != nil { // not CodeUnavailable, after which clients repeat the request
		return none, model.Errorf(model.CodeConflict, "bucket test failed, so nothing was changed: %v", err)
	}
	return claim, nil
}
