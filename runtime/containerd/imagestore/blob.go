package imagestore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"berth/model/oci"
	"berth/runtime"
)

// ReadBlob implements runtime.Puller. It returns up to oci.MaxBlobPart bytes of a blob, starting at offset. Other nodes
// use it to copy images. The blob can belong to a stored image or to an unfinished one, which is still being pulled.
func (s *Store) ReadBlob(ctx context.Context, blob oci.Blob, offset int64) (oci.BlobPart, error) {
	errNotFound := fmt.Errorf("%w: blob %.80q of image %.80q", runtime.ErrNotFound, blob.Digest, blob.Image)
	found, err := s.findBlob(ctx, blob)
	if err != nil {
		return oci.BlobPart{}, s.client.WrapError(err, "look up blob %.80q", blob.Digest)
	}

	// found has no digest if the blob isn't in a stored image. In that case, try the image's pull in progress, if any.
	unfinished := s.findUnfinished(blob)
	if found.Digest == "" && unfinished != nil {
		found = unfinished.parts[digest.Digest(blob.Digest)]
	}
	if found.Digest == "" || offset < 0 || offset > found.Size {
		return oci.BlobPart{}, errNotFound
	}

	reader, err := s.client.ContentStore().ReaderAt(ctx, found)
	if err != nil {
		if unfinished != nil { // the blob may still be downloading
			return unfinished.read(ctx, found, offset)
		}
		return oci.BlobPart{}, fmt.Errorf("%w: %w", errNotFound, err) // the blob was deleted
	}
	defer reader.Close()

	data := make([]byte, min(oci.MaxBlobPart, found.Size-offset))
	if _, err := reader.ReadAt(data, offset); err != nil && !errors.Is(err, io.EOF) {
		return oci.BlobPart{}, s.client.WrapError(err, "read blob %.80q", blob.Digest)
	}
	return oci.BlobPart{MediaType: found.MediaType, Size: found.Size, Data: data}, nil
}

// findBlob returns a blob's descriptor. The descriptor is empty if the image blob.Image isn't stored or doesn't
// contain the blob.
func (s *Store) findBlob(ctx context.Context, blob oci.Blob) (ocispec.Descriptor, error) {
	local, err := s.client.ImageService().List(ctx, fmt.Sprintf("target.digest==%q", blob.Image))
	if err != nil || len(local) == 0 {
		return ocispec.Descriptor{}, err
	}

	for part := range localParts(ctx, s.client.ContentStore(), local[0], hasChildren) {
		if part.Digest.String() == blob.Digest {
			return part, nil
		}
	}
	return ocispec.Descriptor{}, nil
}

// hasChildren reports whether blobs of this media type refer to other blobs.
func hasChildren(mediaType string) bool {
	return images.IsIndexType(mediaType) || images.IsManifestType(mediaType)
}

// localParts yields an image's descriptors in breadth-first order, starting with image.Target. It descends once into
// each index or manifest whose media type satisfies descend. A manifest that isn't stored, such as one for another
// architecture, has no children.
func localParts(
	ctx context.Context, store content.Provider, image images.Image, descend func(mediaType string) bool,
) iter.Seq[ocispec.Descriptor] {
	return func(yield func(ocispec.Descriptor) bool) {
		seen := map[digest.Digest]bool{}
		queue := []ocispec.Descriptor{image.Target}
		for len(queue) > 0 {
			part := queue[0]
			queue = queue[1:]
			if !yield(part) {
				return
			}

			if descend(part.MediaType) && !seen[part.Digest] {
				seen[part.Digest] = true
				children, _ := images.Children(ctx, store, part) // fails if the part isn't stored
				queue = append(queue, children...)
			}
		}
	}
}
