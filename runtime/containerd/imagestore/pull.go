package imagestore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/containerd/containerd/v2/core/images"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"berth/model/oci"
	"berth/runtime"
	"berth/runtime/containerd/registry"
)

// labelPulled marks an image that was pulled rather than imported. It holds the time of the pull.
const labelPulled = "berth.dev/pulled"

func isPulled(image images.Image) bool { return image.Labels[labelPulled] != "" }

// labelStays marks an image that was pulled in advance, and must be kept until a workload first uses it.
const labelStays = "berth.dev/stays-until-used"

// Resolve implements runtime.Puller. It returns the digest that source currently refers to.
func (s *Store) Resolve(ctx context.Context, source runtime.ImageSource) (string, error) {
	remote, err := s.policy.Load().Registries.Open(ctx, source)
	if err != nil {
		return "", err
	}
	defer remote.Close()

	target, err := remote.Resolve(ctx)
	if err != nil {
		return "", err
	}
	return target.Digest.String(), nil
}

// Pull implements runtime.Puller. It stores the image under source's reference, unless an imported image already has
// that name. Pulls of the same image run one at a time, so that the second reuses the first one's layers. Pulls of
// different images share the layers they have in common.
func (s *Store) Pull(
	ctx context.Context, source runtime.ImageSource, progress func(oci.PullProgress),
) (runtime.Image, error) {
	remote, err := s.policy.Load().Registries.Open(ctx, source)
	if err != nil {
		return runtime.Image{}, err
	}
	defer remote.Close()

	meter := &progressMeter{blobs: map[digest.Digest]*blobProgress{}}
	if progress != nil {
		stopReporting := s.reportProgress(remote.FullName, meter, func(m *progressMeter) {
			progress(m.progress(source.Reference))
		})
		defer stopReporting()
	}

	unlock, err := s.pullLocks.Lock(ctx, remote.FullName)
	if err != nil {
		return runtime.Image{}, fmt.Errorf("wait for concurrent pull of image %s: %w", source.Reference, err)
	}
	defer unlock()

	// Publish the meter, so that callers waiting to pull the same image can report this pull's progress.
	s.pullMeters.Store(remote.FullName, meter)
	defer s.pullMeters.Delete(remote.FullName)

	target, err := remote.Resolve(ctx)
	if err != nil {
		return runtime.Image{}, err
	}

	leased, lease, err := s.createPullLease(ctx, remote.FullName)
	if err != nil {
		return runtime.Image{}, err
	}

	p := &pull{Store: s, source: source, remote: remote, meter: meter}
	image, err := p.run(leased, target)
	if err != nil {
		err = p.explainError(leased, err)
	}

	// Deleting the lease lets containerd garbage collect the fetched content. That's safe after a success, when the
	// image refers to the content. It's also right if the image is unusable or doesn't fit. After any other error,
	// keep the lease, so that the next attempt can reuse the content.
	unusable := errors.Is(err, runtime.ErrInvalid) ||
		errors.Is(err, runtime.ErrPlatform) ||
		errors.Is(err, runtime.ErrNoSpace)
	if err == nil || unusable {
		s.deleteLease(ctx, lease)
	}
	return image, err
}

// pull holds the state of one call to Pull.
type pull struct {
	*Store
	source runtime.ImageSource
	remote *registry.Image
	meter  *progressMeter
}

// run fetches and unpacks an image, and then names it. It fetches the indexes, manifest and config first, so that an
// unsuitable image fails before any layers are downloaded. Layers are unpacked while others are still downloading.
func (p *pull) run(ctx context.Context, target ocispec.Descriptor) (runtime.Image, error) {
	found, err := p.fetchDocuments(ctx, target)
	if err != nil {
		return runtime.Image{}, err
	}

	image := images.Image{
		Name:   p.remote.StoredName,
		Target: target,
		Labels: map[string]string{labelPulled: time.Now().UTC().Format(time.RFC3339)},
	}
	if p.source.StaysUntilUsed {
		image.Labels[labelStays] = "true"
	}

	if err := p.labelChildren(ctx, image, found); err != nil {
		return runtime.Image{}, err
	}

	// Let other nodes read the image's blobs from this node while the pull is still running.
	done, err := p.addUnfinished(ctx, image, found)
	if err != nil {
		return runtime.Image{}, err
	}
	defer done()

	if err := p.fetchAndUnpack(ctx, image, found); err != nil {
		return runtime.Image{}, err
	}

	// A workspace's private image, copied from another node, counts toward that workspace's limits on this node too.
	if workspace := oci.WorkspaceOf(image.Name); workspace != "" {
		if err := p.labelSizes(ctx, image); err != nil {
			return runtime.Image{}, err
		}
		if err := p.makeWorkspaceSpace(ctx, workspace, []images.Image{image}); err != nil {
			return runtime.Image{}, err
		}
	}

	stored, err := p.namePulledImage(ctx, image)
	return stored, p.client.WrapError(err, "store image %s", p.source.Reference)
}

// explainError translates a failed pull's error, so that it wraps the matching error from package runtime.
func (p *pull) explainError(ctx context.Context, err error) error {
	what := "pull image " + p.source.Reference
	if ctx.Err() != nil {
		return fmt.Errorf("%s: %w", what, context.Cause(ctx))
	}

	// Errors in these classes have already been translated.
	classes := []error{
		runtime.ErrInvalid, runtime.ErrPlatform, runtime.ErrNoSpace, runtime.ErrDenied, runtime.ErrRegistry,
		runtime.ErrNotFound, runtime.ErrUnavailable,
	}
	for _, class := range classes {
		if errors.Is(err, class) {
			return err
		}
	}
	return p.client.WrapError(err, "%s", what)
}
