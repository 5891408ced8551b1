package backupstore

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"

	"berth/model"
)

func TestHungDirectoryIsGivenUp(t *testing.T) {
	root := t.TempDir()
	check(t, ClaimDirectory(t.Context(), root, model.BucketClaim{ID: "1"}))

	synctest.Test(t, func(t *testing.T) {
		hung := make(chan struct{})
		defer close(hung)
		dir := NewDir(root)
		dir.statfs = func(string, *unix.Statfs_t) error {
			<-hung
			return unix.EIO
		}
		store := mountedDir{dir}

		wantError(t, store.Put(t.Context(), "a", nil), model.CodeUnavailable, "isn't responding")

		// berthd is stopping.
		ctx, cancel := context.WithTimeout(t.Context(), hangTimeout/2)
		defer cancel()
		if err := store.Put(ctx, "a", nil); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want the error of the context", err)
		}
	})
}

func TestMountedDir(t *testing.T) {
	root := t.TempDir()
	check(t, ClaimDirectory(t.Context(), root, model.BucketClaim{ID: "1"}))
	testObjectStore(t, mountedDir{NewDir(root)})
}
