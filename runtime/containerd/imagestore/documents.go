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

// A document is one of an image's JSON files: an index, a manifest or a config. Images are untrusted, so each
// document's size is checked before it's decoded. A manifest's first child is its config, and the rest are its layers.

// ReadConfig returns an image's config for this node's platform.
func (s *Store) ReadConfig(ctx context.Context, image images.Image) (config ocispec.Image, err error) {
	// Another tool may have stored the image without the checks that an import makes.
	store := s.client.ContentStore()
	checkDocuments := images.FilterPlatforms(checkedChildren(store), hostPlatform)
	if err := images.Walk(ctx, checkDocuments, image.Target); err != nil {
		return config, err
	}

	descriptor, err := image.Config(ctx, store, hostPlatform)
	if err != nil {
		return config, err
	}
	return s.decodeConfig(ctx, descriptor)
}

// decodeConfig reads and decodes a stored image config, which must already have passed checkDocument.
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

// storedParts returns a handler for images.Walk that visits an image's blobs for this node's platform. The walk fails
// if a blob is missing, isn't the declared size, or is a document that's too large to decode.
func (s *Store) storedParts() images.HandlerFunc {
	store := s.client.ContentStore()
	checked := checkedSizes(store, checkedChildren(store))
	return images.FilterPlatforms(checked, hostPlatform)
}

// checkedChildren returns a handler that lists the blobs that an index or manifest refers to. It checks each document
// once, before it's first decoded.
func checkedChildren(store content.Store) images.HandlerFunc {
	seen := map[digest.Digest]bool{}
	return func(ctx context.Context, descriptor ocispec.Descriptor) ([]ocispec.Descriptor, error) {
		if seen[descriptor.Digest] || !hasChildren(descriptor.MediaType) {
			return nil, nil
		}

		seen[descriptor.Digest] = true
		if err := checkDocument(ctx, store, descriptor); err != nil {
			return nil, err
		}

		children, err := images.Children(ctx, store, descriptor)
		if err != nil || !images.IsManifestType(descriptor.MediaType) {
			return children, err
		}

		// Report problems with the layers and the config together.
		config := children[0]
		layers := children[1:]
		return children, errors.Join(checkLayerCount(layers), checkDocument(ctx, store, config))
	}
}

// checkedSizes returns a handler that verifies the size an archive declares for each blob, and then calls next.
// Otherwise, a user could get around their workspace's image quota by declaring small sizes.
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

// maxLayers is the most layers an image may have. The kernel can mount at most 500 as one filesystem, and Docker
// builds at most 127.
const maxLayers = 256

func checkLayerCount(layers []ocispec.Descriptor) error {
	if len(layers) > maxLayers {
		return message.Errorf("%w: image has %d layers (max %d)", runtime.ErrInvalid, len(layers), maxLayers).
			Advise("Rebuild it with fewer steps")
	}
	return nil
}

// checkDocument returns an error if a stored document is too large to decode safely.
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
