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
	// maxImages is the largest number of images on a host: runs can't pull more. Unused
	// images are removed long before.
	maxImages = 1000
	// maxMemberPulls is how many images are pulled at a time for one member of a workspace.
	maxMemberPulls = 2
)

// PullForRun pulls the image of a run from its registry or from another node, and returns the local reference.
// doneBytes is how far the pull got, also after an error.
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
	if doneBytes = s.RunPulls()[a.Run].DoneBytes; err != nil {
		return "", doneBytes, err
	}

	s.checked.Store(image.Digest, nil)
	_, _ = s.Refresh(ctx) // the next check of the host reports the image if this fails
	return image.Reference, doneBytes, nil
}

// setProgress stores the progress of a run's pull; nil: no pull.
func (s *Store) setProgress(run string, p *oci.PullProgress) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p == nil {
		delete(s.pulls, run)
		return
	}
	s.pulls[run] = *p
}

// RunPulls returns the progress of the pulls by run.
func (s *Store) RunPulls() map[string]oci.PullProgress {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.pulls)
}

// OwnerOf returns the workspace and the owner of a run's instance as an image scope.
func OwnerOf(a *model.Assignment) oci.Scope {
	return oci.Scope{Workspace: a.Workspace, Owner: a.Owner}
}

// FindForDisk returns the image for the container that shows the files of a disk: that of the disk's last run, or an
// empty image if the host doesn't have it. It never pulls.
func (s *Store) FindForDisk(ctx context.Context, disk *model.StoredDisk) (image runtime.Image, err error) {
	image.Digest = disk.ImageDigest
	image.Reference, err = s.findIntact(ctx, oci.Scope{Workspace: disk.Workspace, Owner: disk.Owner}, "", disk.ImageDigest)
	if errors.Is(err, ErrMissing) {
		image, err = s.importEmptyImage(ctx)
	}
	if err != nil {
		return image, s.explainError(model.ImageSource{Reference: emptyImage}, err)
	}
	return image, nil
}

// findOrPull returns the local reference of an image, which it pulls if necessary. Errors are API errors.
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

// emptyImage is the name of an image without programs. Lists of images leave it out.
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

// sourceWithPeers is imageSource for a source that may have a pass: a server's permission to copy the image from other nodes.
func (s *Store) sourceWithPeers(source model.ImageSource) runtime.ImageSource {
	from := imageSource(source)
	if source.Pass != nil {
		from.Peers = s.readBlobsWith(model.BlobRequest{Pass: source.Pass})
	}
	return from
}

// readBlobsWith returns a function that reads the blobs of an image from other nodes. request has the permission to
// read: the id of a run with this image, or a model.ImagePass.
func (s *Store) readBlobsWith(request model.BlobRequest) runtime.BlobReader {
	return func(ctx context.Context, digest string, offset int64, source int) (oci.BlobPart, error) {
		request := request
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

// pullForMember pulls an image for a member of a workspace, or for a run of the member. pullForMember first
// waits for other pulls of this member, so that other members aren't delayed by many images or by a slow registry.
func (s *Store) pullForMember(ctx context.Context, member oci.Scope, source runtime.ImageSource, progress func(oci.PullProgress)) (runtime.Image, error) {
	stored, _ := s.slots.LoadOrStore(member, semaphore.NewWeighted(maxMemberPulls))
	slots := stored.(*semaphore.Weighted)
	if err := slots.Acquire(ctx, 1); err != nil {
		return runtime.Image{}, err
	}
	defer slots.Release(1)
	if count := len(s.known()); count >= maxImages {
		return runtime.Image{}, fmt.Errorf("%w: node has %d images (max %d)", runtime.ErrNoSpace, count, maxImages)
	}
	return s.pull(ctx, source, progress)
}

// pull pulls an image, and then calls Config.Pulled.
func (s *Store) pull(ctx context.Context, source runtime.ImageSource, progress func(oci.PullProgress)) (runtime.Image, error) {
	image, err := s.cfg.Runtime.Pull(ctx, source, progress)
	if err == nil {
		s.cfg.Pulled()
	}
	return image, err
}

// imageSource returns the runtime's description of an image. Only the registry of the
// image gets the login.
func imageSource(s model.ImageSource) runtime.ImageSource {
	source := runtime.ImageSource{
		Reference:      s.Reference,
		Digest:         s.Digest,
		Scope:          s.Scope,
		StaysUntilUsed: s.StaysUntilUsed,
	}
	if reference, err := oci.ParseReference(s.Reference); err == nil && s.Login != nil && s.Login.Host == reference.Registry() {
		source.Username, source.Password = s.Login.Username, s.Login.Password.Reveal()
	}
	return source
}
