package imagestore

import (
	"testing"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"berth/model/oci"
)

// TestSkippedLayer checks that a host marks the layers that its pull doesn't fetch, because the host has
// the files of these layers. Other hosts then don't wait for these layers.
func TestSkippedLayer(t *testing.T) {
	layer := ocispec.Descriptor{MediaType: ocispec.MediaTypeImageLayer, Digest: digest.FromString("layer"), Size: 10}
	for _, unpacked := range []bool{false, true} {
		image := &unfinishedImage{unpacked: map[digest.Digest]bool{layer.Digest: unpacked}, ingests: []string{t.TempDir()}}
		if part, err := image.read(t.Context(), layer, 0); err != nil || part.IsSkipped != unpacked || part.Size != 10 {
			t.Errorf("unpacked %t: %+v, %v", unpacked, part, err)
		}
	}
}

// TestUnfinishedBlobOfAnotherImage checks that the permission for one image doesn't give the blobs of another image.
func TestUnfinishedBlobOfAnotherImage(t *testing.T) {
	var s Store
	s.unfinished.Store(&unfinishedImage{digest: "image", parts: map[digest.Digest]ocispec.Descriptor{"layer": {}}}, nil)
	for blob, want := range map[oci.Blob]bool{
		{Image: "image", Digest: "layer"}: true, {Image: "other", Digest: "layer"}: false, {Image: "image", Digest: "other"}: false,
	} {
		if found := s.findUnfinished(blob) != nil; found != want {
			t.Errorf("%+v: %t", blob, found)
		}
	}
}
