package imagestore

import (
	"context"
	"errors"

	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/mount"
	"github.com/containerd/containerd/v2/core/snapshots"

	"berth/runtime"
	"berth/runtime/containerd/connection"
)

// CreateSnapshot calls create, which must create a snapshot on top of parent, the snapshot of the image's top layer.
//
// If parent doesn't exist, as when another tool stored the image, CreateSnapshot unpacks the layers and calls create
// again. If the layers' blobs are missing too, it returns runtime.ErrNotFound. In that case, an image that came from a
// registry is also deleted, so that the next pull fetches the layers.
func (s *Store) CreateSnapshot(
	ctx context.Context, image images.Image, parent string, create func() ([]mount.Mount, error),
) ([]mount.Mount, error) {
	mounts, err := create()
	if !connection.IsNotFound(err) {
		return mounts, err
	}

	err = s.unpackWithLimits(ctx, image)
	if errors.Is(err, runtime.ErrNotFound) && isPulled(image) {
		deleteErr := s.client.ImageService().Delete(ctx, image.Name)
		return nil, errors.Join(err, deleteErr)
	}
	if err == nil {
		// Earlier attempts may have unpacked some of the layers, so check the total too.
		err = s.checkLayerSize(ctx, parent)
	}
	if err != nil {
		// Remove the top layer, so that the next use checks the limits again. Ignore the error, since the layer may
		// never have been unpacked.
		_ = s.client.SnapshotService(Snapshotter).Remove(ctx, parent)
		return nil, err
	}

	return create()
}

// checkLayerSize returns an error if a snapshot and its parents together exceed the limits for one image.
func (s *Store) checkLayerSize(ctx context.Context, key string) error {
	sum, err := s.layerUsage(ctx, key)
	if err != nil {
		return err
	}
	space := diskSpace{max: s.policy.Load().MaxImport}
	return space.checkUnpacked(sum.Size, sum.Inodes)
}

// layerUsage returns the size of a snapshot and its parents.
func (s *Store) layerUsage(ctx context.Context, key string) (sum snapshots.Usage, err error) {
	service := s.client.SnapshotService(Snapshotter)
	for key != "" {
		usage, err := service.Usage(ctx, key)
		if err != nil {
			return sum, err
		}
		sum.Add(usage)

		info, err := service.Stat(ctx, key)
		if err != nil {
			return sum, err
		}
		key = info.Parent
	}
	return sum, nil
}
