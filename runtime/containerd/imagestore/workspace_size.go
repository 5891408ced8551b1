package imagestore

import (
	"context"
	"slices"
	"strconv"

	"github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/opencontainers/image-spec/identity"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"berth/model/oci"
)

// labelSpace is the label of images that belong to a workspace. Its value is the number of
// bytes that the image needs, stored and unpacked.
const labelSpace = "berth.dev/space"

// labelPublisher is the label of an image that a member has given to the workspace. Its value is the scope of the member, for
// whose limits the image still counts.
const labelPublisher = "berth.dev/publisher"

// bytesPerFile is how many bytes of a workspace's space each file needs at least, because disks have a limited
// number of inodes: ext4 has one for 16 KiB.
const bytesPerFile = 16 << 10

// spaceOf returns the space that an image needs, stored and unpacked. An OCI index can have several images for this
// host: all are stored, and one is unpacked.
func (s *Store) spaceOf(ctx context.Context, image images.Image) (int64, error) {
	var stored int64
	count := images.HandlerFunc(func(_ context.Context, d ocispec.Descriptor) ([]ocispec.Descriptor, error) {
		stored += d.Size // see checkedSizes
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
	return stored + max(usage.Size, usage.Inodes*bytesPerFile), err
}

// chargedSpace returns the bytes with which an image counts. A given image is free while the publisher has the same image among
// the stored images.
func chargedSpace(image images.Image, stored []images.Image) int64 {
	publisher := image.Labels[labelPublisher]
	if publisher != "" && slices.ContainsFunc(stored, func(own images.Image) bool {
		scope, _ := oci.CutScope(own.Name)
		return scope == publisher && own.Target.Digest == image.Target.Digest && own.Labels[labelPulled] == ""
	}) {
		return 0
	}
	need, _ := strconv.ParseInt(image.Labels[labelSpace], 10, 64)
	return need
}
