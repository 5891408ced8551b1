package imagestore

import (
	"context"
	"errors"
	goruntime "runtime"
	"sync/atomic"
	"time"

	"github.com/containerd/containerd/v2/core/diff"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/mount"
	"github.com/containerd/containerd/v2/core/unpack"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/sync/semaphore"

	"berth/runtime/containerd/registry"
)

// MaxParallelUnpacks is the largest number of layers of an image that are unpacked at a time.
const MaxParallelUnpacks = 8

// unpackLayers unpacks the layers of an image into snapshots. unpackLayers calls fetch for each layer that has no
// snapshot yet, several at a time, and unpacks a layer while others still arrive. applier writes the files of a layer.
func (s *Store) unpackLayers(ctx context.Context, image images.Image, applier diff.Applier, fetch func(context.Context, ocispec.Descriptor) error) error {
	store := s.client.ContentStore()
	manifest, err := images.Manifest(ctx, store, image.Target, hostPlatform)
	if err != nil {
		return err
	}
	capabilities, err := s.snapshotterCapabilities(ctx)
	if err != nil {
		return err
	}
	// Without the capability "rebase", which old versions of containerd lack, one layer is unpacked after another.
	unpacks := min(MaxParallelUnpacks, max(2, goruntime.NumCPU()))
	unpacker, err := unpack.NewUnpacker(ctx, store,
		unpack.WithUnpackPlatform(unpack.Platform{
			Platform: hostPlatform, SnapshotterKey: Snapshotter, Snapshotter: s.client.SnapshotService(Snapshotter),
			SnapshotterCapabilities: capabilities, Applier: applier,
		}),
		unpack.WithLimiter(semaphore.NewWeighted(registry.ParallelFetches)), unpack.WithUnpackLimiter(semaphore.NewWeighted(int64(unpacks))))
	if err != nil {
		return err
	}
	handler := images.HandlerFunc(func(ctx context.Context, d ocispec.Descriptor) ([]ocispec.Descriptor, error) {
		switch {
		case images.IsManifestType(d.MediaType):
			return append([]ocispec.Descriptor{manifest.Config}, manifest.Layers...), nil
		case images.IsLayerType(d.MediaType):
			return nil, fetch(ctx, d)
		}
		return nil, nil
	})
	start := ocispec.Descriptor{MediaType: ocispec.MediaTypeImageManifest, Digest: image.Target.Digest, Size: image.Target.Size}
	err = images.Dispatch(ctx, unpacker.Unpack(handler), nil, start)
	_, unpackErr := unpacker.Wait()
	return errors.Join(err, unpackErr)
}

// snapshotterCapabilities returns what the snapshotter of containerd can do.
func (s *Store) snapshotterCapabilities(ctx context.Context) ([]string, error) {
	response, err := s.client.IntrospectionService().Plugins(ctx, "type==io.containerd.snapshotter.v1,id=="+Snapshotter)
	if err != nil {
		return nil, s.client.WrapError(err, "ask containerd for the properties of its snapshotter")
	}
	var all []string
	for _, plugin := range response.Plugins {
		all = append(all, plugin.Capabilities...)
	}
	return all, nil
}

// limitedApplier limits the time in which all layers of an image are unpacked, without the time in which layers are
// fetched. The space limits aren't enough: a small layer can decompress to terabytes that take no disk space.
type limitedApplier struct {
	diff.Applier
	limit time.Duration
	used  atomic.Int64 // ns, the sum over all layers
	fail  context.CancelCauseFunc
}

// Apply implements diff.Applier.
func (a *limitedApplier) Apply(ctx context.Context, layer ocispec.Descriptor, mounts []mount.Mount, options ...diff.ApplyOpt) (ocispec.Descriptor, error) {
	began := time.Now()
	defer func() { a.used.Add(int64(time.Since(began))) }()
	tooSlow := newUnpackTimeoutError(a.limit)
	ctx, cancel := context.WithTimeoutCause(ctx, a.limit-time.Duration(a.used.Load()), tooSlow)
	defer cancel()
	applied, err := a.Applier.Apply(ctx, layer, mounts, options...)
	if err != nil && errors.Is(context.Cause(ctx), tooSlow) {
		a.fail(tooSlow)
	}
	return applied, err
}
