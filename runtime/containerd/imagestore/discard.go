package imagestore

import (
	"context"
	"strings"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/opencontainers/go-digest"

	"berth/runtime/containerd/connection"
)

// layerLabel is the prefix of the manifest labels that protect layers from containerd's garbage collector.
const layerLabel = "containerd.io/gc.ref.content.l."

// DiscardLayers implements runtime.Puller. It frees disk space by deleting the compressed layers of pulled images,
// since containers need only the unpacked files. Imported images keep their layers, because they may not exist in any
// registry.
func (s *Store) DiscardLayers(ctx context.Context) error {
	discarded, err := s.unprotectLayers(ctx)
	if err != nil {
		return s.client.WrapError(err, "discard compressed layers")
	}
	if discarded {
		s.collectGarbage(ctx)
	}
	return nil
}

// unprotectLayers removes the layer labels from the manifests of pulled images. A manifest that also belongs to an
// imported image keeps its labels. changed reports whether any labels were removed.
func (s *Store) unprotectLayers(ctx context.Context) (changed bool, err error) {
	s.namesMu.Lock() // an import holds this lock while it labels and names an image
	defer s.namesMu.Unlock()

	// Find the manifests that still protect their layers.
	store := s.client.ContentStore()
	protecting := map[digest.Digest]content.Info{}
	const hasFirstLayer = `labels."` + layerLabel + `0"` // in containerd's filter syntax
	err = store.Walk(ctx, func(manifest content.Info) error {
		protecting[manifest.Digest] = manifest
		return nil
	}, hasFirstLayer)
	if err != nil || len(protecting) == 0 {
		return false, err
	}

	stored, err := s.client.ImageService().List(ctx)
	if err != nil {
		return false, err
	}

	// Note which indexes and manifests belong to pulled images, and which to imported ones. Some belong to both.
	inPulled := map[digest.Digest]bool{}
	inImported := map[digest.Digest]bool{}
	for _, image := range stored {
		for part := range localParts(ctx, store, image, images.IsIndexType) {
			if isPulled(image) {
				inPulled[part.Digest] = true
			} else {
				inImported[part.Digest] = true
			}
		}
	}

	for manifestDigest, manifest := range protecting {
		// Keep the layers unless only pulled images use them, because only those can be fetched again.
		if !inPulled[manifestDigest] || inImported[manifestDigest] {
			continue
		}

		var labels []string
		for label := range manifest.Labels {
			if strings.HasPrefix(label, layerLabel) {
				labels = append(labels, "labels."+label)
			}
		}

		// Updating labels without giving them values removes them.
		_, err := store.Update(ctx, content.Info{Digest: manifestDigest}, labels...)
		if connection.IgnoreNotFound(err) != nil {
			return changed, err
		}
		changed = true
	}
	return changed, nil
}
