package imagestore

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/containerd/containerd/v2/core/diff"
	"github.com/containerd/containerd/v2/core/mount"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/sync/semaphore"
)

// layerOrder fetches and unpacks an image's layers in order, except that the largest one doesn't wait its turn. It's
// often the last, and would otherwise be unpacked on one CPU while the network and the other CPUs are idle.
type layerOrder struct {
	diff.Applier
	fetchLayer fetchFunc
	layers     []ocispec.Descriptor
	unpacks    *semaphore.Weighted // limits concurrent unpacking of all layers but the largest

	// The first call to fetch picks the largest missing layer, and starts fetching it in the background.
	first        sync.Once
	largest      ocispec.Descriptor
	fetchLargest func() error // fetches only once, and returns the same result to every caller
	background   sync.WaitGroup
}

// wait blocks until the background fetch has finished. After a failure, containerd's unpacker doesn't wait for its own
// calls to fetch, so wait also keeps a late call from starting the background fetch.
func (o *layerOrder) wait() {
	o.first.Do(func() {
		o.fetchLargest = func() error { return context.Canceled }
	})
	o.background.Wait()
}

// fetch fetches a layer. The unpacker calls it for the first missing layer and for each one after that.
func (o *layerOrder) fetch(ctx context.Context, layer ocispec.Descriptor) error {
	o.first.Do(func() {
		missing := o.layers
		i := slices.IndexFunc(o.layers, func(d ocispec.Descriptor) bool { return d.Digest == layer.Digest })
		if i >= 0 {
			missing = o.layers[i:]
		}

		o.largest = slices.MaxFunc(missing, func(a, b ocispec.Descriptor) int { return cmp.Compare(a.Size, b.Size) })
		o.fetchLargest = sync.OnceValue(func() error { return o.fetchLayer(ctx, o.largest) })
		o.background.Go(func() {
			_ = o.fetchLargest() // fetch returns the error when the unpacker reaches this layer
		})
	})

	if layer.Digest == o.largest.Digest {
		return o.fetchLargest()
	}
	return o.fetchLayer(ctx, layer)
}

// Apply implements diff.Applier. The layer must have been fetched.
func (o *layerOrder) Apply(
	ctx context.Context, layer ocispec.Descriptor, mounts []mount.Mount, options ...diff.ApplyOpt,
) (ocispec.Descriptor, error) {
	if layer.Digest != o.largest.Digest {
		if err := o.unpacks.Acquire(ctx, 1); err != nil {
			return ocispec.Descriptor{}, err
		}
		defer o.unpacks.Release(1)
	}
	return o.Applier.Apply(ctx, layer, mounts, options...)
}
