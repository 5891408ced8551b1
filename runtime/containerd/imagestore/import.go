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

// Import implements runtime.Runtime. The archive is read once, as a stream. The images get their
// names when all their content is stored and unpacked. Only one import runs at a time, because
// several imports together could exceed the limits for one import.
func (s *Store) Import(ctx context.Context, stream io.Reader, name string, needed ...string) ([]runtime.Image, error) {
	if workspace := oci.WorkspaceOf(name); workspace != "" {
		return s.importForWorkspace(ctx, stream, name, workspace, needed)
	}
	leave, err := acquireSlot(ctx, s.importSlot)
	if err != nil {
		return nil, err
	}
	defer leave()
	archive, stopReading := withIdleTimeout(stream)
	defer stopReading()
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
	if err == nil {
		err = s.nameImages(watched, found)
	}
	if err != nil {
		return nil, limitOrError(ctx, watched, err)
	}
	return result, nil
}

// limitOrError returns the cause of watched if an exceeded limit has canceled watched, and otherwise err. watched is
// derived from ctx.
func limitOrError(ctx, watched context.Context, err error) error {
	if watched.Err() != nil && ctx.Err() == nil {
		return context.Cause(watched)
	}
	return err
}

// acquireSlot waits for a free slot and takes the slot until leave is called.
func acquireSlot(ctx context.Context, slots chan struct{}) (leave func(), err error) {
	select {
	case slots <- struct{}{}:
		return func() { <-slots }, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("wait for the end of another import: %w", context.Cause(ctx))
	}
}

// readArchive stores the blobs of an archive and returns its images. name and reserve are as in imagearchive.Archive.
func (s *Store) readArchive(ctx context.Context, stream io.Reader, name string, reserve func(size int64) error) (found []images.Image, err error) {
	archive := imagearchive.Archive{Reserve: reserve, StoreBlob: s.newBlobStore(ctx)}
	all, err := archive.Read(stream, name)
	for _, image := range all {
		found = append(found, images.Image{Name: image.Name, Target: image.Target})
	}
	return found, err
}

// completeImages calls completeImage for each image of an archive.
func (s *Store) completeImages(ctx context.Context, found []images.Image) ([]runtime.Image, error) {
	result := make([]runtime.Image, len(found))
	for i, image := range found {
		var err error
		if result[i], err = s.completeImage(ctx, image); err != nil {
			return nil, err
		}
	}
	return result, nil
}

// newBlobStore returns the function that stores the blobs of an import in containerd. containerd
// checks the digests that are known. The random name prevents an import from continuing a partial blob
// of another import.
func (s *Store) newBlobStore(ctx context.Context) func(digest.Digest, int64, io.Reader) error {
	return func(name digest.Digest, size int64, reader io.Reader) error {
		source := &errorRecorder{reader: reader}
		err := content.WriteBlob(ctx, s.contentStore(), "berth-import-"+uuid.NewString(), source, ocispec.Descriptor{Digest: name, Size: size})
		switch kind := connection.Native(err); {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return s.client.WrapError(err, "store the archive")
		case source.err != nil:
			return imagearchive.NewTarError(source.err)
		case errdefs.IsFailedPrecondition(kind) || errdefs.IsInvalidArgument(kind):
			return fmt.Errorf("%w: blob %s of the archive is damaged: %w", runtime.ErrInvalid, name, err)
		}
		return s.client.WrapError(err, "store blob %s of the archive", name)
	}
}

// errorRecorder stores the error of a reader, so that errors of reading and of writing can be
// distinguished.
type errorRecorder struct {
	reader io.Reader
	err    error
}

func (f *errorRecorder) Read(p []byte) (int, error) {
	n, err := f.reader.Read(p)
	if err != nil && err != io.EOF {
		f.err = err
	}
	return n, err
}

// completeImage checks that all parts of an image are stored, and unpacks the image, so that Create
// is fast.
func (s *Store) completeImage(ctx context.Context, image images.Image) (stored runtime.Image, err error) {
	err = images.WalkNotEmpty(ctx, s.storedParts(), image.Target)
	if err == nil {
		err = s.unpack(ctx, image)
	}
	if err == nil {
		stored, err = s.describeImage(ctx, image)
	}
	_, name := oci.CutScope(image.Name)
	switch {
	case err == nil:
		return stored, nil
	case connection.IsUnavailable(err) || connection.IsDiskFull(err) || ctx.Err() != nil:
		return runtime.Image{}, s.client.WrapError(err, "unpack image %s", name)
	case errors.Is(err, runtime.ErrInvalid):
		return runtime.Image{}, fmt.Errorf("image %s: %w", name, err)
	}
	return runtime.Image{}, fmt.Errorf("%w: image %s of the archive is incomplete, or not for the architecture of this host: %w",
		runtime.ErrInvalid, name, err)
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
			return nil, fmt.Errorf("%w: blob %s has %d bytes, and the image says %d", runtime.ErrInvalid, descriptor.Digest, info.Size, descriptor.Size)
		}
		return next(ctx, descriptor)
	}
}

// maxLayers limits the layers of an image. The kernel mounts at most 500 layers as one file system, and
// Docker makes at most 127.
const maxLayers = 256

func checkLayerCount(layers []ocispec.Descriptor) error {
	if len(layers) > maxLayers {
		return fmt.Errorf("%w: the image has %d layers, and at most %d are allowed; build the image with fewer steps", runtime.ErrInvalid, len(layers), maxLayers)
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

// nameImages stores the names of imported images, which replace earlier images of the same names. Labels on the
// documents protect the parts from containerd's garbage collector. The labels are set together with the name, so that
// DiscardLayers removes none of them.
func (s *Store) nameImages(ctx context.Context, found []images.Image) error {
	s.namesMu.Lock()
	defer s.namesMu.Unlock()
	for _, image := range found {
		err := images.Walk(ctx, images.SetChildrenLabels(s.client.ContentStore(), s.storedParts()), image.Target)
		if err == nil {
			err = s.keepReplaced(ctx, image)
		}
		if err == nil {
			err = s.putImage(ctx, image)
		}
		if err != nil {
			return s.client.WrapError(err, "store image %s", image.Name)
		}
	}
	return nil
}

// keepReplaced gives a second name to the imported image that a new image will replace, because runs may wait for the old
// image. The cluster orders its removal when no instance needs it.
func (s *Store) keepReplaced(ctx context.Context, next images.Image) error {
	old, err := s.findReplaced(ctx, next)
	if old.Name == "" {
		return err
	}
	return s.putImage(ctx, old)
}

// findReplaced returns the imported image that a new image will replace, under its oci.ReplacedName; no name: there is none.
func (s *Store) findReplaced(ctx context.Context, next images.Image) (images.Image, error) {
	old, err := s.client.ImageService().Get(ctx, next.Name)
	if err != nil || old.Labels[labelPulled] != "" || old.Target.Digest == next.Target.Digest {
		return images.Image{}, connection.IgnoreNotFound(err)
	}
	old.Name = oci.ReplacedName(old.Name, old.Target.Digest.String())
	return old, nil
}

func (s *Store) putImage(ctx context.Context, image images.Image) error {
	service := s.client.ImageService()
	_, err := service.Create(ctx, image)
	if errdefs.IsAlreadyExists(connection.Native(err)) {
		_, err = service.Update(ctx, image, "target", "labels") // an import removes labelPulled
	}
	return err
}
