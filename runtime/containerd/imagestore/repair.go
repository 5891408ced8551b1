package imagestore

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/containerd/containerd/v2/core/diff"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/google/uuid"
	"golang.org/x/sys/unix"

	"berth/internal/durablefile"
	"berth/runtime"
	"berth/runtime/containerd/connection"
)

// repairLayers finds the layers of an image whose unpacked files were damaged on disk, and unpacks them again from
// their blobs. ctx must carry a containerd lease, to protect the scratch snapshots from garbage collection.
func (s *Store) repairLayers(ctx context.Context, image images.Image, applier diff.Applier, fetch fetchFunc) error {
	layers, err := s.readLayers(ctx, image)
	if err != nil {
		return err
	}

	for _, layer := range layers {
		damaged, err := s.isDamaged(ctx, layer, runtime.CheckQuick)
		if err != nil {
			// "Not found" means that this layer and those above it aren't unpacked yet, so there's nothing to repair.
			return connection.IgnoreNotFound(err)
		}
		if !damaged {
			continue
		}

		s.cfg.Log.Warn("image layer is damaged; repairing it", "image", image.Name, "layer", layer.blob.Digest)

		// The blob may be damaged too. If so, checkBlob deletes it, so that fetch doesn't reuse it.
		if err := s.checkBlob(ctx, layer.blob); connection.IgnoreNotFound(err) != nil {
			return err
		}
		if err := fetch(ctx, layer.blob); err != nil {
			return err
		}

		if err := s.replaceFiles(ctx, layer, applier); err != nil {
			return fmt.Errorf("repair layer %s: %w", layer.blob.Digest, err)
		}
		s.cfg.Log.Info("repaired image layer", "image", image.Name, "layer", layer.blob.Digest)
	}
	return nil
}

// replaceFiles unpacks a layer into a scratch snapshot, and swaps that snapshot's directory with the damaged one.
// Deleting the damaged snapshot instead would mean deleting every layer and container on top of it.
func (s *Store) replaceFiles(ctx context.Context, layer imageLayer, applier diff.Applier) error {
	unlock, err := s.layerLocks.Lock(ctx, layer.snapshot)
	if err != nil {
		return err
	}
	defer unlock()

	info, damagedDir, err := s.findLayer(ctx, layer)
	if err != nil {
		return err
	}

	scratch := "repair-" + uuid.NewString()
	mounts, err := s.snapshotter().Prepare(ctx, scratch, info.Parent)
	if err != nil {
		return err
	}

	applied, err := applier.Apply(ctx, layer.blob, mounts)
	if err != nil {
		return err
	}
	if applied.Digest != layer.diffID { // an image can falsely claim to contain another image's layer
		return fmt.Errorf("%w: layer doesn't match the image config", runtime.ErrInvalid)
	}

	freshDir := writableDir(mounts[0])
	sums, err := syncAndSum(ctx, freshDir)
	if err != nil {
		return err
	}
	if err := swapDirs(freshDir, damagedDir); err != nil {
		return err
	}

	s.cfg.Repaired()

	// The swap has happened, so finish the bookkeeping even if ctx is canceled. The scratch snapshot now holds the old
	// files.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaseDeleteTimeout)
	defer cancel()

	if err := s.keepWhileMounted(ctx, scratch); err != nil {
		return err
	}
	return s.snapshotter().setLabels(ctx, layer.snapshot, sums)
}

// swapDirs atomically and durably exchanges two directories. It creates damaged first if it's missing.
func swapDirs(fresh, damaged string) error {
	if err := os.MkdirAll(damaged, 0o700); err != nil {
		return err
	}
	if err := unix.Renameat2(unix.AT_FDCWD, fresh, unix.AT_FDCWD, damaged, unix.RENAME_EXCHANGE); err != nil {
		return &os.LinkError{Op: "swap", Old: fresh, New: damaged, Err: err}
	}
	return durablefile.SyncDir(filepath.Dir(damaged))
}

// keepWhileMounted protects a snapshot from garbage collection until all existing containers are deleted, because
// their mounts may still use its files. It does so by labeling every uncommitted snapshot, which includes each
// container's, with a reference to key.
func (s *Store) keepWhileMounted(ctx context.Context, key string) error {
	reference := map[string]string{"containerd.io/gc.ref.snapshot." + Snapshotter + "/" + key: key}
	return s.snapshotter().Walk(ctx, func(ctx context.Context, info snapshots.Info) error {
		if info.Kind == snapshots.KindCommitted {
			return nil
		}
		return s.snapshotter().setLabels(ctx, info.Name, reference)
	})
}
