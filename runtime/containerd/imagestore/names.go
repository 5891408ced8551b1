package imagestore

import (
	"context"
	"errors"

	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/errdefs"

	"berth/model/oci"
	"berth/runtime"
	"berth/runtime/containerd/connection"
)

// Naming an image creates its record in containerd. That's the last step of an import or a pull, after all the content
// is stored. Pulled images have labelPulled, and imported ones don't.
//
// An import takes the name from any image that has it, but a pull never takes the name of an imported image. The image
// that loses its name usually stays under another one: see keepReplaced for imported images, and keepPulled for pulled
// ones.

// nameImages names imported images, replacing any earlier images with the same names. It first labels each index and
// manifest, to protect the blobs they list from containerd's garbage collector. Both steps happen under one lock, so
// that DiscardLayers can't remove the labels in between.
func (s *Store) nameImages(ctx context.Context, found []images.Image) error {
	s.namesMu.Lock()
	defer s.namesMu.Unlock()

	for _, image := range found {
		if err := s.nameImage(ctx, image); err != nil {
			return s.client.WrapError(err, "store image %s", image.Name)
		}
	}
	return nil
}

// nameImage labels and names one imported image. The caller must hold s.namesMu.
func (s *Store) nameImage(ctx context.Context, image images.Image) error {
	setLabels := images.SetChildrenLabels(s.client.ContentStore(), s.storedParts())
	if err := images.Walk(ctx, setLabels, image.Target); err != nil {
		return err
	}

	// Preserve the image that has the name now. It's either imported or pulled, so at most one of these calls acts.
	if err := errors.Join(s.keepReplaced(ctx, image), s.keepPulled(ctx, image)); err != nil {
		return err
	}
	return s.putImage(ctx, image)
}

// keepReplaced gives a second name to the imported image that next is about to replace, because workloads may still be
// waiting to start from it. The cluster removes that image once no instance needs it.
func (s *Store) keepReplaced(ctx context.Context, next images.Image) error {
	replaced, err := s.findReplaced(ctx, next)
	if err != nil || replaced.Name == "" {
		return err
	}
	return s.putImage(ctx, replaced)
}

// findReplaced returns the imported image that next is about to replace, with its name set to its oci.ReplacedName.
// If there is no such image, the name is empty.
func (s *Store) findReplaced(ctx context.Context, next images.Image) (images.Image, error) {
	current, err := s.client.ImageService().Get(ctx, next.Name)
	if err != nil {
		return images.Image{}, connection.IgnoreNotFound(err)
	}
	if isPulled(current) || current.Target.Digest == next.Target.Digest {
		return images.Image{}, nil
	}

	current.Name = oci.ReplacedName(current.Name, current.Target.Digest.String())
	return current, nil
}

// keepPulled keeps the pulled image that next is about to replace, under the name NAME@DIGEST. Instances are pinned to
// that image's digest, which the registry may stop serving.
func (s *Store) keepPulled(ctx context.Context, next images.Image) error {
	current, err := s.client.ImageService().Get(ctx, next.Name)
	if err != nil {
		return connection.IgnoreNotFound(err)
	}
	if !isPulled(current) || current.Target.Digest == next.Target.Digest {
		return nil
	}

	// A workspace's private image was pulled from another node, which has the original. Keeping this copy would only
	// use up the workspace's quota.
	if oci.WorkspaceOf(current.Name) != "" {
		return nil
	}

	current.Name, err = oci.DigestName(current.Name, current.Target.Digest.String())
	if err != nil {
		return err
	}

	_, err = s.client.ImageService().Create(ctx, current)
	if errdefs.IsAlreadyExists(connection.Native(err)) {
		return nil
	}
	return err
}

// putImage creates an image record, or updates the existing one with the same name.
func (s *Store) putImage(ctx context.Context, image images.Image) error {
	service := s.client.ImageService()
	_, err := service.Create(ctx, image)
	if errdefs.IsAlreadyExists(connection.Native(err)) {
		// Replace the labels too, so that importing over a pulled image clears labelPulled.
		_, err = service.Update(ctx, image, "target", "labels")
	}
	return err
}

// namePulledImage names a pulled image. It never takes the name from an imported image, because other users may be
// running that one. In that case, the pulled image is named NAME@DIGEST instead, which works because berth looks up a
// container's image by digest.
func (p *pull) namePulledImage(ctx context.Context, image images.Image) (runtime.Image, error) {
	p.namesMu.Lock()
	defer p.namesMu.Unlock()

	current, err := p.client.ImageService().Get(ctx, image.Name)
	if connection.IgnoreNotFound(err) != nil {
		return runtime.Image{}, err
	}

	takenByImport := err == nil && !isPulled(current)
	if takenByImport {
		if current.Target.Digest == image.Target.Digest {
			return p.describeImage(ctx, current) // the same image, so it stays an imported one
		}
		image.Name, err = oci.DigestName(image.Name, image.Target.Digest.String())
	} else {
		err = p.keepPulled(ctx, image)
	}
	if err != nil {
		return runtime.Image{}, err
	}

	if err := p.putImage(ctx, image); err != nil {
		return runtime.Image{}, err
	}
	return p.describeImage(ctx, image)
}
