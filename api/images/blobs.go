package images

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"berth/model"
	"berth/model/oci"
	"berth/runtime/imagearchive"
)

// maxBlobs limits the number of blobs in one image. It's generous, since overlayfs supports at most 500 layers.
const maxBlobs = 1024

// listBlobs returns the blobs (indexes, manifests, configs and layers) of the image with the given digest on a node, so
// that they can be backed up. It reads the indexes and manifests itself and verifies their digests, so an untrusted
// worker node can't leave out a layer.
func listBlobs(ctx context.Context, node model.NodeService, image string) ([]model.ImageBlob, error) {
	l := &blobLister{node: node, image: image}
	blobs, err := l.list(ctx, digest.Digest(image), false /* optional */)
	if model.CodeOf(err) == model.CodeNotFound {
		// Some blobs are missing, but the image can still run on its node, so list only its digest instead of failing.
		// `berth status` will report that the image's backup is failing.
		return []model.ImageBlob{{Digest: image}}, nil
	}
	if err != nil {
		return nil, err
	}

	slices.SortFunc(blobs, func(a, b model.ImageBlob) int { return strings.Compare(a.Digest, b.Digest) })
	return slices.Compact(blobs), nil
}

// blobLister walks the indexes and manifests of one image on a node.
type blobLister struct {
	node  model.NodeService
	image string // the image's digest
	count int    // blobs seen so far
}

// list returns the blob of a document (an index or a manifest), followed by all the blobs that the document refers to.
//
// An index has a manifest for each platform, but the node may lack some platforms' blobs. So each of those manifests is
// optional: it's left out unless the node has all of its blobs. With optional set, list checks for every layer and
// config, and fails with CodeNotFound if one is missing.
func (l *blobLister) list(ctx context.Context, document digest.Digest, optional bool) ([]model.ImageBlob, error) {
	text, err := l.readDocument(ctx, document)
	if err != nil {
		return nil, err
	}

	var content struct {
		Manifests []ocispec.Descriptor // only in an index
		Layers    []ocispec.Descriptor // only in a manifest
		Config    ocispec.Descriptor   // only in a manifest
	}
	if err := json.Unmarshal(text, &content); err != nil {
		return nil, model.Errorf(model.CodeInvalid, "manifest %s: %v", document, err)
	}

	l.count += len(content.Manifests) + len(content.Layers) + 1
	if l.count > maxBlobs {
		return nil, model.Errorf(model.CodeInvalid, "image has too many blobs (max %d)", maxBlobs)
	}

	blobs := []model.ImageBlob{{Digest: document.String(), Bytes: int64(len(text))}}
	for _, manifest := range content.Manifests {
		platformBlobs, err := l.list(ctx, manifest.Digest, true /* optional */)
		if model.CodeOf(err) == model.CodeNotFound {
			continue // the node doesn't have this platform
		}
		if err != nil {
			return nil, err
		}
		blobs = append(blobs, platformBlobs...)
	}

	for _, part := range append(content.Layers, content.Config) {
		if part.Size <= 0 || part.Digest.Validate() != nil {
			continue // not a usable blob, such as the empty Config of an index
		}
		if optional {
			// Reading from the end checks that the blob exists without transferring any data.
			if _, err := l.read(ctx, part.Digest, part.Size); err != nil {
				return nil, err
			}
		}
		blobs = append(blobs, model.ImageBlob{Digest: part.Digest.String(), Bytes: part.Size})
	}

	if len(blobs) == 1 { // only the document itself
		return nil, model.Errorf(model.CodeNotFound, "the node has no complete manifest for index %s", document)
	}
	return blobs, nil
}

// readDocument reads an index or manifest and verifies its digest.
func (l *blobLister) readDocument(ctx context.Context, document digest.Digest) ([]byte, error) {
	text, err := l.read(ctx, document, 0)
	if err != nil {
		return nil, err
	}
	if document.Validate() != nil || document.Algorithm().FromBytes(text) != document {
		return nil, model.Errorf(model.CodeInternal, "the node returned corrupt data for manifest %.80q", document)
	}
	return text, imagearchive.CheckElements(document.String(), text)
}

// read returns a blob's data starting at offset.
func (l *blobLister) read(ctx context.Context, blob digest.Digest, offset int64) ([]byte, error) {
	part, err := l.node.ReadBlob(ctx, oci.Blob{Image: l.image, Digest: blob.String()}, offset)
	return part.Data, err
}
