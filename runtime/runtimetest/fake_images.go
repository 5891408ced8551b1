package runtimetest

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/google/uuid"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"berth/internal/secretscan"
	"berth/model/oci"
	"berth/runtime"
	"berth/runtime/imagearchive"
)

func digestOf(content []byte) string { return digest.FromBytes(content).String() }

// Import implements runtime.Runtime. The Fake accepts only archives of single-platform images.
func (f *Fake) Import(ctx context.Context, stream io.Reader, name string, _ ...string) ([]runtime.Image, error) {
	if err := f.enter(ctx, "Import"); err != nil {
		return nil, err
	}

	stored := blobs{}
	archive := imagearchive.Archive{StoreBlob: stored.store}
	found, err := archive.Read(stream, name)
	if err != nil {
		return nil, err
	}

	images := make([]runtime.Image, len(found))
	for i, image := range found {
		size, err := stored.sizeOf(image.Target.Digest)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", runtime.ErrInvalid, err)
		}
		images[i] = runtime.Image{Reference: image.Name, Digest: image.Target.Digest.String(), Size: size}
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	maps.Copy(f.blobs, stored)
	for _, image := range images {
		f.putImported(image)
	}
	return images, nil
}

// putImported stores an image that didn't come from a registry. If its name belongs to a different image that also
// wasn't pulled, the old image is kept under the name from oci.ReplacedName. The caller must hold f.mu.
func (f *Fake) putImported(image runtime.Image) {
	old, exists := f.images[image.Reference]
	wasImported := exists && old.Pulled.IsZero()
	if wasImported && old.Digest != image.Digest {
		old.Reference = oci.ReplacedName(old.Reference, old.Digest)
		f.images[old.Reference] = old
	}
	f.putImage(image)
}

// putImage stores an image. If its name belongs to a different image that was pulled and isn't private to a workspace,
// the old image is kept under its digest. The caller must hold f.mu.
func (f *Fake) putImage(image runtime.Image) {
	old := f.images[image.Reference]
	wasPulled := !old.Pulled.IsZero()
	if wasPulled && old.Digest != image.Digest && oci.WorkspaceOf(old.Reference) == "" {
		old.Reference, _ = oci.DigestName(old.Reference, old.Digest) // it was pulled, so the name is valid
		f.images[old.Reference] = old
	}
	f.images[image.Reference] = image
}

// Save implements runtime.Saver. The saved image is the base image plus one layer of random content.
func (f *Fake) Save(ctx context.Context, spec runtime.SaveSpec) (runtime.Saved, error) {
	if err := f.enter(ctx, "Save"); err != nil {
		return runtime.Saved{}, err
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	c := f.containers[spec.Container]
	base, hasBase := f.images[spec.Base]
	switch {
	case c == nil || !hasBase:
		return runtime.Saved{}, fmt.Errorf("container %s with image %s: %w",
			spec.Container, spec.Base, runtime.ErrNotFound)
	case c.State != runtime.StateRunning:
		return runtime.Saved{}, fmt.Errorf("container %s: %w", spec.Container, runtime.ErrNotRunning)
	}

	// Images from a simulated registry have no manifest, so for those we start from an empty one.
	var manifest ocispec.Manifest
	_ = json.Unmarshal(f.blobs[digest.Digest(base.Digest)], &manifest)

	manifest.Config = f.blobs.add([]byte("{}"))
	layer := f.blobs.add([]byte(uuid.NewString()))
	manifest.Layers = append(manifest.Layers, layer)
	encoded, err := json.Marshal(manifest)
	if err != nil {
		return runtime.Saved{}, err
	}
	target := f.blobs.add(encoded)

	image := runtime.Image{Reference: spec.Name, Digest: target.Digest.String(), Size: base.Size + 1}
	f.putImported(image)
	return runtime.Saved{Image: image}, nil
}

// FindSecretsInImage implements runtime.Saver. It finds nothing, because fake images contain no files.
func (f *Fake) FindSecretsInImage(ctx context.Context, _, _ string, _ secretscan.Search) ([]secretscan.Finding, error) {
	return nil, f.enter(ctx, "FindSecretsInImage")
}

// FindSecretsOnDisk implements runtime.Saver. It finds nothing, because fake containers write no files.
func (f *Fake) FindSecretsOnDisk(ctx context.Context, _ string, _ secretscan.Search) ([]secretscan.Finding, error) {
	return nil, f.enter(ctx, "FindSecretsOnDisk")
}

// SpaceForSave implements runtime.Saver. The fake always has plenty of space.
func (f *Fake) SpaceForSave(ctx context.Context, _ oci.SpaceRequest) (oci.Space, error) {
	return oci.Space{DiskBytes: 1 << 40, QuotaBytes: 1 << 40}, f.enter(ctx, "SpaceForSave")
}

// PublishImage implements runtime.Saver.
func (f *Fake) PublishImage(ctx context.Context, reference, name string, _ ...string) (runtime.Image, error) {
	if err := f.enter(ctx, "PublishImage"); err != nil {
		return runtime.Image{}, err
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	source, exists := f.images[reference]
	if !exists {
		return runtime.Image{}, fmt.Errorf("image %s: %w", reference, runtime.ErrNotFound)
	}

	image := runtime.Image{Reference: name, Digest: source.Digest, Size: source.Size}
	f.putImported(image)
	return image, nil
}

// Images implements runtime.Runtime.
func (f *Fake) Images(ctx context.Context) ([]runtime.Image, error) {
	if err := f.enter(ctx, "Images"); err != nil {
		return nil, err
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	list := make([]runtime.Image, 0, len(f.images))
	for _, reference := range slices.Sorted(maps.Keys(f.images)) {
		list = append(list, f.images[reference])
	}
	return list, nil
}

// RemoveImage implements runtime.Runtime.
func (f *Fake) RemoveImage(ctx context.Context, reference string, needed ...string) error {
	if err := f.enter(ctx, "RemoveImage"); err != nil {
		return err
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	image, ok := f.images[reference]
	if !ok {
		return fmt.Errorf("image %s: %w", reference, runtime.ErrNotFound)
	}

	// needed lists the digests of images that must be kept. Such an image is renamed instead of removed.
	if slices.Contains(needed, image.Digest) && !oci.IsReplaced(reference, image.Digest) {
		image.Reference = oci.ReplacedName(reference, image.Digest)
		f.images[image.Reference] = image
		delete(f.images, reference)
		return nil
	}

	for id, c := range f.containers {
		if c.Image == reference && c.imageDigest == image.Digest {
			return fmt.Errorf("image %s: container %s: %w", reference, id, runtime.ErrInUse)
		}
	}

	delete(f.images, reference)
	return nil
}

// blobs holds the content of blobs, keyed by digest.
type blobs map[digest.Digest][]byte

// store adds a blob. Unless want is empty, the content must have that digest.
func (b blobs) store(want digest.Digest, _ int64, content io.Reader) error {
	blob, err := io.ReadAll(content)
	if err != nil {
		return fmt.Errorf("%w: %w", runtime.ErrInvalid, err)
	}

	found := digest.FromBytes(blob)
	if want != "" && want != found {
		return fmt.Errorf("%w: archive blob %s is corrupt", runtime.ErrInvalid, want)
	}

	b[found] = blob
	return nil
}

func (b blobs) add(content []byte) ocispec.Descriptor {
	d := ocispec.Descriptor{Digest: digest.FromBytes(content), Size: int64(len(content))}
	b[d.Digest] = content
	return d
}

// partsOf returns the digest of a manifest, followed by the digests of its layers and config if the
// manifest is in b.
func (b blobs) partsOf(name digest.Digest) []digest.Digest {
	var manifest ocispec.Manifest
	parts := []digest.Digest{name}
	if err := json.Unmarshal(b[name], &manifest); err != nil {
		return parts
	}

	for _, part := range append(manifest.Layers, manifest.Config) {
		parts = append(parts, part.Digest)
	}
	return parts
}

// sizeOf returns the total size of a manifest and the blobs that it references.
func (b blobs) sizeOf(name digest.Digest) (int64, error) {
	var manifest ocispec.Manifest
	if err := json.Unmarshal(b[name], &manifest); err != nil {
		return 0, fmt.Errorf("manifest %s: %w", name, err)
	}

	size := int64(len(b[name]))
	for _, part := range append(manifest.Layers, manifest.Config) {
		blob, ok := b[part.Digest]
		if !ok {
			return 0, fmt.Errorf("blob %s is missing", part.Digest)
		}
		size += int64(len(blob))
	}
	return size, nil
}
