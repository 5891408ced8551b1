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

// An image gets its name last, when all its content is stored. The image is either imported from an archive, or pulled
// (labelPulled). An import replaces any image of the same name. A pull never replaces an imported image.

// nameImages stores the names of imported images, which replace earlier images of the same names. Labels on each index
// and manifest protect the blobs that it lists from containerd's garbage collector. Labels and name are set under one
// lock, so that DiscardLayers can't remove the labels in between.
func (s *Store) nameImages(ctx context.Context, found []images.Image) error {
	s.namesMu.Lock()
	defer s.namesMu.Unlock()

	for _, image := range found {
		err := images.Walk(ctx, images.SetChildrenLabels(s.client.ContentStore(), s.storedParts()), image.Target)
		if err == nil {
			err = errors.Join(s.keepReplaced(ctx, image), s.keepPulled(ctx, image))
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
	if err != nil || isPulled(old) || old.Target.Digest == next.Target.Digest {
		return images.Image{}, connection.IgnoreNotFound(err)
	}
	old.Name = oci.ReplacedName(old.Name, old.Target.Digest.String())
	return old, nil
}

// keepPulled names the pulled image that a new image will replace by its digest, because instances are pinned to it and
// its registry may drop it. Copies of a workspace's images aren't kept: they count for its limits, and have an original.
func (s *Store) keepPulled(ctx context.Context, next images.Image) error {
	old, err := s.client.ImageService().Get(ctx, next.Name)
	if err != nil || !isPulled(old) || old.Target.Digest == next.Target.Digest || oci.WorkspaceOf(old.Name) != "" {
		return connection.IgnoreNotFound(err)
	}
	if old.Name, err = oci.DigestName(old.Name, old.Target.Digest.String()); err != nil {
		return err
	}
	if _, err = s.client.ImageService().Create(ctx, old); errdefs.IsAlreadyExists(connection.Native(err)) {
		return nil
	}
	return err
}

func (s *Store) putImage(ctx context.Context, image images.Image) error {
	service := s.client.ImageService()
	_, err := service.Create(ctx, image)
	if errdefs.IsAlreadyExists(connection.Native(err)) {
		_, err = service.Update(ctx, image, "target", "labels") // an import removes labelPulled
	}
	return err
}

// namePulledImage stores the name of a pulled image. An image that was imported under the name stays, because a pull
// must not replace the image that other users run. The pulled image then gets a name with its digest; berth finds the
// image for a container by the digest.
func (p *pull) namePulledImage(ctx context.Context, image images.Image) (runtime.Image, error) {
	p.namesMu.Lock()
	defer p.namesMu.Unlock()

	old, err := p.client.ImageService().Get(ctx, image.Name)
	wasImported := err == nil && !isPulled(old)
	switch {
	case connection.IgnoreNotFound(err) != nil:
		return runtime.Image{}, err
	case wasImported && old.Target.Digest == image.Target.Digest:
		return p.describeImage(ctx, old)
	case wasImported:
		image.Name, err = oci.DigestName(image.Name, image.Target.Digest.String())
	default:
		err = p.keepPulled(ctx, image)
	}

	if err == nil {
		err = p.putImage(ctx, image)
	}
	if err != nil {
		return runtime.Image{}, err
	}
	return p.describeImage(ctx, image)
}
