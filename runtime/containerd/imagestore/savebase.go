package imagestore

import (
	"context"

	"github.com/containerd/containerd/v2/core/diff"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/leases"
	"github.com/containerd/containerd/v2/core/mount"
	"github.com/containerd/containerd/v2/pkg/labels"
	"github.com/google/uuid"
	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/identity"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"berth/runtime"
	"berth/runtime/containerd/registry"
)

// Saving a container as an image adds one layer to the image that the container was created from, called the base.
// This file prepares the base, so that every layer of the new image is stored as a blob that other nodes can copy.

// maxBaseLayers is the most layers that a saved image inherits from its base. Each save adds a layer, so a base with
// more than this is flattened.
const maxBaseLayers = 126

// baseImage is the image to which a save adds a layer.
type baseImage struct {
	config   ocispec.Image
	layers   []ocispec.Descriptor
	snapshot string        // name of the top layer's snapshot, before any flattening
	files    []mount.Mount // read-only view of all layers combined
}

// leaseBase reads an image, and adds its layers and their unpacked files to the containerd lease in ctx. The lease
// protects them from garbage collection, even if the image is removed during the save.
func (s *Store) leaseBase(ctx context.Context, image images.Image) (*baseImage, error) {
	config, err := s.ReadConfig(ctx, image)
	if err != nil {
		return nil, err
	}

	manifest, err := images.Manifest(ctx, s.client.ContentStore(), image.Target, hostPlatform)
	if err != nil {
		return nil, err
	}

	base := &baseImage{config: config}
	for _, layer := range manifest.Layers {
		base.layers = append(base.layers, registry.PlainDescriptor(layer))
		if err := s.leaseBlob(ctx, layer); err != nil {
			return nil, err
		}
	}

	// Creating a view of the top layer's snapshot adds the view to the lease, which protects all the snapshots below.
	base.snapshot = identity.ChainID(config.RootFS.DiffIDs).String()
	base.files, err = s.client.SnapshotService(Snapshotter).View(ctx, "save-"+uuid.NewString(), base.snapshot)
	return base, err
}

// leaseBlob adds a blob to ctx's lease. The blob doesn't have to exist yet.
func (s *Store) leaseBlob(ctx context.Context, blob ocispec.Descriptor) error {
	lease, _ := leases.FromContext(ctx)
	resource := leases.Resource{ID: blob.Digest.String(), Type: "content"}
	err := s.client.LeasesService().AddResource(ctx, leases.Lease{ID: lease}, resource)
	return s.client.WrapError(err, "protect blob %s", blob.Digest)
}

// completeBase makes sure that this node has a blob for each of the base's layers. It prefers the original layers,
// because other images may share them. If the source no longer has them, or there are too many, completeBase flattens
// them into a single layer that contains all the files.
func (s *Store) completeBase(
	ctx context.Context, base *baseImage, source runtime.ImageSource, space *importSpace,
) error {
	watched, stop := space.disk.watch(ctx)
	defer stop()

	if len(base.layers) <= maxBaseLayers {
		err := s.fetchMissingLayers(watched, base.layers, source)
		// Stop on success, cancellation or an exceeded disk limit. Any other failure falls back to flattening.
		if err == nil || watched.Err() != nil {
			return limitOrError(ctx, watched, err)
		}
		s.cfg.Log.Warn("failed to refetch discarded layers; the saved image will use a flattened layer instead",
			"image", source.Reference, "error", err)
	}

	err := s.flatten(watched, base)
	return limitOrError(ctx, watched, s.client.WrapError(err, "flatten image"))
}

// fetchMissingLayers fetches the layers that DiscardLayers deleted, that a pull skipped, or that are damaged.
func (s *Store) fetchMissingLayers(ctx context.Context, layers []ocispec.Descriptor, source runtime.ImageSource) error {
	var missing []ocispec.Descriptor
	for _, layer := range layers {
		if err := s.checkLayerBlob(ctx, layer); err != nil {
			missing = append(missing, layer)
		}
	}
	if len(missing) == 0 {
		return nil
	}

	remote, err := s.policy.Load().Registries.Open(ctx, source)
	if err != nil {
		return err
	}
	defer remote.Close()

	for _, layer := range missing {
		ignoreProgress := func(int64) {}
		if err := remote.Fetch(ctx, s.contentStore(), layer, ignoreProgress); err != nil {
			return err
		}
	}
	return nil
}

// flatten replaces the base's layers with a single one, by diffing its unpacked files against an empty directory.
func (s *Store) flatten(ctx context.Context, base *baseImage) error {
	mediaType := diff.WithMediaType(ocispec.MediaTypeImageLayerZstd)
	layer, err := s.client.DiffService().Compare(ctx, nil, base.files, mediaType)
	if err != nil {
		return err
	}

	info, err := s.client.ContentStore().Info(ctx, layer.Digest)
	if err != nil {
		return err
	}

	diffID, err := digest.Parse(info.Labels[labels.LabelUncompressed])
	if err != nil {
		return err
	}

	base.layers = []ocispec.Descriptor{registry.PlainDescriptor(layer)}
	base.config.RootFS.DiffIDs = []digest.Digest{diffID}
	base.config.History = nil
	return nil
}
