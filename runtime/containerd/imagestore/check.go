package imagestore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/identity"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/sys/unix"

	"berth/runtime"
	"berth/runtime/containerd/connection"
)

// CheckImage implements runtime.Puller. It looks for disk corruption in both stored forms of an image: the blobs that
// were downloaded or imported, and the snapshots that hold each layer's unpacked files.
func (s *Store) CheckImage(ctx context.Context, reference string, depth runtime.CheckDepth) error {
	image, err := s.client.ImageService().Get(ctx, reference)
	if err != nil {
		return s.client.WrapError(err, "check image %s", reference)
	}
	err = s.checkImage(ctx, image, depth)
	return s.client.WrapError(err, "check image %s", reference)
}

// checkImage verifies an image's blobs and unpacked layers, and repairs the layers if any are damaged.
func (s *Store) checkImage(ctx context.Context, image images.Image, depth runtime.CheckDepth) error {
	// Check the blobs. A missing blob isn't an error yet, since the steps below fail if they need it.
	seen := map[digest.Digest]bool{}
	for part := range localParts(ctx, s.client.ContentStore(), image, hasChildren) {
		if seen[part.Digest] {
			continue
		}
		seen[part.Digest] = true

		var err error
		switch {
		case !images.IsLayerType(part.MediaType): // documents are small, so they're always read
			err = s.checkBlob(ctx, part)
		case depth == runtime.CheckFull:
			err = s.checkLayerBlob(ctx, part)
		}
		if connection.IgnoreNotFound(err) != nil {
			return err
		}
	}

	// Make sure that the config and the manifests leading to it are still there and readable.
	if _, err := s.ReadConfig(ctx, image); err != nil {
		return err
	}

	// Check the unpacked layers.
	layers, err := s.readLayers(ctx, image)
	if err != nil {
		return err
	}

	needsRepair := false
	for _, layer := range layers {
		damaged, err := s.isDamaged(ctx, layer, depth)
		if connection.IsNotFound(err) {
			// The layer isn't unpacked, so check the blob that CreateSnapshot will unpack.
			err = s.checkBlob(ctx, layer.blob)
		}
		if err != nil {
			return err
		}
		needsRepair = needsRepair || damaged
	}
	if !needsRepair {
		return nil
	}

	// Unpacking the image again replaces its damaged layers.
	ctx, release, err := s.CreateLease(ctx)
	if err != nil {
		return err
	}
	defer release()
	return s.unpackWithLimits(ctx, image)
}

// checkBlob verifies a blob against its digest, and deletes it if it's damaged so that it can be fetched again. If the
// blob is missing or was just deleted, the error satisfies connection.IsNotFound.
func (s *Store) checkBlob(ctx context.Context, blob ocispec.Descriptor) error {
	store := s.client.ContentStore()
	reader, err := store.ReaderAt(ctx, blob)
	if err != nil {
		return err
	}
	defer reader.Close()

	// Skip a blob whose size isn't the declared one. Otherwise, a tiny archive could make this node read huge blobs.
	if reader.Size() != blob.Size {
		return nil
	}

	verifier := blob.Digest.Verifier()
	_, err = io.CopyBuffer(verifier, content.NewReader(reader), make([]byte, maxWrite))
	if verifier.Verified() {
		s.verifiedBlobs.add(blob.Digest.String(), s.Now())
		return err
	}
	if err != nil && !isLostData(err) {
		return err // the error may be temporary, so keep the blob
	}

	s.cfg.Log.Warn("image blob is damaged; deleting it", "blob", blob.Digest)
	s.distrustLayers()
	if err := store.Delete(ctx, blob.Digest); err != nil {
		return err
	}

	s.collectGarbage(ctx) // remove the file too, or containerd would reuse it on the next fetch

	// Look up the deleted blob, only to return containerd's own not-found error.
	_, err = store.Info(ctx, blob.Digest)
	return err
}

// isLostData reports whether err means that a file is missing or unreadable, as opposed to a temporary failure.
func isLostData(err error) bool {
	if errors.Is(err, fs.ErrNotExist) || connection.IsNotFound(err) {
		return true
	}

	// containerd returns kernel errors as text.
	for _, errno := range []error{unix.EIO, unix.EUCLEAN, unix.EBADMSG} {
		if strings.HasSuffix(err.Error(), errno.Error()) {
			return true
		}
	}
	return false
}

// imageLayer ties a compressed layer to its unpacked files.
type imageLayer struct {
	blob     ocispec.Descriptor
	diffID   digest.Digest // digest of the uncompressed layer
	snapshot string        // name of the snapshot with the unpacked files
}

// readLayers returns an image's layers, lowest first.
func (s *Store) readLayers(ctx context.Context, image images.Image) (layers []imageLayer, _ error) {
	manifest, err := images.Manifest(ctx, s.client.ContentStore(), image.Target, hostPlatform)
	if err != nil {
		return nil, err
	}

	config, err := s.decodeConfig(ctx, manifest.Config)
	if err != nil {
		return nil, err
	}

	chain := identity.ChainIDs(slices.Clone(config.RootFS.DiffIDs))
	count := min(len(chain), len(manifest.Layers)) // if they differ, unpacking rejects the image
	for i := range count {
		layers = append(layers, imageLayer{
			blob:     manifest.Layers[i],
			diffID:   config.RootFS.DiffIDs[i],
			snapshot: chain[i].String(),
		})
	}
	return layers, nil
}

// isDamaged reports whether a layer's files differ from the checksums recorded when it was unpacked. A quick check
// reads the files' contents only if their listing (names, modes, sizes and times) has changed, and so does a full check
// of a recently verified layer. Layers unpacked by other tools have no checksums, so they always pass.
func (s *Store) isDamaged(ctx context.Context, layer imageLayer, depth runtime.CheckDepth) (bool, error) {
	unlock, err := s.layerLocks.Lock(ctx, layer.snapshot)
	if err != nil {
		return false, err
	}
	defer unlock()

	info, dir, err := s.findLayer(ctx, layer)
	if err != nil || dir == "" {
		return false, err
	}

	if depth == runtime.CheckQuick || s.verifiedSnapshots.has(layer.snapshot, s.Now()) {
		sums, err := sumLayer(ctx, dir, listingOnly)
		if err == nil && sums[labelListingSum] == info.Labels[labelListingSum] {
			return false, nil
		}
	}

	sums, err := sumLayer(ctx, dir, listingAndContents)
	if err != nil && !isLostData(err) {
		return false, err
	}
	if err == nil && sums[labelContentsSum] == info.Labels[labelContentsSum] {
		s.verifiedSnapshots.add(layer.snapshot, s.Now())
		return false, nil
	}

	s.distrustLayers()

	// Invalidate the listing checksum, so that later quick checks find the damage too.
	return true, s.snapshotter().setLabels(ctx, layer.snapshot, map[string]string{labelListingSum: "damaged"})
}

// findLayer returns a layer's snapshot and the directory with its files. dir is empty if the layer has no checksums.
func (s *Store) findLayer(ctx context.Context, layer imageLayer) (info snapshots.Info, dir string, err error) {
	info, err = s.snapshotter().Stat(ctx, layer.snapshot)
	if err != nil || info.Labels[labelDirectory] == "" {
		return info, "", err
	}

	roots, err := s.pluginRoots(ctx, snapshotterPlugin)
	if err != nil {
		return info, "", err
	}
	if len(roots) != 1 {
		return info, "", fmt.Errorf("containerd reports %d snapshot directories", len(roots))
	}
	return info, filepath.Join(roots[0], "snapshots", info.Labels[labelDirectory], "fs"), nil
}
