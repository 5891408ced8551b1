package runtimetest

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"berth/model/oci"
	"berth/runtime"
)

// Remote describes an image that a test adds to a registry, with Fake.Offer or Host.Offer.
type Remote struct {
	Reference string
	// Username and Password are the login that the registry requires. They're empty if it requires none.
	Username, Password string
	// Build is a seed for the digest: the same Reference and Build give the same digest on every node. If Build is
	// empty, the digest is random.
	Build string
	// Architecture is the architecture that the image is built for, or empty for the host's own.
	Architecture string
	// Version distinguishes images with the same Reference. Different versions have different digests.
	Version string
	// Damaged gives the image a layer whose content doesn't match its digest.
	Damaged bool
}

// remote is an image in one of the Fake's simulated registries.
type remote struct {
	Remote
	digest string
}

// remoteSize is the size of each simulated image in bytes. Each image has two layers.
const remoteSize = 1000

// Offer adds an image to a simulated registry and returns the digest. An existing image with the same reference is
// replaced. A registry is unreachable until an image has been added to it.
func (f *Fake) Offer(offered Remote) (digest string) {
	f.mu.Lock()
	defer f.mu.Unlock()

	build := cmp.Or(offered.Build, uuid.NewString())
	blob := f.blobs.add([]byte(offered.Reference + build))
	digest = blob.Digest.String()
	f.remotes[offered.Reference] = remote{Remote: offered, digest: digest}
	return digest
}

// Allow limits pulls to the given registries.
func (f *Fake) Allow(hosts ...string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.allowed = hosts
}

// SetImageDisk sets the result of ImageDisk.
func (f *Fake) SetImageDisk(use runtime.DiskUse) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.disk = use
}

// ImageDisk implements runtime.Puller.
func (f *Fake) ImageDisk(ctx context.Context) (runtime.DiskUse, error) {
	if err := f.enter(ctx, "ImageDisk"); err != nil {
		return runtime.DiskUse{}, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.disk, nil
}

// Resolve implements runtime.Puller.
func (f *Fake) Resolve(ctx context.Context, source runtime.ImageSource) (string, error) {
	if err := f.enter(ctx, "Resolve"); err != nil {
		return "", err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	found, err := f.lookUp(source)
	return found.digest, err
}

// Pull implements runtime.Puller. To inject a fault halfway through, after the first of the image's two layers, use the
// method name "Unpack": Block("Unpack") stalls the pull there, and FailNext("Unpack", err) makes it fail there.
func (f *Fake) Pull(
	ctx context.Context, source runtime.ImageSource, progress func(oci.PullProgress),
) (runtime.Image, error) {
	if progress == nil {
		progress = func(oci.PullProgress) {}
	}
	if err := f.enter(ctx, "Pull"); err != nil {
		return runtime.Image{}, err
	}

	found, err := f.find(ctx, source)
	if err != nil {
		return runtime.Image{}, err
	}
	if found.Architecture != "" {
		return runtime.Image{}, fmt.Errorf("%w: image %s is built for %s",
			runtime.ErrPlatform, source.Reference, found.Architecture)
	}

	halfway := oci.PullProgress{
		Reference:  source.Reference,
		DoneBytes:  remoteSize / 2,
		TotalBytes: remoteSize,
		Layers:     2,
		LayersDone: 1,
	}
	progress(halfway)

	// A pull that fails reports its progress one last time.
	if err := f.enter(ctx, "Unpack"); err != nil {
		progress(halfway)
		return runtime.Image{}, err
	}
	if found.Damaged {
		progress(halfway)
		return runtime.Image{}, fmt.Errorf("%w: image %s: layer doesn't match its digest",
			runtime.ErrInvalid, source.Reference)
	}

	progress(oci.PullProgress{
		Reference:  source.Reference,
		DoneBytes:  remoteSize,
		TotalBytes: remoteSize,
		Layers:     2,
		LayersDone: 2,
		Unpacking:  true,
	})

	f.mu.Lock()
	defer f.mu.Unlock()

	image := runtime.Image{
		Reference:      source.Reference,
		Digest:         found.digest,
		Size:           remoteSize,
		Pulled:         time.Now().UTC().Truncate(time.Second),
		StaysUntilUsed: source.StaysUntilUsed,
	}

	reference, err := oci.ParseReference(source.Reference)
	if err == nil && source.Scope != (oci.Scope{}) {
		image.Reference = source.Scope.StoredName(reference.String())
	}

	f.putImage(image)
	return image, nil
}

// find tries to fetch the image from other nodes, using source.Peers. If that fails, it looks the image up in the
// simulated registries.
func (f *Fake) find(ctx context.Context, source runtime.ImageSource) (remote, error) {
	if source.Peers != nil && source.Digest != "" {
		if fetched, err := fetchFromPeers(ctx, source); err == nil {
			f.mu.Lock()
			defer f.mu.Unlock()
			maps.Copy(f.blobs, fetched)
			return remote{digest: source.Digest}, nil
		}
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	return f.lookUp(source)
}

// fetchFromPeers downloads all blobs of an image and verifies their digests.
func fetchFromPeers(ctx context.Context, source runtime.ImageSource) (blobs, error) {
	fetched := blobs{}
	image := digest.Digest(source.Digest)

	// At first, partsOf returns only the manifest. Once the manifest has been fetched, the list also has its layers
	// and config.
	for i := 0; i < len(fetched.partsOf(image)); i++ {
		name := fetched.partsOf(image)[i]

		var content []byte
		for {
			part, err := source.Peers(ctx, name.String(), int64(len(content)), 0)
			if err != nil {
				return nil, err
			}
			if len(part.Data) == 0 {
				return nil, io.ErrUnexpectedEOF
			}

			content = append(content, part.Data...)
			if int64(len(content)) >= part.Size {
				break
			}
		}

		if err := fetched.store(name, 0, bytes.NewReader(content)); err != nil {
			return nil, err
		}
	}
	return fetched, nil
}

// lookUp looks an image up in the simulated registries: by digest if source has one, and otherwise by name. Unlike
// find, it never asks other nodes. The caller must hold f.mu.
func (f *Fake) lookUp(source runtime.ImageSource) (remote, error) {
	name, pinnedDigest, _ := strings.Cut(source.Reference, "@")
	if source.Digest != "" {
		pinnedDigest = source.Digest
	}

	host, _, _ := strings.Cut(name, "/")
	if name == "" || strings.ContainsAny(name, " ?") || strings.ToLower(name) != name {
		return remote{}, fmt.Errorf("%w: bad image name %q", runtime.ErrInvalid, source.Reference)
	}
	if !f.allows(host) {
		return remote{}, fmt.Errorf("%w: registry %s isn't allowed", runtime.ErrDenied, host)
	}

	reachable := false
	for reference, offered := range f.remotes {
		if strings.HasPrefix(reference, host+"/") {
			reachable = true
		}

		sameName := reference == name
		sameDigest := pinnedDigest != "" && offered.digest == pinnedDigest

		// The login is checked even if only the name matches and the digest doesn't.
		wrongLogin := offered.Username != source.Username || offered.Password != source.Password
		if (sameName || sameDigest) && wrongLogin {
			return remote{}, fmt.Errorf("%w: registry %s rejected the credentials", runtime.ErrDenied, host)
		}
		if sameDigest || (sameName && pinnedDigest == "") {
			return offered, nil
		}
	}

	if !reachable {
		return remote{}, fmt.Errorf("%w: %s is unreachable", runtime.ErrRegistry, host)
	}
	return remote{}, fmt.Errorf("%w: registry %s has no image %s", runtime.ErrNotFound, host, source.Reference)
}

func (f *Fake) allows(host string) bool {
	return len(f.allowed) == 0 || slices.Contains(f.allowed, host)
}

// ReadBlob implements runtime.Puller. An image from a simulated registry consists of a single blob, which has the
// same digest as the image.
func (f *Fake) ReadBlob(ctx context.Context, blob oci.Blob, offset int64) (oci.BlobPart, error) {
	if err := f.enter(ctx, "ReadBlob"); err != nil {
		return oci.BlobPart{}, err
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	wanted := digest.Digest(blob.Digest)
	content, exists := f.blobs[wanted]
	size := int64(len(content))

	// Serve the blob only if it's part of the requested image, and that image is stored here.
	for _, image := range f.images {
		if image.Digest != blob.Image {
			continue
		}

		parts := f.blobs.partsOf(digest.Digest(blob.Image))
		if exists && slices.Contains(parts, wanted) && offset <= size {
			return oci.BlobPart{
				MediaType: ocispec.MediaTypeImageManifest,
				Size:      size,
				Data:      content[offset:min(size, offset+oci.MaxBlobPart)],
			}, nil
		}
	}
	return oci.BlobPart{}, fmt.Errorf("%w: blob %s of image %s", runtime.ErrNotFound, blob.Digest, blob.Image)
}

// ImageUser returns the user running the test, whatever the image, so that tests can chown files without root.
func (f *Fake) ImageUser(ctx context.Context, _, _ string) (runtime.User, error) {
	if err := f.enter(ctx, "ImageUser"); err != nil {
		return runtime.User{}, err
	}
	return runtime.User{UID: uint32(os.Getuid()), GID: uint32(os.Getgid())}, nil // #nosec G115 -- ids aren't negative
}

// RemoveUnfinishedPulls implements runtime.Puller. It does nothing, because fake pulls leave nothing behind.
func (f *Fake) RemoveUnfinishedPulls(ctx context.Context) error {
	return f.enter(ctx, "RemoveUnfinishedPulls")
}

// DiscardLayers implements runtime.Puller. It does nothing, because fake images have no layers to discard.
func (f *Fake) DiscardLayers(ctx context.Context) error {
	return f.enter(ctx, "DiscardLayers")
}

// CheckImage implements runtime.Puller. It fails only if a fault has been injected.
func (f *Fake) CheckImage(ctx context.Context, _ string, depth runtime.CheckDepth) error {
	if depth == runtime.CheckFull {
		return f.enter(ctx, "CheckImage full")
	}
	return f.enter(ctx, "CheckImage")
}
