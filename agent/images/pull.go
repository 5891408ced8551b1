package images

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"

	"golang.org/x/sync/semaphore"

	"berth/agent/healthcheck"
	"berth/model"
	"berth/model/oci"
	"berth/runtime"
)

const (
	// maxImages limits the images on a node. At the limit, runs can't pull any more. Unused images are removed long
	// before it's reached.
	maxImages = 1000
	// maxMemberPulls limits the concurrent pulls for one workspace member.
	maxMemberPulls = 2
)

// PullForRun pulls a run's image from its registry or from another node, and returns the local reference. doneBytes
// says how far the pull got, and is valid even after an error.
func (s *Store) PullForRun(ctx context.Context, a *model.Assignment) (reference string, doneBytes int64, err error) {
	source := imageSource(model.ImageSource{
		Reference: a.Spec.Image,
		Digest:    a.Spec.ImageDigest,
		Login:     a.Login,
		Scope:     a.ImageScope,
	})
	source.Peers = s.readBlobsWith(model.BlobRequest{Run: a.Run})

	defer s.setProgress(a.Run, nil)
	image, err := s.pullForMember(ctx, OwnerOf(a), source, func(p oci.PullProgress) { s.setProgress(a.Run, &p) })
	doneBytes = s.RunPulls()[a.Run].DoneBytes
	if err != nil {
		return "", doneBytes, err
	}

	s.checked.Store(image.Digest, nil) // an image that was just pulled needs no Check
	_, _ = s.Refresh(ctx)              // if this fails, the next periodic host check reports the image
	return image.Reference, doneBytes, nil
}

// setProgress records the progress of a run's pull, or removes the record if p is nil.
func (s *Store) setProgress(run string, p *oci.PullProgress) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p == nil {
		delete(s.pulls, run)
		return
	}
	s.pulls[run] = *p
}

// RunPulls returns the progress of the current pulls, keyed by run ID.
func (s *Store) RunPulls() map[string]oci.PullProgress {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.pulls)
}

// OwnerOf returns the workspace member that a run's image is pulled for, which is the owner of the run's instance.
func OwnerOf(a *model.Assignment) oci.Scope {
	return oci.Scope{Workspace: a.Workspace, Owner: a.Owner}
}

// FindForDisk returns the image for a file container, a small container that gives access to the files on a finished
// run's disk. It picks the image of the disk's last run if this node has it, and an empty image otherwise. It never
// pulls.
func (s *Store) FindForDisk(ctx context.Context, disk *model.StoredDisk) (image runtime.Image, err error) {
	owner := oci.Scope{Workspace: disk.Workspace, Owner: disk.Owner}
	image.Digest = disk.ImageDigest
	image.Reference, err = s.findIntact(ctx, owner, "", disk.ImageDigest)
	if errors.Is(err, ErrMissing) {
		image, err = s.importEmptyImage(ctx)
	}
	if err != nil {
		return image, s.explainError(model.ImageSource{Reference: emptyImage}, err)
	}
	return image, nil
}

// findOrPull returns an image's local reference, pulling the image if necessary. It returns API errors.
func (s *Store) findOrPull(ctx context.Context, owner oci.Scope, source model.ImageSource) (string, error) {
	reference, err := s.findIntact(ctx, owner, source.Reference, source.Digest)
	if errors.Is(err, ErrMissing) {
		var image runtime.Image
		image, err = s.pullForMember(ctx, owner, s.sourceWithPeers(source), nil)
		reference = image.Reference
	}
	if err != nil {
		return "", s.explainError(source, err)
	}
	return reference, nil
}

// emptyImage is the name of an internal image that contains no programs. It's left out of image lists.
const emptyImage = "berth.invalid/empty:latest"

func (s *Store) importEmptyImage(ctx context.Context) (runtime.Image, error) {
	archive, err := healthcheck.EmptyImage()
	if err != nil {
		return runtime.Image{}, err
	}
	stored, err := s.cfg.Runtime.Import(ctx, bytes.NewReader(archive), emptyImage)
	if err != nil {
		return runtime.Image{}, err
	}
	return stored[0], nil
}

// sourceWithPeers is like imageSource, but also allows copying the image from other nodes if source.Pass is set. A
// pass is a server's authorization for that copy.
func (s *Store) sourceWithPeers(source model.ImageSource) runtime.ImageSource {
	from := imageSource(source)
	if source.Pass != nil {
		from.Peers = s.readBlobsWith(model.BlobRequest{Pass: source.Pass})
	}
	return from
}

// readBlobsWith returns a function that reads an image's blobs from other nodes. request must carry the authorization:
// either the ID of a run that uses the image, or a model.ImagePass.
func (s *Store) readBlobsWith(request model.BlobRequest) runtime.BlobReader {
	return func(ctx context.Context, digest string, offset int64, source int) (oci.BlobPart, error) {
		request := request // each call fills in its own copy
		request.Digest = digest
		request.Offset = offset
		request.Source = source

		part, err := s.cfg.Peers.ReadBlob(ctx, request)
		if model.CodeOf(err) == model.CodeNotFound {
			err = fmt.Errorf("%w: %w", runtime.ErrNotFound, err)
		}
		return part, err
	}
}

// pullForMember pulls an image for a workspace member or one of their runs. It first waits for one of that member's
// pull slots, so that one person's many images or slow registry can't hold up everyone else.
func (s *Store) pullForMember(
	ctx context.Context, member oci.Scope, source runtime.ImageSource, progress func(oci.PullProgress),
) (runtime.Image, error) {
	stored, _ := s.slots.LoadOrStore(member, semaphore.NewWeighted(maxMemberPulls))
	slots := stored.(*semaphore.Weighted)
	if err := slots.Acquire(ctx, 1); err != nil {
		return runtime.Image{}, err
	}
	defer slots.Release(1)

	if count := len(s.known()); count >= maxImages {
		return runtime.Image{}, fmt.Errorf("%w: node has %d images (max %d)", runtime.ErrTooLarge, count, maxImages)
	}
	return s.pull(ctx, source, progress)
}

// pull pulls an image, and calls Config.Pulled if that succeeds.
func (s *Store) pull(
	ctx context.Context, source runtime.ImageSource, progress func(oci.PullProgress),
) (runtime.Image, error) {
	image, err := s.cfg.Runtime.Pull(ctx, source, progress)
	if err != nil {
		return image, err
	}
	s.cfg.Pulled()
	return image, nil
}

// imageSource converts s to the runtime's type. It includes the credentials only if they're for the image's own
// registry, so that no other registry sees the password.
func imageSource(s model.ImageSource) runtime.ImageSource {
	source := runtime.ImageSource{
		Reference:      s.Reference,
		Digest:         s.Digest,
		Scope:          s.Scope,
		StaysUntilUsed: s.StaysUntilUsed,
	}

	reference, err := oci.ParseReference(s.Reference)
	if err == nil && s.Login != nil && s.Login.Host == reference.Registry() {
		source.Username = s.Login.Username
		source.Password = s.Login.Password.Reveal()
	}
	return source
}
