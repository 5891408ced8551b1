package imagestore

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

func TestLargestMissingLayerIsFetchedEarly(t *testing.T) {
	layers := []ocispec.Descriptor{{Digest: "present", Size: 9}, {Digest: "first", Size: 1}, {Digest: "second", Size: 2}, {Digest: "large", Size: 5}}
	var fetched []string
	var mu sync.Mutex
	errLarge := errors.New("connection reset")
	o := &layerOrder{layers: layers, fetchLayer: func(_ context.Context, layer ocispec.Descriptor) error {
		mu.Lock()
		defer mu.Unlock()
		if fetched = append(fetched, string(layer.Digest)); layer.Digest == "large" {
			return errLarge
		}
		return nil
	}}
	if err := o.fetch(t.Context(), layers[1]); err != nil {
		t.Fatal(err)
	}
	o.wait()
	if slices.Sort(fetched); !slices.Equal(fetched, []string{"first", "large"}) {
		t.Errorf("fetched %v", fetched)
	}
	if err := o.fetch(t.Context(), layers[3]); !errors.Is(err, errLarge) || len(fetched) != 2 {
		t.Errorf("in its own turn: %v, after fetching %v", err, fetched)
	}
}
