package imagestore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/remotes"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"berth/model/oci"
)

// unfinishedImage is an image that's being pulled. Its manifest and config are stored, but its layers are still
// downloading. Other nodes can copy each layer as it arrives.
type unfinishedImage struct {
	digest    digest.Digest
	parts     map[digest.Digest]ocispec.Descriptor // the image's blobs
	unpacked  map[digest.Digest]bool               // layers that are already unpacked, which the pull skips
	namespace string                               // containerd namespace
	ingests   []string                             // directories where containerd may keep partial blobs
}

// addUnfinished makes an image's blobs available to ReadBlob until done is called.
func (s *Store) addUnfinished(ctx context.Context, image images.Image, found *imageParts) (done func(), err error) {
	roots, err := s.imageRoots(ctx)
	if err != nil {
		return nil, err
	}

	pull := &unfinishedImage{
		digest:    image.Target.Digest,
		parts:     map[digest.Digest]ocispec.Descriptor{},
		unpacked:  map[digest.Digest]bool{},
		namespace: s.cfg.Namespace,
	}

	for _, root := range roots {
		pull.ingests = append(pull.ingests, filepath.Join(root, "ingest"))
	}

	for _, children := range found.children {
		for _, child := range children {
			pull.parts[child.Digest] = child
		}
	}

	for _, layer := range found.layers {
		pull.unpacked[layer.Digest] = s.isUnpacked(ctx, found, layer)
	}

	s.unfinished.Store(pull, nil)
	return func() { s.unfinished.Delete(pull) }, nil
}

// findUnfinished returns the unfinished image that contains blob, or nil if there is none.
func (s *Store) findUnfinished(blob oci.Blob) *unfinishedImage {
	for key := range s.unfinished.Range {
		image := key.(*unfinishedImage)
		_, hasPart := image.parts[digest.Digest(blob.Digest)]
		if hasPart && image.digest.String() == blob.Image {
			return image
		}
	}
	return nil
}

// read returns the part of a blob that starts at offset, as far as containerd has received it. The part has no data if
// nothing past offset has arrived yet.
func (i *unfinishedImage) read(ctx context.Context, d ocispec.Descriptor, offset int64) (oci.BlobPart, error) {
	part := oci.BlobPart{MediaType: d.MediaType, Size: d.Size}
	file, err := i.open(remotes.MakeRefKey(ctx, d))
	if errors.Is(err, os.ErrNotExist) {
		// There's no download in progress. If the layer is already unpacked, there never will be.
		part.IsSkipped = i.unpacked[d.Digest]
		return part, nil
	}
	if err != nil {
		return part, err
	}
	defer file.Close()

	info, err := file.Stat()
	if err != nil {
		return part, fmt.Errorf("stat partial blob: %w", err)
	}

	received := min(info.Size(), d.Size)
	available := max(0, received-offset)
	part.Data = make([]byte, min(oci.MaxBlobPart, available))
	n, err := file.ReadAt(part.Data, offset)
	if err != nil && !errors.Is(err, io.EOF) {
		return part, fmt.Errorf("read partial blob: %w", err)
	}

	part.Data = part.Data[:n]
	return part, nil
}

// open opens the partial blob that containerd is writing for the download identified by key. containerd keeps a
// directory for each partial blob, with the files "data" and "ref". The ref has the form NAMESPACE/NUMBER/KEY.
func (i *unfinishedImage) open(key string) (*os.File, error) {
	for _, ingests := range i.ingests {
		directories, _ := os.ReadDir(ingests) // only the content store's root has this directory
		for _, directory := range directories {
			// Reading the ref fails if the download has just finished. The empty ref then doesn't match.
			path := filepath.Join(ingests, directory.Name())
			content, _ := os.ReadFile(filepath.Join(path, "ref")) // #nosec G304 -- a file of containerd
			ref := string(content)
			if strings.HasPrefix(ref, i.namespace+"/") && strings.HasSuffix(ref, "/"+key) {
				return os.Open(filepath.Join(path, "data")) // #nosec G304 -- a file of containerd
			}
		}
	}
	return nil, os.ErrNotExist
}
