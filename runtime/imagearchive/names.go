package imagearchive

import (
	"cmp"
	"fmt"
	"slices"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"berth/internal/message"
	"berth/model/oci"
)

// namedImages returns the images in index. If name isn't empty, the index must list a single image, which gets that
// name. Otherwise, each image's name comes from its annotations.
func namedImages(index *ocispec.Index, name string) ([]Image, error) {
	if count := len(index.Manifests); count == 0 || count > maxImages {
		return nil, newCountError(count)
	}

	if name != "" {
		// An image with several tags is listed once per tag, so compare digests instead of counting entries.
		first := index.Manifests[0]
		otherImage := func(d ocispec.Descriptor) bool { return d.Digest != first.Digest }
		if slices.ContainsFunc(index.Manifests, otherImage) {
			return nil, message.Errorf("%w: archive contains %d images, so they can't all be named %s",
				ErrInvalid, len(index.Manifests), name).
				Advise("Omit --name")
		}
		index.Manifests = index.Manifests[:1]
	}

	var found []Image
	taken := map[oci.Reference]bool{}
	for _, manifest := range index.Manifests {
		annotations := manifest.Annotations
		image := Image{
			Name:   cmp.Or(name, annotations[annotationName], annotations[ocispec.AnnotationRefName]),
			Target: manifest,
		}
		image.Target.Annotations = nil

		parsed, err := oci.ParseReference(image.Name)
		switch {
		case image.Name == "":
			return nil, message.Errorf("%w: archive contains an unnamed image", ErrInvalid).
				Advise("Name it with --name, e.g. --name demo:latest")
		case err != nil:
			return nil, message.Errorf("%w: bad image name %.100q: %w", ErrInvalid, image.Name, err).
				Advise("Use a name like demo:latest")
		case parsed.Digest() != "" && parsed.Digest() != manifest.Digest.String():
			return nil, fmt.Errorf("%w: image digest %.100s doesn't match the digest in its name %s",
				ErrInvalid, manifest.Digest, image.Name)
		case taken[parsed]:
			return nil, fmt.Errorf("%w: archive has multiple images named %s", ErrInvalid, image.Name)
		}

		taken[parsed] = true
		found = append(found, image)
	}
	return found, nil
}

func newCountError(count int) error {
	return fmt.Errorf("%w: archive contains %d images (must be 1 to %d)", ErrInvalid, count, maxImages)
}

// annotationName is the annotation in which containerd and Docker store an image's full name.
const annotationName = "io.containerd.image.name"

// addScope prefixes each image's name with scope, which says what workspace or member may use it (see oci.Scope).
func addScope(scope string, images []Image) error {
	for i := range images {
		reference, err := oci.ParseReference(images[i].Name)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrInvalid, err)
		}

		images[i].Name = scope + oci.ScopeEnd + reference.String()
		if len(images[i].Name) > oci.MaxReference {
			return message.Errorf("%w: image name %.100s is too long", ErrInvalid, reference).
				Advise("Choose a shorter one with --name")
		}
	}
	return nil
}
