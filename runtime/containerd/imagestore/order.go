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
	unpacks    *semaphore.Weighted

	first        sync.Once
	largest      ocispec.Descriptor // of the missing layers; set by the first fetch
	fetchLargest func() error
	background   sync.WaitGroup
}

// wait returns when the early fetch has ended. After a failure, the unpacker doesn't wait for its own calls of fetch.
func (o *layerOrder) wait() {
	o.first.Do(func() { o.fetchLargest = func() error { return context.Canceled } })
	o.background.Wait()
}

// fetch is called for each layer from the first missing one on.
func (o *layerOrder) fetch(ctx context.Context, layer ocispec.Descriptor) error {
	o.first.Do(func() {
		missing := o.layers[max(0, slices.IndexFunc(o.layers, func(d ocispec.Descriptor) bool { return d.Digest == layer.Digest })):]
		o.largest = slices.MaxFunc(missing, func(a, b ocispec.Descriptor) int { return cmp.Compare(a.Size, b.Size) })
		o.fetchLargest = sync.OnceValue(func() error { return o.fetchLayer(ctx, o.largest) })
		o.background.Go(func() { _ = o.fetchLargest() }) // its own call of fetch returns the error
	})
	if layer.Digest == o.largest.Digest {
		return o.fetchLargest()
	}
	return o.fetchLayer(ctx, layer)
}

// Apply implements diff.Applier. The layer must have been fetched.
func (o *layerOrder) Apply(ctx context.Context, layer ocispec.Descriptor, mounts []mount.Mount, options ...diff.ApplyOpt) (ocispec.Descriptor, error) {
	if layer.Digest != o.largest.Digest {
		if err := o.unpacks.Acquire(ctx, 1); err != nil {
			return ocispec.Descriptor{}, err
		}
		defer o.unpacks.Release(1)
	}
	return o.Applier.Apply(ctx, layer, mounts, options...)
}
