package imagearchive

import (
	"cmp"
	"fmt"
	"slices"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"berth/model/oci"
)

// namedImages returns the images of an index with their names: name, or the names in the
// annotations.
func namedImages(index *ocispec.Index, name string) ([]Image, error) {
	if count := len(index.Manifests); count == 0 || count > maxImages {
		return nil, newCountError(count)
	}
	if name != "" {
		first := index.Manifests[0]
		if slices.ContainsFunc(index.Manifests, func(d ocispec.Descriptor) bool { return d.Digest != first.Digest }) {
			return nil, fmt.Errorf("%w: the archive contains %d images, so they can't all be named %s; leave out the name", ErrInvalid, len(index.Manifests), name)
		}
		index.Manifests = index.Manifests[:1]
	}
	var found []Image
	taken := map[oci.Reference]bool{}
	for _, manifest := range index.Manifests {
		image := Image{Name: cmp.Or(name, manifest.Annotations[annotationName], manifest.Annotations[ocispec.AnnotationRefName]), Target: manifest}
		image.Target.Annotations = nil
		parsed, err := oci.ParseReference(image.Name)
		switch {
		case image.Name == "":
			return nil, fmt.Errorf("%w: the archive contains an image without a name; give it a name such as demo:latest (--name)", ErrInvalid)
		case err != nil:
			return nil, fmt.Errorf("%w: %.100q can't be the name of an image; give it a name such as demo:latest: %w", ErrInvalid, image.Name, err)
		case parsed.Digest() != "" && parsed.Digest() != manifest.Digest.String():
			return nil, fmt.Errorf("%w: the image has digest %.100s, not that of its name %s", ErrInvalid, manifest.Digest, image.Name)
		case taken[parsed]:
			return nil, fmt.Errorf("%w: the archive gives the name %s to more than one image", ErrInvalid, image.Name)
		}
		taken[parsed] = true
		found = append(found, image)
	}
	return found, nil
}

func newCountError(count int) error {
	return fmt.Errorf("%w: the archive contains %d images; 1 to %d are allowed", ErrInvalid, count, maxImages)
}

// annotationName is the annotation in which containerd and Docker store the complete name.
const annotationName = "io.containerd.image.name"

// addScope puts a scope before the names of images. The scope says which workspace or member may use them (oci.Scope).
func addScope(scope string, images []Image) error {
	for i := range images {
		reference, err := oci.ParseReference(images[i].Name)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrInvalid, err)
		}
		images[i].Name = scope + oci.ScopeEnd + reference.String()
		if len(images[i].Name) > oci.MaxReference {
			return fmt.Errorf("%w: the name %.100s of an image is too long; give it a shorter name (--name)", ErrInvalid, reference)
		}
	}
	return nil
}
