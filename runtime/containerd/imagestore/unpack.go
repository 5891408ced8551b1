package imagestore

import (
	"context"
	"errors"
	"fmt"
	"math"
	goruntime "runtime"
	"sync/atomic"
	"time"

	"github.com/containerd/containerd/v2/core/diff"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/mount"
	"github.com/containerd/containerd/v2/core/unpack"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/sync/semaphore"

	"berth/internal/message"
	"berth/internal/words"
	"berth/runtime"
	"berth/runtime/containerd/connection"
	"berth/runtime/containerd/registry"
)

// MaxParallelUnpacks is the largest number of layers of an image that are unpacked at a time.
const MaxParallelUnpacks = 8

// fetchFunc makes sure that a layer's blob is stored.
type fetchFunc func(context.Context, ocispec.Descriptor) error

// unpackLayers unpacks the layers of an image into snapshots. unpackLayers calls fetch for each layer that has no
// intact snapshot, several at a time, and unpacks a layer while others still arrive. applier writes the files of a layer.
func (s *Store) unpackLayers(ctx context.Context, image images.Image, applier diff.Applier, fetch fetchFunc) error {
	if err := s.repairLayers(ctx, image, applier, fetch); err != nil {
		return err
	}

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
	unpacks := min(MaxParallelUnpacks-1, max(2, goruntime.NumCPU())) // plus the largest layer
	order := &layerOrder{
		Applier:    applier,
		fetchLayer: fetch,
		layers:     manifest.Layers,
		unpacks:    semaphore.NewWeighted(int64(unpacks)),
	}

	unpacker, err := unpack.NewUnpacker(ctx, store,
		unpack.WithUnpackPlatform(unpack.Platform{
			Platform:                hostPlatform,
			SnapshotterKey:          Snapshotter,
			Snapshotter:             s.snapshotter(),
			SnapshotterCapabilities: capabilities,
			Applier:                 order,
		}),
		unpack.WithLimiter(semaphore.NewWeighted(registry.ParallelFetches)), unpack.WithUnpackLimiter(semaphore.NewWeighted(math.MaxInt64)))

	if err != nil {
		return err
	}

	handler := images.HandlerFunc(func(ctx context.Context, d ocispec.Descriptor) ([]ocispec.Descriptor, error) {
		switch {
		case images.IsManifestType(d.MediaType):
			return append([]ocispec.Descriptor{manifest.Config}, manifest.Layers...), nil
		case images.IsLayerType(d.MediaType):
			return nil, order.fetch(ctx, d)
		}
		return nil, nil
	})

	start := ocispec.Descriptor{
		MediaType: ocispec.MediaTypeImageManifest,
		Digest:    image.Target.Digest,
		Size:      image.Target.Size,
	}

	err = images.Dispatch(ctx, unpacker.Unpack(handler), nil, start)
	_, unpackErr := unpacker.Wait()
	order.wait()
	return errors.Join(err, unpackErr)
}

// snapshotterCapabilities returns what the snapshotter of containerd can do.
func (s *Store) snapshotterCapabilities(ctx context.Context) ([]string, error) {
	response, err := s.client.IntrospectionService().Plugins(ctx, snapshotterPlugin)
	if err != nil {
		return nil, s.client.WrapError(err, "get snapshotter capabilities")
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

// unpack unpacks an image whose layers are stored. The error is ErrNotFound if a layer is missing.
func (s *Store) unpack(ctx context.Context, image images.Image) error {
	return s.unpackLayers(ctx, image, s.client.DiffService(), func(ctx context.Context, layer ocispec.Descriptor) error {
		_, err := s.client.ContentStore().Info(ctx, layer.Digest)
		return s.client.WrapError(err, "layer %s of image %s", layer.Digest, image.Name)
	})
}

// unpackWithLimits unpacks a stored image with the limits of an import, one image at a time.
func (s *Store) unpackWithLimits(ctx context.Context, image images.Image) error {
	leave, err := acquireSlot(ctx, s.importSlot)
	if err != nil {
		return err
	}
	defer leave()

	space, err := s.newDiskSpace(ctx)
	if err != nil {
		return err
	}

	watched, stop := s.watchUnpacking(ctx, space)
	defer stop()

	if err := s.unpack(watched, image); err != nil {
		return s.unpackError(ctx, watched, image, err)
	}
	return space.check(0)
}

// unpackError explains why an image couldn't be unpacked. watched is the context of the unpacking, derived from ctx:
// its cause says which limit was exceeded.
func (s *Store) unpackError(ctx, watched context.Context, image images.Image, err error) error {
	switch {
	case watched.Err() != nil && ctx.Err() == nil:
		return context.Cause(watched)
	case errors.Is(err, runtime.ErrNoSpace), errors.Is(err, runtime.ErrInvalid), errors.Is(err, runtime.ErrNotFound):
		return err
	case ctx.Err() == nil && connection.IsDiskFull(err):
		s.cfg.Log.Warn("failed to unpack image: disk is full", "image", image.Name, "error", err)
		return message.Errorf("%w: image disk is full", runtime.ErrNoSpace).Advise("To remove an image: `berth image rm IMAGE`")
	case ctx.Err() != nil, connection.IsUnavailable(err):
		return s.client.WrapError(err, "unpack image %s", image.Name)
	}
	return fmt.Errorf("%w: can't unpack layers: %w", runtime.ErrInvalid, err)
}

// unpackTimeout limits the unpacking of an image, for which other imports wait. The space limits aren't enough: a small
// archive can decompress to terabytes that take no disk space.
const unpackTimeout = 30 * time.Minute

// watchUnpacking returns a context that ends when the unpacking takes too much disk space or too much time.
func (s *Store) watchUnpacking(ctx context.Context, space *diskSpace) (watched context.Context, stop func()) {
	ctx, cancel := context.WithTimeoutCause(ctx, s.UnpackTimeout, newUnpackTimeoutError(s.UnpackTimeout))
	watched, stopWatch := space.watch(ctx)
	return watched, func() {
		stopWatch()
		cancel()
	}
}

func newUnpackTimeoutError(limit time.Duration) error {
	return fmt.Errorf("%w: unpacking timed out after %s", runtime.ErrInvalid, words.Duration(limit))
}
