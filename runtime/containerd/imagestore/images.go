package imagestore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/leases"
	"github.com/containerd/containerd/v2/core/mount"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/containerd/errdefs"
	"github.com/containerd/platforms"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"berth/runtime"
	"berth/runtime/containerd/connection"
)

// hostPlatform matches the platform of this host. Images for other platforms are ignored.
var hostPlatform = platforms.Default()

// Images implements runtime.Runtime.
func (s *Store) Images(ctx context.Context) ([]runtime.Image, error) {
	stored, err := s.client.ImageService().List(ctx)
	if err != nil {
		return nil, s.client.WrapError(err, "list images")
	}
	list := make([]runtime.Image, 0, len(stored))
	for _, image := range stored {
		described, err := s.describeImage(ctx, image)
		if err != nil && !errdefs.IsNotFound(err) { // the image is being removed
			return nil, s.client.WrapError(err, "size of image %s", image.Name)
		}
		list = append(list, described)
	}
	return list, nil
}

// describeImage returns the description of an image. If the size can't be read, the other fields
// are set in addition to the error.
func (s *Store) describeImage(ctx context.Context, image images.Image) (runtime.Image, error) {
	size, err := image.Size(ctx, s.client.ContentStore(), hostPlatform)
	// Error ignored: an imported image has no labelPulled and gets the zero time.
	pulled, _ := time.Parse(time.RFC3339, image.Labels[labelPulled])
	return runtime.Image{Reference: image.Name, Digest: image.Target.Digest.String(),
		Size: size, Pulled: pulled.UTC(), StaysUntilUsed: image.Labels[labelStays] != ""}, err
}

// RemoveImage implements runtime.Runtime. When RemoveImage returns, the content that no other image
// uses is deleted. To delete millions of files takes minutes, during which other containers can start.
func (s *Store) RemoveImage(ctx context.Context, reference string) error {
	if err := s.removeImageName(ctx, reference); err != nil {
		return err
	}
	s.collectGarbage(ctx)
	return nil
}

// collectGarbage waits until containerd's garbage collector has deleted all content without references.
func (s *Store) collectGarbage(ctx context.Context) {
	manager := s.client.LeasesService()
	lease, err := manager.Create(ctx, leases.WithRandomID(), leases.WithExpiration(time.Minute))
	if err == nil {
		err = manager.Delete(ctx, lease, leases.SynchronousDelete)
	}
	if err != nil {
		s.cfg.Log.Warn("the content of removed images is deleted later", "error", err)
	}
}

func (s *Store) removeImageName(ctx context.Context, reference string) error {
	s.removal.Lock()
	defer s.removal.Unlock()
	if _, err := s.client.ImageService().Get(ctx, reference); err != nil {
		return s.client.WrapError(err, "image %s", reference)
	}
	users, err := s.client.ContainerService().List(ctx, fmt.Sprintf("image==%q", reference))
	if err != nil {
		return s.client.WrapError(err, "list the containers of image %s", reference)
	}
	if len(users) > 0 {
		return fmt.Errorf("image %s: container %s uses the image (%d containers in total); delete the containers first: %w",
			reference, users[0].ID, len(users), runtime.ErrInUse)
	}
	return s.client.WrapError(s.client.ImageService().Delete(ctx, reference), "remove image %s", reference)
}

// CreateSnapshot calls create, which must create a snapshot on top of the image's layers. parent is the key of their
// snapshot. If the layers aren't unpacked, because another program has stored the image, CreateSnapshot unpacks them
// first. If the layers are missing too, the error is ErrNotFound, and the record of a pulled image is deleted, so that
// the next pull fetches the layers.
func (s *Store) CreateSnapshot(ctx context.Context, image images.Image, parent string, create func() ([]mount.Mount, error)) ([]mount.Mount, error) {
	mounts, err := create()
	if !connection.IsNotFound(err) {
		return mounts, err
	}
	err = s.unpackWithLimits(ctx, image)
	if errors.Is(err, runtime.ErrNotFound) && image.Labels[labelPulled] != "" {
		return nil, errors.Join(err, s.client.ImageService().Delete(ctx, image.Name))
	}
	if err == nil {
		err = s.checkLayerSize(ctx, parent) // earlier attempts may have unpacked some layers
	}
	if err != nil {
		_ = s.client.SnapshotService(Snapshotter).Remove(ctx, parent) // so that the next use checks again; fails if the layer wasn't unpacked
		return nil, err
	}
	return create()
}

// checkLayerSize returns an error if a snapshot and its parents are larger than an image may be.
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

// unpack unpacks an image whose layers are stored. The error is ErrNotFound if a layer is missing.
func (s *Store) unpack(ctx context.Context, image images.Image) error {
	return s.unpackLayers(ctx, image, s.client.DiffService(), func(ctx context.Context, layer ocispec.Descriptor) error {
		_, err := s.client.ContentStore().Info(ctx, layer.Digest)
		return s.client.WrapError(err, "layer %s of image %s", layer.Digest, image.Name)
	})
}

// ReadConfig returns the configuration of an image for this host.
func (s *Store) ReadConfig(ctx context.Context, image images.Image) (config ocispec.Image, err error) {
	store := s.client.ContentStore()
	// Another program may have stored the image, without the limits of an import.
	if err := images.Walk(ctx, images.FilterPlatforms(checkedChildren(store), hostPlatform), image.Target); err != nil {
		return config, err
	}
	descriptor, err := image.Config(ctx, store, hostPlatform)
	if err != nil {
		return config, err
	}
	return s.decodeConfig(ctx, descriptor)
}

// decodeConfig reads a stored configuration of an image. checkDocument must have checked the configuration.
func (s *Store) decodeConfig(ctx context.Context, descriptor ocispec.Descriptor) (config ocispec.Image, err error) {
	blob, err := content.ReadBlob(ctx, s.client.ContentStore(), descriptor)
	if err != nil {
		return config, err
	}
	if err := json.Unmarshal(blob, &config); err != nil {
		return config, fmt.Errorf("%w: its configuration %s can't be read: %w", runtime.ErrInvalid, descriptor.Digest, err)
	}
	return config, nil
}
