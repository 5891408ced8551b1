package imagestore

import (
	"cmp"
	"context"
	"slices"
	"strconv"

	"github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/opencontainers/image-spec/identity"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"berth/model/oci"
)

// This file decides how much a private image counts toward a quota, and whose quota that is. Quotas belong to scopes. A
// scope is a workspace (a team) or one of its members, and is a prefix of the image's name. A member can publish an
// image, which gives it a second name in the workspace's scope.

// labelSpace holds the size of a workspace's image in bytes, as measured by spaceOf.
const labelSpace = "berth.dev/space"

// labelPublisher marks an image that a member has published to the workspace. It holds the member's scope, because the
// image still counts toward their quota.
const labelPublisher = "berth.dev/publisher"

// bytesPerFile is the minimum charge per file, so that tiny files can't exhaust the inodes. ext4 has one inode for
// every 16 KiB.
const bytesPerFile = 16 << 10

// spaceOf returns the bytes that an image takes up, counting both its blobs and its unpacked files. An OCI index can
// list several images for this node's platform. All of them are stored, but only one is unpacked.
func (s *Store) spaceOf(ctx context.Context, image images.Image) (int64, error) {
	var blobBytes int64
	count := images.HandlerFunc(func(_ context.Context, d ocispec.Descriptor) ([]ocispec.Descriptor, error) {
		blobBytes += d.Size // checkedSizes has verified the declared size
		return nil, nil
	})

	children := images.FilterPlatforms(images.ChildrenHandler(s.client.ContentStore()), hostPlatform)
	if err := images.Walk(ctx, images.Handlers(count, children), image.Target); err != nil {
		return 0, err
	}

	layers, err := client.NewImageWithPlatform(s.client.Client, image, hostPlatform).RootFS(ctx)
	if err != nil {
		return 0, err
	}

	usage, err := s.layerUsage(ctx, identity.ChainID(layers).String())
	if err != nil {
		return 0, err
	}
	return blobBytes + max(usage.Size, usage.Inodes*bytesPerFile), nil
}

// chargedSpace returns the bytes that an image counts toward quotas. A published image is free while the publisher's
// original is stored, since they share their content.
func chargedSpace(image images.Image, stored []images.Image) int64 {
	publisher := image.Labels[labelPublisher]
	isOriginal := func(other images.Image) bool {
		scope, _ := oci.CutScope(other.Name)
		return scope == publisher && other.Target.Digest == image.Target.Digest && !isPulled(other)
	}
	if publisher != "" && slices.ContainsFunc(stored, isOriginal) {
		return 0
	}

	size, _ := strconv.ParseInt(image.Labels[labelSpace], 10, 64) // a missing label counts as 0
	return size
}

// chargedScope returns the scope whose quota an image counts toward.
func chargedScope(image images.Image) string {
	scope, _ := oci.CutScope(image.Name)
	return cmp.Or(image.Labels[labelPublisher], scope)
}

// isKeptForColleagues reports whether an image is an old version of a published image that its publisher doesn't need.
// needed lists the digests of the images that the publisher uses. The publisher can't delete such a version while
// colleagues use it, so it counts only toward the workspace's quota.
func isKeptForColleagues(image images.Image, needed []string) bool {
	digest := image.Target.Digest.String()
	return image.Labels[labelPublisher] != "" && oci.IsReplaced(image.Name, digest) && !slices.Contains(needed, digest)
}
