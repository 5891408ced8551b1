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

// Only one cluster at a time may modify a backup bucket. That cluster, the owner, identifies itself by storing a small
// JSON object in the bucket, called its claim.

const (
	// claimObject is the object that records which cluster owns the store. It isn't encrypted, so a cluster with a
	// different key can still tell that the bucket is taken.
	claimObject = "owner"
	// claimLifetime is how long Put trusts a successful check of the claim.
	claimLifetime = 2 * time.Second
)

// ErrNotOwner reports that a cluster can read its bucket, but isn't allowed to modify it.
var ErrNotOwner = errors.New("bucket is owned by another cluster")

// ReadClaim returns the claim of the cluster that owns a store, or the zero value if the store has no owner.
func ReadClaim(ctx context.Context, store model.ObjectStore) (claim model.BucketClaim, err error) {
	data, err := store.Get(ctx, claimObject)
	if model.CodeOf(err) == model.CodeNotFound {
		return claim, nil
	}
	if err != nil {
		return claim, err
	}

	if err := json.Unmarshal(data, &claim); err != nil {
		return claim, message.Errorf("bucket object %q is corrupt", claimObject).Advise("Delete that object")
	}
	return claim, nil
}

// ownedStore only modifies a store while this cluster owns it. Otherwise, Put, Delete and Sync return ErrNotOwner.
type ownedStore struct {
	model.ObjectStore
	claim     model.BucketClaim         // this cluster's claim; its ID is empty if the cluster only reads the store
	checkedAt atomic.Pointer[time.Time] // when the last successful checkClaim started, or nil if there was none
}

func (s *ownedStore) Put(ctx context.Context, name string, data []byte) error {
	checkedAt := s.checkedAt.Load()
	if checkedAt == nil || time.Since(*checkedAt) > claimLifetime {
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

// checkClaim returns ErrNotOwner if another cluster owns the store. If the store has no owner, or still has the claim
// that this cluster is taking over from, checkClaim writes this cluster's claim.
func (s *ownedStore) checkClaim(ctx context.Context) error {
	readOnly := s.claim.ID == ""
	if readOnly {
		return ErrNotOwner
	}

	start := time.Now()
	stored, err := ReadClaim(ctx, s.ObjectStore)
	if err != nil {
		return err
	}

	unowned := stored.ID == ""
	switch {
	case unowned || stored.ID == s.claim.Replaces:
		data := must(json.Marshal(s.claim))
		if err := s.ObjectStore.Put(ctx, claimObject, data); err != nil {
			return err
		}
	case stored.ID != s.claim.ID:
		return ErrNotOwner
	}

	s.checkedAt.Store(&start)
	return nil
}
