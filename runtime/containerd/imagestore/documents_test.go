package imagestore

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"testing"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/plugins/content/local"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/sys/unix"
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
