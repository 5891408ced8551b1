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

// layerOrder controls when containerd's unpacker fetches and unpacks each of an image's layers. Layers go in order,
// except that the largest one starts right away. The largest layer is often the last, and would otherwise be unpacked
// on one CPU while the network and the other CPUs are idle.
type layerOrder struct {
	diff.Applier
	fetchLayer fetchFunc
	layers     []ocispec.Descriptor
	unpacks    *semaphore.Weighted // limits concurrent unpacking of all layers but the largest

	// The first call to fetch picks the largest missing layer, and starts fetching it in the background.
	startLargest sync.Once
	largest      ocispec.Descriptor
	fetchLargest func() error // fetches only once, and returns the same result to every caller
	background   sync.WaitGroup
}

// wait blocks until the background fetch has finished. After a failure, containerd's unpacker can return while its
// calls to fetch are still pending. So wait first uses up startLargest, which keeps a late call from starting the
// background fetch.
func (o *layerOrder) wait() {
	o.startLargest.Do(func() {
		o.fetchLargest = func() error { return context.Canceled }
	})
	o.background.Wait()
}

// fetch fetches a layer. The unpacker calls it for the first layer that isn't unpacked yet, and for each later one.
func (o *layerOrder) fetch(ctx context.Context, layer ocispec.Descriptor) error {
	o.startLargest.Do(func() {
		// The layers before this one don't need to be fetched.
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

// Apply implements diff.Applier. It unpacks a layer that has already been fetched. Only the largest layer skips the
// concurrency limit.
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
