package imagestore

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"io"
	"time"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/errdefs"
	"github.com/google/uuid"
	"github.com/klauspost/compress/zstd"
	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"berth/model/oci"
	"berth/model/setupcache"
	"berth/runtime"
	"berth/runtime/containerd/connection"
)

// LayerWriter writes a layer as a tar archive of at most limit.Bytes.
type LayerWriter func(ctx context.Context, layer io.Writer, limit Limit) error

// AddLayer stores a new image that consists of base plus the layer that write produces. This is how a container's
// changes are saved as an image. The same limits apply as for an import. All of the new image's blobs are stored, so
// that other nodes can copy it.
func (s *Store) AddLayer(
	ctx context.Context, base images.Image, spec runtime.SaveSpec, write LayerWriter,
) (runtime.Saved, error) {
	var saved runtime.Saved
	image := images.Image{Name: spec.Name}

	// importForWorkspace calls storeBlobs once it has checked the limits, and then names the image.
	storeBlobs := func(ctx context.Context, space *importSpace) ([]images.Image, error) {
		parts, err := s.leaseBase(ctx, base)
		if err != nil {
			return nil, s.client.WrapError(err, "read image %s", base.Name)
		}

		snapshot, err := s.prepareSnapshot(ctx, parts)
		if err != nil {
			return nil, err
		}
		layer, diffID, err := s.storeLayer(ctx, space, snapshot.tee(write))
		if err != nil {
			return nil, err
		}

		saved.Secrets, err = s.recordSecrets(ctx, &parts.config, layer, spec.Search)
		if err != nil {
			return nil, err
		}

		// The base's compressed layers may have been deleted to save space, so restore them.
		if err := s.completeBase(ctx, parts, spec.Source, space); err != nil {
			return nil, err
		}

		if err := snapshot.commit(ctx, parts, diffID); err != nil {
			return nil, err
		}

		if spec.ReplacesSetupEnv {
			parts.config.Config.Env = setupcache.WithoutSetupVariables(parts.config.Config.Env)
		}

		// If a variable is set twice, the last value wins.
		parts.config.Config.Env = append(parts.config.Config.Env, spec.Env...)
		image.Target, err = s.storeDocuments(ctx, parts, layer, diffID)
		if err != nil {
			return nil, s.client.WrapError(err, "store manifest")
		}
		return []images.Image{image}, nil
	}

	scope, _ := oci.CutScope(spec.Name)
	stored, err := s.importForWorkspace(ctx, scope, []images.Image{image}, spec.Needed, storeBlobs)
	if err != nil {
		return runtime.Saved{}, err
	}

	saved.Image = stored[0]
	return saved, nil
}

// storeLayer compresses and stores the layer that write produces. diffID is the digest of the uncompressed layer.
func (s *Store) storeLayer(
	ctx context.Context, space *importSpace, write LayerWriter,
) (layer ocispec.Descriptor, diffID digest.Digest, err error) {
	blob, err := content.OpenWriter(ctx, s.contentStore(), content.WithRef("berth-save-"+uuid.NewString()))
	if err != nil {
		return ocispec.Descriptor{}, "", s.client.WrapError(err, "store layer")
	}
	defer blob.Close()

	// Apply the quota or the import size limit, whichever is lower.
	limit := space.left
	if space.disk.max < limit.Bytes {
		limit = Limit{Bytes: space.disk.max, Err: space.disk.newLimitError("new layer")}
	}

	// The layer flows from write through compressed and buffered into stored. It's hashed both before and after
	// compression.
	stored := &blobWriter{store: s, to: blob, space: space, hash: digest.SHA256.Digester()}
	uncompressed := digest.SHA256.Digester()
	buffered := bufio.NewWriterSize(stored, maxWrite)
	compressed, err := newCompressor(buffered)
	if err != nil {
		return ocispec.Descriptor{}, "", err
	}

	// Close the encoder even if the write fails, so that its goroutines finish. The first error wins.
	writeErr := write(ctx, io.MultiWriter(compressed, uncompressed.Hash()), limit)
	closeErr := compressed.Close()
	flushErr := buffered.Flush()
	if writeErr != nil {
		return ocispec.Descriptor{}, "", writeErr
	}
	if closeErr != nil {
		return ocispec.Descriptor{}, "", closeErr
	}
	if flushErr != nil {
		return ocispec.Descriptor{}, "", flushErr
	}

	layer = ocispec.Descriptor{
		MediaType: ocispec.MediaTypeImageLayerZstd,
		Digest:    stored.hash.Digest(),
		Size:      stored.size,
	}
	err = blob.Commit(ctx, layer.Size, layer.Digest)
	if err != nil && !errdefs.IsAlreadyExists(connection.Native(err)) {
		return layer, "", s.client.WrapError(err, "store layer")
	}
	return layer, uncompressed.Digest(), s.leaseBlob(ctx, layer)
}

// newCompressor returns the encoder for saved layers. For PyTorch's CUDA build, the default level takes almost twice
// the CPU time and saves only 3 percent, and a second goroutine adds a third.
func newCompressor(blob io.Writer) (*zstd.Encoder, error) {
	return zstd.NewWriter(blob, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1))
}

// blobWriter stores a blob whose size isn't known in advance. It reserves space for each write as it comes.
type blobWriter struct {
	store *Store
	to    io.Writer
	space *importSpace
	hash  digest.Digester
	size  int64
}

func (w *blobWriter) Write(p []byte) (int, error) {
	if err := w.space.reserve(int64(len(p))); err != nil {
		return 0, err
	}
	n, err := io.MultiWriter(w.to, w.hash.Hash()).Write(p)
	w.size += int64(n)
	return n, w.store.client.WrapError(err, "store layer")
}

// storeDocuments stores the new image's config and manifest, and returns the manifest's descriptor. The creation time
// in the config gives every saved image a new digest.
func (s *Store) storeDocuments(
	ctx context.Context, base *baseImage, layer ocispec.Descriptor, diffID digest.Digest,
) (ocispec.Descriptor, error) {
	config := base.config
	config.Created = new(time.Now().UTC())
	config.RootFS.DiffIDs = append(config.RootFS.DiffIDs, diffID)
	if len(config.History) > 0 {
		config.History = append(config.History, ocispec.History{
			Created: config.Created,
			Comment: "saved from an instance",
		})
	}

	stored, err := s.storeDocument(ctx, ocispec.MediaTypeImageConfig, config)
	if err != nil {
		return stored, err
	}

	return s.storeDocument(ctx, ocispec.MediaTypeImageManifest, ocispec.Manifest{
		Versioned: specs.Versioned{SchemaVersion: 2},
		MediaType: ocispec.MediaTypeImageManifest,
		Config:    stored,
		Layers:    append(base.layers, layer),
	})
}

// storeDocument stores a value as a JSON blob.
func (s *Store) storeDocument(ctx context.Context, mediaType string, document any) (ocispec.Descriptor, error) {
	data, err := json.Marshal(document)
	if err != nil {
		return ocispec.Descriptor{}, err
	}

	blob := ocispec.Descriptor{MediaType: mediaType, Digest: digest.FromBytes(data), Size: int64(len(data))}
	storeBlob := s.newBlobStore(ctx)
	return blob, storeBlob(blob.Digest, blob.Size, bytes.NewReader(data))
}

// PublishImage implements runtime.Saver. It shares a member's private image, reference, by giving it a second name in
// the scope of another member or of the whole workspace. An image that was copied from another node may be missing
// layers, so it can't be published.
func (s *Store) PublishImage(ctx context.Context, reference, name string, needed ...string) (runtime.Image, error) {
	// Pick the scope whose quota is charged. An image given to another member counts toward that member's quota. One
	// published to the whole workspace counts toward the publisher's.
	published := images.Image{Name: name}
	scope, _ := oci.CutScope(name)
	if _, member := oci.SplitScope(scope); member == "" { // the whole workspace
		scope, _ = oci.CutScope(reference)
		published.Labels = map[string]string{labelPublisher: scope}
	}

	// The blobs are already stored, so they only need a lease to protect them from garbage collection.
	leaseOriginal := func(ctx context.Context, _ *importSpace) ([]images.Image, error) {
		original, err := s.client.ImageService().Get(ctx, reference)
		if err != nil {
			return nil, s.client.WrapError(err, "image %s", reference)
		}
		published.Target = original.Target
		return []images.Image{published}, s.leaseBlob(ctx, original.Target)
	}

	stored, err := s.importForWorkspace(ctx, scope, []images.Image{published}, needed, leaseOriginal)
	if err != nil {
		return runtime.Image{}, err
	}
	return stored[0], nil
}
