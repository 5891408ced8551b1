package imagestore

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/identity"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"berth/model/oci"
)

// This file decides how much a private image counts toward a quota, and whose quota that is. Quotas belong to scopes. A
// scope is a workspace (a team) or one of its members, and is a prefix of the image's name. A member can publish an
// image, which gives it a second name in the workspace's scope.

// Images often share layers: every image that's saved from a container has all the layers of the container's image. A
// quota counts each layer once, so an image's size is recorded in parts, which labelSizes measures.
const (
	// labelLayerPrefix is followed by a layerID. The label holds the layer's size in bytes, as a blob and unpacked.
	labelLayerPrefix = "berth.dev/layer."

	// labelSpace holds the size in bytes of the rest of the image.
	labelSpace = "berth.dev/space"
)

// labelPublisher marks an image that a member has published to the workspace. It holds the member's scope, because the
// image still counts toward their quota.
const labelPublisher = "berth.dev/publisher"

// bytesPerFile is the minimum charge per file, so that tiny files can't exhaust the inodes. ext4 has one inode for
// every 16 KiB.
const bytesPerFile = 16 << 10

// labelSizes measures an unpacked image, and adds the sizes to its labels, which must not be nil. An OCI index can list
// several images for this node's platform. All of them are stored, but only one is unpacked.
func (s *Store) labelSizes(ctx context.Context, image images.Image) error {
	rest, err := s.blobBytes(ctx, image)
	if err != nil {
		return err
	}

	manifest, err := images.Manifest(ctx, s.client.ContentStore(), image.Target, hostPlatform)
	if err != nil {
		return err
	}
	diffIDs, err := client.NewImageWithPlatform(s.client.Client, image, hostPlatform).RootFS(ctx)
	if err != nil {
		return err
	}
	if len(diffIDs) != len(manifest.Layers) {
		return fmt.Errorf("layer count mismatch: %d in the manifest, %d in the image config",
			len(manifest.Layers), len(diffIDs))
	}

	// Give each layer a label. That leaves rest with the JSON documents, and the images that aren't unpacked.
	for i, snapshot := range identity.ChainIDs(diffIDs) {
		usage, err := s.client.SnapshotService(Snapshotter).Usage(ctx, snapshot.String())
		if err != nil {
			return err
		}

		blob := manifest.Layers[i]
		size := blob.Size + max(usage.Size, usage.Inodes*bytesPerFile)
		image.Labels[labelLayerPrefix+layerID(blob.Digest, snapshot)] = strconv.FormatInt(size, 10)
		rest -= blob.Size
	}

	image.Labels[labelSpace] = strconv.FormatInt(rest, 10)
	return nil
}

// blobBytes returns the total size of an image's blobs.
func (s *Store) blobBytes(ctx context.Context, image images.Image) (int64, error) {
	var total int64
	count := images.HandlerFunc(func(_ context.Context, d ocispec.Descriptor) ([]ocispec.Descriptor, error) {
		total += d.Size // checkedSizes has verified the declared size
		return nil, nil
	})

	children := images.FilterPlatforms(images.ChildrenHandler(s.client.ContentStore()), hostPlatform)
	err := images.Walk(ctx, images.Handlers(count, children), image.Target)
	return total, err
}

// layerID identifies a layer by both its blob and its snapshot. Either alone would let a user store data for free: the
// same files can be compressed in many ways, and the same blob is unpacked again on top of other layers.
func layerID(blob, snapshot digest.Digest) string {
	sum := sha256.Sum256([]byte(blob + " " + snapshot))
	return hex.EncodeToString(sum[:16]) // short, because listing the images returns all labels in one message
}

// chargedBytes returns the space that images take up together. It counts each layer once, and each image once however
// many names it has. An image that hasn't been measured yet counts as 0.
func chargedBytes(list []images.Image) int64 {
	parts := map[string]int64{} // keyed by a layer's label, or by the image's digest for the rest
	for _, image := range list {
		for label, value := range image.Labels {
			size, _ := strconv.ParseInt(value, 10, 64) // other labels aren't used
			switch {
			case strings.HasPrefix(label, labelLayerPrefix):
				parts[label] = size
			case label == labelSpace:
				key := image.Target.Digest.String()
				parts[key] = max(parts[key], size)
			}
		}
	}

	var total int64
	for _, size := range parts {
		total += size
	}
	return total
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
