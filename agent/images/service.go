package images

import (
	"context"
	"errors"
	"io"
	"strings"

	"golang.org/x/sync/semaphore"

	"berth/internal/keylock"
	"berth/model"
	"berth/model/oci"
	"berth/runtime"
)

// Service handles the cluster's requests for one node's images. It implements part of model.NodeService. Its methods
// return API errors, and are safe for concurrent use.
type Service struct {
	store *Store
	saves keylock.Locks       // keyed by image name
	reads *semaphore.Weighted // limits the ReadBlob calls in progress

	setups recentSaves // the saves of setup images
}

// NewService returns a Service.
func NewService(store *Store) *Service {
	return &Service{store: store, reads: semaphore.NewWeighted(maxBlobReads)}
}

// PullImage pulls an image from its registry, and returns once the cluster has recorded it.
func (s *Service) PullImage(
	ctx context.Context, source model.ImageSource, progress func(oci.PullProgress),
) (model.NodeImage, error) {
	from := s.store.sourceWithPeers(source)

	// A pull for a workspace member counts toward that member's limits.
	var image runtime.Image
	var err error
	if source.Workspace != "" {
		member := oci.Scope{Workspace: source.Workspace, Owner: source.User}
		image, err = s.store.pullForMember(ctx, member, from, progress)
	} else {
		image, err = s.store.pull(ctx, from, progress)
	}
	if err != nil {
		return model.NodeImage{}, s.store.explainError(source, err)
	}

	if err := s.report(ctx); err != nil {
		return model.NodeImage{}, err
	}
	return nodeImage(image), nil
}

// ResolveImage asks an image's registry which digest its reference currently points to.
func (s *Service) ResolveImage(ctx context.Context, source model.ImageSource) (string, error) {
	digest, err := s.store.cfg.Runtime.Resolve(ctx, imageSource(source))
	if ctx.Err() != nil {
		return "", ctx.Err()
	}
	if err != nil {
		return "", s.store.explainError(source, err)
	}
	return digest, nil
}

// Pulling returns the progress of a run's pull, or false if the run isn't pulling an image.
func (s *Service) Pulling(run string) (oci.PullProgress, bool) {
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	progress, ok := s.store.pulls[run]
	return progress, ok
}

// ImportImage stores the images in an archive. It returns once the cluster has recorded them, so runs can use them
// right away. needed lists the digests of images that must be kept even if an imported image takes their name.
func (s *Service) ImportImage(
	ctx context.Context, archive io.Reader, name string, needed ...string,
) ([]model.NodeImage, error) {
	stored, err := s.store.cfg.Runtime.Import(ctx, archive, name, needed...)
	if err != nil {
		return nil, s.importError(err)
	}
	if err := s.report(ctx); err != nil {
		return nil, err
	}
	return nodeImages(stored), nil
}

// maxBlobReads limits how many blob parts the node sends to other nodes at once, so that its own runs don't slow down.
const maxBlobReads = 4

// ReadBlob returns part of an image's blob, starting at offset, for another node that's copying the image. It waits for
// its turn, so CodeUnavailable always means that something is down.
func (s *Service) ReadBlob(ctx context.Context, blob oci.Blob, offset int64) (oci.BlobPart, error) {
	if err := s.reads.Acquire(ctx, 1); err != nil {
		return oci.BlobPart{}, s.store.cfg.Unavailable(err)
	}
	defer s.reads.Release(1)

	// When a copy starts, queue a background check of the local image for corruption.
	if offset == 0 {
		s.store.requestScrub(blob.Image)
	}

	part, err := s.store.cfg.Runtime.ReadBlob(ctx, blob, offset)
	if errors.Is(err, runtime.ErrNotFound) {
		return part, model.Errorf(model.CodeNotFound, "blob %.80q for image %.80q not found on node %s",
			blob.Digest, blob.Image, s.store.cfg.Node)
	}
	if err != nil {
		return part, s.store.cfg.Unavailable(err)
	}
	return part, nil
}

// errorDetail returns err's message without the leading message of kind, the sentinel error that it wraps.
func errorDetail(err, kind error) string {
	return strings.TrimPrefix(err.Error(), kind.Error()+": ")
}

// importError converts an error from importing an archive to an API error.
func (s *Service) importError(err error) error {
	switch {
	case errors.Is(err, runtime.ErrInvalid):
		return model.Errorf(model.CodeInvalid, "%s", errorDetail(err, runtime.ErrInvalid)).
			Advise("Create the archive with docker save or podman save")
	case errors.Is(err, runtime.ErrNoSpace):
		return model.Errorf(model.CodeConflict, "not enough disk space on node %s for the archive: %s",
			s.store.cfg.Node, errorDetail(err, runtime.ErrNoSpace))
	case runtime.IsUnavailable(err):
		return s.store.cfg.Unavailable(err)
	}
	return model.Errorf(model.CodeInternal, "node %s can't store the archive: %v", s.store.cfg.Node, err)
}

// RemoveImage removes an image reference, and returns once the cluster has recorded the removal. If the image's digest
// is listed in needed, the image is kept under another name.
func (s *Service) RemoveImage(ctx context.Context, reference string, needed ...string) error {
	_, shown := oci.CutScope(reference) // the name as users see it

	err := s.store.cfg.Runtime.RemoveImage(ctx, reference, needed...)
	switch {
	case err == nil:
		return s.report(ctx)
	case errors.Is(err, runtime.ErrNotFound):
		return model.Errorf(model.CodeNotFound,
			"image %s not found on node %s", shown, s.store.cfg.Node).
			Advise("To list images: `berth image ls`")
	case errors.Is(err, runtime.ErrInUse):
		return model.Errorf(model.CodeConflict,
			"image %s is in use on node %s by %s", shown, s.store.cfg.Node, s.runsUsing(ctx, reference)).
			Advise("Stop the runs that use it first")
	case runtime.IsUnavailable(err):
		return s.store.cfg.Unavailable(err)
	}
	return model.Errorf(model.CodeInternal, "node %s can't remove image %s: %v", s.store.cfg.Node, shown, err)
}

// runsUsing describes the runs whose containers use an image, for an error message. If it can't tell which they are,
// it returns "a run".
func (s *Service) runsUsing(ctx context.Context, reference string) string {
	list, err := s.store.cfg.Runtime.List(ctx)
	if err != nil {
		return "a run"
	}

	var runs []string
	for _, c := range list {
		if c.Image == reference {
			runs = append(runs, c.ID)
		}
	}
	if len(runs) == 0 {
		return "a run"
	}
	return "run " + strings.Join(runs, ", ")
}

// report sends the node's current list of images to the cluster, and waits for it to be recorded.
func (s *Service) report(ctx context.Context) error {
	if _, err := s.store.Refresh(ctx); err != nil {
		return s.store.cfg.Unavailable(err)
	}
	if err := s.store.cfg.Reports.Flush(ctx); err != nil {
		return model.Errorf(model.CodeUnavailable,
			"node %s finished the operation, but the cluster hasn't recorded it yet: %v", s.store.cfg.Node, err)
	}
	return nil
}
