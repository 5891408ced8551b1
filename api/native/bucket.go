package native

import (
	"context"
	"time"

	"berth/api"
	"berth/internal/backupstore"
	"berth/model"
)

const probeTimeout = 20 * time.Second

// prepareBucket tries a bucket, and encrypts its secret key.
func prepareBucket(ctx context.Context, v *api.View, b *model.BucketRequest) (*model.Bucket, error) {
	// The state checks the caller too, but only after this server would have connected to the caller's address.
	if err := v.RequireClusterAdmin("choose the bucket of the cluster"); err != nil || b.URL == "" {
		return &model.Bucket{}, err
	}
	if old := v.Cluster().Bucket; old != nil && *b == (model.BucketRequest{URL: old.URL}) { // the client sends back what it has read
		return old, nil
	}
	if v.IsDemo {
		return nil, model.Errorf(model.CodeConflict, "the simulated nodes of the demo have no volumes to back up: start berthd without --demo")
	}
	bucket, err := backupstore.OpenBucket(b.URL, b.AccessKey, b.SecretKey)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if err := backupstore.Probe(ctx, bucket); err != nil { // not CodeUnavailable, after which clients repeat the request
		return nil, model.Errorf(model.CodeConflict, "nothing was changed, because the test of the bucket has failed: %v", err)
	}
	sealed, err := v.Service.Cluster.Seal(model.NewSecret(b.SecretKey))
	return &model.Bucket{URL: b.URL, AccessKey: b.AccessKey, SecretKey: sealed}, err
}
