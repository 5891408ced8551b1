package imagestore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"berth/internal/message"
	"berth/runtime"
	"berth/runtime/imagearchive"
)

// A document is a JSON file of an image: an index, a manifest or a configuration. Images are hostile input, so the size of
// each document is checked before the document is decoded. The first child of a manifest is its configuration, the other
// children are its layers.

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
		return config, fmt.Errorf("%w: can't parse image config %s: %w", runtime.ErrInvalid, descriptor.Digest, err)
	}
	return config, nil
}

// storedParts returns a handler that lists and checks the parts of an image that this host needs.
func (s *Store) storedParts() images.HandlerFunc {
	store := s.client.ContentStore()
	return images.FilterPlatforms(checkedSizes(store, checkedChildren(store)), hostPlatform)
}

// checkedChildren returns a handler that lists the blobs to which an index or a manifest refers. Each document (index,
// manifest or configuration) is checked once, before the document is decoded for the first time.
func checkedChildren(store content.Store) images.HandlerFunc {
	seen := map[digest.Digest]bool{}
	return func(ctx context.Context, descriptor ocispec.Descriptor) ([]ocispec.Descriptor, error) {
		manifest := images.IsManifestType(descriptor.MediaType)
		if seen[descriptor.Digest] || !manifest && !images.IsIndexType(descriptor.MediaType) {
			return nil, nil
		}

		seen[descriptor.Digest] = true
		if err := checkDocument(ctx, store, descriptor); err != nil {
			return nil, err
		}

		children, err := images.Children(ctx, store, descriptor)
		if err != nil || !manifest {
			return children, err
		}
		return children, errors.Join(checkLayerCount(children[1:]), checkDocument(ctx, store, children[0]))
	}
}

// checkedSizes returns a handler that checks the sizes that an archive gives for its blobs. Without this check, a
// member of a workspace (a tenant) could declare small sizes and exceed the workspace's limit for images.
func checkedSizes(store content.Store, next images.HandlerFunc) images.HandlerFunc {
	return func(ctx context.Context, descriptor ocispec.Descriptor) ([]ocispec.Descriptor, error) {
		info, err := store.Info(ctx, descriptor.Digest)
		if err != nil {
			return nil, err
		}
		if info.Size != descriptor.Size {
			return nil, fmt.Errorf("%w: blob %s is %d bytes, but the image declares %d",
				runtime.ErrInvalid, descriptor.Digest, info.Size, descriptor.Size)
		}
		return next(ctx, descriptor)
	}
}

// maxLayers limits the layers of an image. The kernel mounts at most 500 layers as one file system, and
// Docker makes at most 127.
const maxLayers = 256

func checkLayerCount(layers []ocispec.Descriptor) error {
	if len(layers) > maxLayers {
		return message.Errorf("%w: image has %d layers (max %d)", runtime.ErrInvalid, len(layers), maxLayers).
			Advise("Rebuild it with fewer steps")
	}
	return nil
}

// checkDocument returns an error if a stored document is too large to be decoded.
func checkDocument(ctx context.Context, store content.Store, descriptor ocispec.Descriptor) error {
	info, err := store.Info(ctx, descriptor.Digest)
	if err != nil {
		return err
	}
	if err := imagearchive.CheckSize("blob "+descriptor.Digest.String(), info.Size); err != nil {
		return err
	}

	document, err := content.ReadBlob(ctx, store, descriptor)
	if err != nil {
		return err
	}
	return imagearchive.CheckElements("blob "+descriptor.Digest.String(), document)
}
