package backupstore

import (
	"context"
	"encoding/json"
	"errors"
	"sync/atomic"
	"time"

	"berth/internal/message"
	"berth/model"
)

const (
	// claimObject isn't encrypted, so that a cluster with another key recognizes a foreign bucket too.
	claimObject = "owner"
	// claimLifetime is how long Put relies on a check of the claim.
	claimLifetime = 2 * time.Second
)

// ErrNotOwner reports that a cluster may only read its bucket.
var ErrNotOwner = errors.New("bucket is owned by another cluster")

// ReadClaim returns the claim of a store's owner; zero: there is none.
func ReadClaim(ctx context.Context, store model.ObjectStore) (claim model.BucketClaim, err error) {
	data, err := store.Get(ctx, claimObject)
	if model.CodeOf(err) == model.CodeNotFound {
		return claim, nil
	}
	if err == nil && json.Unmarshal(data, &claim) != nil {
		err = message.Errorf("bucket object %q is corrupt", claimObject).Advise("Delete that object")
	}
	return claim, err
}

// ownedStore changes a store only while the store has its claim. Put, Delete and Sync fail with ErrNotOwner otherwise.
type ownedStore struct {
	model.ObjectStore
	claim     model.BucketClaim
	checkedAt atomic.Pointer[time.Time]
}

func (s *ownedStore) Put(ctx context.Context, name string, data []byte) error {
	if at := s.checkedAt.Load(); at == nil || time.Since(*at) > claimLifetime {
		if err := s.checkClaim(ctx); err != nil {
			return err
		}
	}
	return s.ObjectStore.Put(ctx, name, data)
}

func (s *ownedStore) Delete(ctx context.Context, names ...string) error {
	if err := s.checkClaim(ctx); err != nil {
		return err
	}
	return s.ObjectStore.Delete(ctx, names...)
}

func (s *ownedStore) Sync(ctx context.Context) error {
	if err := s.checkClaim(ctx); err != nil {
		return err
	}
	return s.ObjectStore.Sync(ctx)
}

// checkClaim also writes the claim to a store without an owner, and completes a takeover.
func (s *ownedStore) checkClaim(ctx context.Context) error {
	if s.claim.ID == "" {
		return ErrNotOwner
	}

	began := time.Now()
	switch stored, err := ReadClaim(ctx, s.ObjectStore); {
	case err != nil:
		return err
	case stored.ID == "" || stored.ID == s.claim.Replaces:
		if err := s.ObjectStore.Put(ctx, claimObject, must(json.Marshal(s.claim))); err != nil {
			return err
		}
	case stored.ID != s.claim.ID:
		return ErrNotOwner
	}

	s.checkedAt.Store(&began)
	return nil
}
