package imagestore

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/errdefs"
	"github.com/google/uuid"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"berth/model/oci"
	"berth/runtime"
	"berth/runtime/containerd/connection"
	"berth/runtime/imagearchive"
)

// Import implements runtime.Runtime. It reads the archive once, as a stream, and names the images only after all their
// content is stored and unpacked. Imports run one at a time, because concurrent ones could each stay within the disk
// limits and still exceed them together.
func (s *Store) Import(ctx context.Context, stream io.Reader, name string, needed ...string) ([]runtime.Image, error) {
	// A name with a scope prefix is private to a workspace or to one of its members, so quotas apply. needed, the
	// digests of the images that are still in use, only matters for those quotas.
	if scope, _ := oci.CutScope(name); scope != "" {
		receive := func(ctx context.Context, space *importSpace) ([]images.Image, error) {
			return s.readArchive(ctx, stream, name, space.reserve)
		}
		return s.importForWorkspace(ctx, scope, nil, needed, receive)
	}

	releaseSlot, err := acquireSlot(ctx, s.importSlot)
	if err != nil {
		return nil, err
	}
	defer releaseSlot()

	archive, stopReading := withIdleTimeout(stream)
	defer stopReading()

	// The lease keeps containerd from garbage collecting the content before the images are named.
	ctx, release, err := s.CreateLease(ctx)
	if err != nil {
		return nil, err
	}
	defer release()

	space, err := s.newDiskSpace(ctx)
	if err != nil {
		return nil, err
	}

	watched, stop := space.watch(ctx)
	defer stop()

	found, err := s.readArchive(watched, archive, name, space.reserve)
	if err != nil {
		return nil, limitOrError(ctx, watched, err)
	}

	result, err := s.completeImages(watched, found)
	if err != nil {
		return nil, limitOrError(ctx, watched, err)
	}

	if err := s.nameImages(watched, found); err != nil {
		return nil, limitOrError(ctx, watched, err)
	}
	return result, nil
}

// limitOrError returns the error for an exceeded limit if there is one, and err otherwise. watched is a child of ctx
// that's canceled when a limit is exceeded.
func limitOrError(ctx, watched context.Context, err error) error {
	if watched.Err() != nil && ctx.Err() == nil {
		return context.Cause(watched)
	}
	return err
}

// readArchive stores an archive's blobs and returns its images, which containerd doesn't know by name yet. reserve is
// called with the size of each file, and can reject it. See imagearchive.Archive.Read for name.
func (s *Store) readArchive(
	ctx context.Context, stream io.Reader, name string, reserve func(size int64) error,
) (found []images.Image, err error) {
	archive := imagearchive.Archive{Reserve: reserve, StoreBlob: s.newBlobStore(ctx)}
	archived, err := archive.Read(stream, name)
	if err != nil {
		return nil, err
	}

	for _, image := range archived {
		found = append(found, images.Image{Name: image.Name, Target: image.Target})
	}
	return found, nil
}

// completeImages checks and unpacks each image, and stops at the first error.
func (s *Store) completeImages(ctx context.Context, found []images.Image) ([]runtime.Image, error) {
	result := make([]runtime.Image, len(found))
	for i, image := range found {
		stored, err := s.completeImage(ctx, image)
		if err != nil {
			return nil, err
		}
		result[i] = stored
	}
	return result, nil
}

// newBlobStore returns a function that stores one blob of an import in containerd. If the blob's digest is known,
// containerd verifies it.
func (s *Store) newBlobStore(ctx context.Context) func(digest.Digest, int64, io.Reader) error {
	return func(name digest.Digest, size int64, reader io.Reader) error {
		// A random ref keeps this import from resuming another import's partial blob.
		ref := "berth-import-" + uuid.NewString()
		source := &errorRecorder{reader: reader}
		err := content.WriteBlob(ctx, s.contentStore(), ref, source, ocispec.Descriptor{Digest: name, Size: size})
		if err == nil {
			return nil
		}

		kind := connection.Native(err)
		switch {
		case ctx.Err() != nil:
			return s.client.WrapError(err, "store archive")
		case source.err != nil:
			return imagearchive.NewTarError(source.err)
		case errdefs.IsFailedPrecondition(kind) || errdefs.IsInvalidArgument(kind):
			return fmt.Errorf("%w: archive blob %s is corrupt: %w", runtime.ErrInvalid, name, err)
		}
		return s.client.WrapError(err, "store archive blob %s", name)
	}
}

// errorRecorder remembers a reader's error, so that the caller of a copy can tell read errors from write errors.
type errorRecorder struct {
	reader io.Reader
	err    error
}

func (r *errorRecorder) Read(p []byte) (int, error) {
	n, err := r.reader.Read(p)
	if err != nil && err != io.EOF {
		r.err = err
	}
	return n, err
}

// completeImage checks that all parts of an image are stored. It then unpacks the image, so that creating a container
// from it is fast.
func (s *Store) completeImage(ctx context.Context, image images.Image) (runtime.Image, error) {
	if err := images.WalkNotEmpty(ctx, s.storedParts(), image.Target); err != nil {
		return runtime.Image{}, s.importError(ctx, image, err)
	}
	if err := s.unpack(ctx, image); err != nil {
		return runtime.Image{}, s.importError(ctx, image, err)
	}

	stored, err := s.describeImage(ctx, image)
	if err != nil {
		return runtime.Image{}, s.importError(ctx, image, err)
	}
	return stored, nil
}

// importError explains why an imported image couldn't be checked or unpacked. It blames the image, unless the cause
// is clearly elsewhere.
func (s *Store) importError(ctx context.Context, image images.Image, err error) error {
	_, name := oci.CutScope(image.Name)
	switch {
	case connection.IsUnavailable(err) || connection.IsDiskFull(err) || ctx.Err() != nil:
		return s.client.WrapError(err, "unpack image %s", name)
	case errors.Is(err, runtime.ErrInvalid):
		return fmt.Errorf("image %s: %w", name, err)
	}
	return fmt.Errorf("%w: image %s is incomplete or doesn't match this node's architecture: %w",
		runtime.ErrInvalid, name, err)
}
