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

// A cluster can keep its backups in a bucket or in a directory. Only one cluster may write there, so the bucket stores
// a claim: a record with a random ID that identifies its owner. The cluster's ID isn't enough, because a restored copy
// of a cluster has the same one. To take over a bucket is to replace another copy's claim with a new one.

// probeTimeout limits how long testing a bucket can take.
const probeTimeout = 20 * time.Second

// prepareBucket tests the backup bucket in a request and returns the value for state.UpdateCluster.Bucket: the new
// bucket, nil to keep the current one, or an empty Bucket to remove it.
func prepareBucket(ctx context.Context, v *api.View, in *model.UpdateClusterRequest) (*model.Bucket, error) {
	if in.Bucket == nil && !in.TakesOverBucket {
		return nil, nil
	}

	// The state checks the caller's role too, but only after this server has connected to an address of the caller's
	// choosing.
	if err := v.RequireClusterAdmin("set the cluster's backup bucket"); err != nil {
		return nil, err
	}

	configured := v.Cluster().Bucket
	if configured == nil {
		configured = &model.Bucket{}
	}

	// A client that reads the settings and sends them back includes the current URL, but no keys. Treat that the same
	// as a request without a bucket.
	unchanged := model.BucketRequest{URL: configured.URL}
	req := unchanged
	if in.Bucket != nil {
		req = *in.Bucket
	}

	if req.URL == "" {
		if in.TakesOverBucket {
			return nil, model.Errorf(model.CodeConflict, "no bucket to take over").Advise("Specify one with --bucket")
		}
		return &model.Bucket{}, nil // remove the bucket
	}
	if req == unchanged && !in.TakesOverBucket {
		return nil, nil // keep the bucket
	}
	if v.IsDemo {
		return nil, model.Errorf(model.CodeConflict, "backups aren't available in demo mode").
			Advise("Start berthd without --demo")
	}

	if req == unchanged {
		return takeOverConfiguredBucket(ctx, v, configured)
	}
	return testAndSealBucket(ctx, v, req, in.TakesOverBucket)
}

// takeOverConfiguredBucket takes over the bucket or directory that's already in the cluster's settings.
func takeOverConfiguredBucket(ctx context.Context, v *api.View, configured *model.Bucket) (*model.Bucket, error) {
	if configured.IsDirectory() {
		// UnlessHung gives up if the directory's file system doesn't respond.
		var bucket *model.Bucket
		err := backupstore.UnlessHung(ctx, configured.URL, func() (err error) {
			bucket, err = takeOverDirectory(ctx, v.Cluster(), configured.URL)
			return err
		})
		if err != nil {
			return nil, err
		}
		return bucket, nil
	}

	// The request has no keys, so decrypt and use the stored ones.
	secret, err := v.Service.Cluster.Open(configured.SecretKey)
	if err != nil {
		return nil, err
	}
	req := model.BucketRequest{URL: configured.URL, AccessKey: configured.AccessKey, SecretKey: secret.Reveal()}
	return testAndSealBucket(ctx, v, req, true /* takesOver */)
}

// testAndSealBucket tests a bucket, and returns it with the cluster's claim and an encrypted (sealed) secret key.
func testAndSealBucket(ctx context.Context, v *api.View, req model.BucketRequest, takesOver bool) (
	*model.Bucket, error,
) {
	claim, err := testBucket(ctx, v.Cluster(), req, takesOver)
	if err != nil {
		return nil, err
	}

	sealed, err := v.Service.Cluster.Seal(model.NewSecret(req.SecretKey))
	return &model.Bucket{URL: req.URL, AccessKey: req.AccessKey, SecretKey: sealed, Claim: claim}, err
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
	case stored.ID == "": // nobody has claimed the directory yet
		if err := backupstore.ClaimDirectory(ctx, dir, claim); err != nil {
			return nil, model.Errorf(model.CodeConflict, "can't write to backup directory %s: %v", dir, err)
		}
	case stored.Cluster != c.ID:
		return nil, model.Errorf(model.CodeConflict, "backup directory %s belongs to another cluster", dir).
			Advise("Mount this cluster's disk there, or set backups.dir to a different directory")
	}
	return &model.Bucket{URL: dir, Claim: claim}, nil
}

// testBucket checks that the cluster can use a bucket, and returns the cluster's claim on it. The claim isn't stored
// until the cluster's first write to the bucket, so a rejected request leaves the bucket unchanged.
func testBucket(ctx context.Context, c *model.Cluster, req model.BucketRequest, takesOver bool) (
	model.BucketClaim, error,
) {
	var none model.BucketClaim
	failed := func(err error) error {
		// This isn't CodeUnavailable, because clients would retry the request.
		return model.Errorf(model.CodeConflict, "bucket test failed, so nothing was changed: %v", err)
	}

	bucket, err := backupstore.OpenBucket(req.URL, req.AccessKey, req.SecretKey)
	if err != nil {
		return none, err
	}

	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	// Reusing the last claim lets the cluster return to a bucket that it used before.
	claim := model.BucketClaim{ID: cmp.Or(c.LastClaim, rand.Text()), Cluster: c.ID}
	stored, err := backupstore.ReadClaim(ctx, bucket)
	if err != nil {
		return none, failed(err)
	}

	claimedByOther := stored.ID != "" && stored.ID != claim.ID
	if claimedByOther {
		if stored.Cluster != c.ID {
			return none, model.Errorf(model.CodeConflict, "bucket %s belongs to another cluster", req.URL).
				Advise("Use a different bucket or prefix, or restore that cluster with berthd restore")
		}
		if !takesOver {
			return none, model.Errorf(model.CodeConflict, "bucket %s belongs to another copy of this cluster", req.URL).
				Advise("If this cluster is replacing that copy, add --take-over")
		}
		claim.ID = rand.Text()
		claim.Replaces = stored.ID
	}

	if err := backupstore.Probe(ctx, bucket); err != nil {
		return none, failed(err)
	}
	return claim, nil
}
