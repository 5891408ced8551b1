package imagestore

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/plugins/content/local"
	"github.com/containerd/platforms"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/sys/unix"

	"berth/runtime"
	"berth/runtime/oci"
)

func TestLimitsOfImages(t *testing.T) {
	space := &diskSpace{max: 100, disks: []disk{{keepFree: 10}}, statfs: func(_ string, stat *unix.Statfs_t) error {
		*stat = unix.Statfs_t{Bsize: 1, Bavail: 50}
		return nil
	}}
	layers := make([]ocispec.Descriptor, maxLayers+1)
	for name, c := range map[string]struct{ allowed, refused error }{
		"free space":     {space.check(40), space.check(41)},
		"unpacked bytes": {space.checkUnpacked(100, 0), space.checkUnpacked(101, 0)},
		"unpacked files": {space.checkUnpacked(0, maxFiles), space.checkUnpacked(0, maxFiles+1)},
		"layers":         {checkLayerCount(layers[:maxLayers]), checkLayerCount(layers)},
	} {
		if c.allowed != nil || c.refused == nil {
			t.Errorf("%s: at the limit: %v; beyond the limit: %v", name, c.allowed, c.refused)
		}
	}
}

func TestChooseManifest(t *testing.T) {
	own, other, attestation := new(platforms.DefaultSpec()), &ocispec.Platform{OS: "plan9", Architecture: "mips"}, &ocispec.Platform{OS: "unknown"}
	choose := func(all ...*ocispec.Platform) (index int64, err error) {
		var children []ocispec.Descriptor
		for i, platform := range all {
			children = append(children, ocispec.Descriptor{Size: int64(i), Platform: platform})
		}
		chosen, err := chooseManifest(children)
		return chosen.Size, err
	}
	for i, c := range []struct {
		index []*ocispec.Platform
		want  int64
	}{
		{[]*ocispec.Platform{other, own}, 1}, {[]*ocispec.Platform{own, own}, 0}, {[]*ocispec.Platform{other, nil, nil}, 1},
		{[]*ocispec.Platform{nil, own}, 1}, {[]*ocispec.Platform{own, nil}, 0},
	} {
		if got, err := choose(c.index...); got != c.want || err != nil {
			t.Errorf("index %d: entry %d, %v", i, got, err)
		}
	}
	if _, err := choose(other, attestation); !errors.Is(err, runtime.ErrPlatform) || !strings.Contains(err.Error(), "plan9/mips, and") {
		t.Errorf("no entry for this host: %v", err)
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

// TestRepeatedIndex checks that an index is read once. Otherwise a few indexes that each list the next one many times
// would take years.
func TestRepeatedIndex(t *testing.T) {
	store, err := local.NewStore(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	var children []ocispec.Descriptor
	for range 4 {
		text, _ := json.Marshal(ocispec.Index{Manifests: children})
		index := ocispec.Descriptor{MediaType: ocispec.MediaTypeImageIndex, Digest: digest.FromBytes(text), Size: int64(len(text))}
		if err := content.WriteBlob(t.Context(), store, "index", bytes.NewReader(text), index); err != nil {
			t.Fatal(err)
		}
		children = []ocispec.Descriptor{index, index}
	}
	const want = 1 + 3*2
	if parts := slices.Collect(localParts(t.Context(), store, images.Image{Target: children[0]}, images.IsIndexType)); len(parts) != want {
		t.Errorf("localParts yields %d parts, want %d", len(parts), want)
	}
	visits := 0
	count := images.HandlerFunc(func(context.Context, ocispec.Descriptor) ([]ocispec.Descriptor, error) {
		visits++
		return nil, nil
	})
	if err := images.Walk(t.Context(), images.Handlers(count, checkedChildren(store)), children[0]); err != nil || visits != want {
		t.Errorf("checkedChildren visits %d parts, want %d: %v", visits, want, err)
	}
}
