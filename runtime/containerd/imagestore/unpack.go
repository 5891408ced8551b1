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

// MaxParallelUnpacks is how many of an image's layers can be unpacked at once.
const MaxParallelUnpacks = 8

// fetchFunc makes sure that a layer's blob is stored.
type fetchFunc func(context.Context, ocispec.Descriptor) error

// unpackLayers unpacks an image's layers into snapshots, using applier to write their files. It calls fetch for each
// layer that has no intact snapshot, several at a time, and unpacks layers while others are still downloading.
func (s *Store) unpackLayers(ctx context.Context, image images.Image, applier diff.Applier, fetch fetchFunc) error {
	if err := s.repairLayers(ctx, image, applier, fetch); err != nil {
		return err
	}

	store := s.client.ContentStore()
	manifest, err := images.Manifest(ctx, store, image.Target, hostPlatform)
	if err != nil {
		return err
	}

	// The unpacker only works in parallel if the snapshotter has the "rebase" capability. Old versions of containerd
	// lack it, so they unpack one layer at a time.
	capabilities, err := s.snapshotterCapabilities(ctx)
	if err != nil {
		return err
	}

	// layerOrder unpacks the largest layer right away, which takes one of the MaxParallelUnpacks slots. The other
	// layers go in order, and get one slot per CPU.
	const minSlots = 2
	slots := max(minSlots, goruntime.NumCPU())
	slots = min(slots, MaxParallelUnpacks-1)
	order := &layerOrder{
		Applier:    applier,
		fetchLayer: fetch,
		layers:     manifest.Layers,
		unpacks:    semaphore.NewWeighted(int64(slots)),
	}

	unpacker, err := unpack.NewUnpacker(ctx, store,
		unpack.WithUnpackPlatform(unpack.Platform{
			Platform:                hostPlatform,
			SnapshotterKey:          Snapshotter,
			Snapshotter:             s.snapshotter(),
			SnapshotterCapabilities: capabilities,
			Applier:                 order,
		}),
		unpack.WithLimiter(semaphore.NewWeighted(registry.ParallelFetches)),
		unpack.WithUnpackLimiter(semaphore.NewWeighted(math.MaxInt64)), // layerOrder enforces the real limit
	)
	if err != nil {
		return err
	}

	// images.Dispatch walks the image from start, and asks handler for each descriptor's children. image.Target may be
	// an index of several platforms' manifests, but the manifest is already chosen. So start claims to be a manifest,
	// and handler answers with the chosen one's config and layers.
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

	// Wait for the unpacker and the background fetch, even after an error.
	err = images.Dispatch(ctx, unpacker.Unpack(handler), nil, start)
	_, unpackErr := unpacker.Wait()
	order.wait()
	return errors.Join(err, unpackErr)
}

// snapshotterCapabilities returns the optional features that containerd's snapshotter supports.
func (s *Store) snapshotterCapabilities(ctx context.Context) ([]string, error) {
	response, err := s.client.IntrospectionService().Plugins(ctx, snapshotterPlugin)
	if err != nil {
		return nil, s.client.WrapError(err, "get snapshotter capabilities")
	}

	var capabilities []string
	for _, plugin := range response.Plugins {
		capabilities = append(capabilities, plugin.Capabilities...)
	}
	return capabilities, nil
}

// limitedApplier limits the total time spent unpacking an image's layers, not counting the time to fetch them. The
// space limits aren't enough, because a small layer can decompress to terabytes that take no disk space.
type limitedApplier struct {
	diff.Applier
	store *Store
	extra atomic.Int64            // nanoseconds that the sizes of the layers so far add to Store.UnpackTimeout
	used  atomic.Int64            // nanoseconds spent on all layers so far
	fail  context.CancelCauseFunc // called when the time runs out
}

// Apply implements diff.Applier.
func (a *limitedApplier) Apply(
	ctx context.Context, layer ocispec.Descriptor, mounts []mount.Mount, options ...diff.ApplyOpt,
) (ocispec.Descriptor, error) {
	start := time.Now()
	defer func() {
		elapsed := time.Since(start)
		a.used.Add(int64(elapsed))
	}()

	extra := a.extra.Add(int64(a.store.timeToUnpack(ctx, layer)))
	limit := a.store.UnpackTimeout + time.Duration(extra)
	tooSlow := newUnpackTimeoutError(limit)
	remaining := limit - time.Duration(a.used.Load())
	ctx, cancel := context.WithTimeoutCause(ctx, remaining, tooSlow)
	defer cancel()

	applied, err := a.Applier.Apply(ctx, layer, mounts, options...)
	if err != nil && errors.Is(context.Cause(ctx), tooSlow) {
		a.fail(tooSlow)
	}
	return applied, err
}

// unpack unpacks an image whose layers are already stored. It returns runtime.ErrNotFound if a layer is missing.
func (s *Store) unpack(ctx context.Context, image images.Image) error {
	checkStored := func(ctx context.Context, layer ocispec.Descriptor) error {
		_, err := s.client.ContentStore().Info(ctx, layer.Digest)
		return s.client.WrapError(err, "layer %s of image %s", layer.Digest, image.Name)
	}
	return s.unpackLayers(ctx, image, s.client.DiffService(), checkStored)
}

// unpackWithLimits unpacks a stored image under the same limits as an import. Calls run one at a time.
func (s *Store) unpackWithLimits(ctx context.Context, image images.Image) error {
	releaseSlot, err := acquireSlot(ctx, s.importSlot)
	if err != nil {
		return err
	}
	defer releaseSlot()

	space, err := s.newDiskSpace(ctx)
	if err != nil {
		return err
	}

	watched, stop := s.watchUnpacking(ctx, space, image)
	defer stop()

	if err := s.unpack(watched, image); err != nil {
		return s.unpackError(ctx, watched, image, err)
	}
	return space.check(0)
}

// unpackError explains why an image couldn't be unpacked. watched is the child of ctx that was used for unpacking. If
// a limit was exceeded, context.Cause(watched) says which one.
func (s *Store) unpackError(ctx, watched context.Context, image images.Image, err error) error {
	if limitExceeded := watched.Err() != nil && ctx.Err() == nil; limitExceeded {
		return context.Cause(watched)
	}

	alreadyExplained := errors.Is(err, runtime.ErrNoSpace) ||
		errors.Is(err, runtime.ErrInvalid) ||
		errors.Is(err, runtime.ErrNotFound)
	if alreadyExplained {
		return err
	}

	if ctx.Err() == nil && connection.IsDiskFull(err) {
		s.cfg.Log.Warn("failed to unpack image: disk is full", "image", image.Name, "error", err)
		return message.Errorf("%w: image disk is full", runtime.ErrNoSpace).
			Advise("To remove an image: `berth image rm IMAGE`")
	}
	if interrupted := ctx.Err() != nil || connection.IsUnavailable(err); interrupted {
		return s.client.WrapError(err, "unpack image %s", image.Name)
	}

	// Nothing else explains the failure, so blame the image.
	return fmt.Errorf("%w: can't unpack layers: %w", runtime.ErrInvalid, err)
}

const (
	// unpackTimeout is the default for Store.UnpackTimeout. It limits how long unpacking an image may take, since other
	// imports have to wait in the meantime.
	unpackTimeout = 30 * time.Minute

	// unpackTimePerMiB is added to the limit for each MiB of compressed layers, so that a large image can finish on a
	// slow disk.
	unpackTimePerMiB = time.Second
)

// timeToUnpack returns how much time a stored layer adds to the limit. It ignores the size that the manifest claims,
// which a hostile image could inflate.
func (s *Store) timeToUnpack(ctx context.Context, layer ocispec.Descriptor) time.Duration {
	stored, err := s.client.ContentStore().Info(ctx, layer.Digest)
	if err != nil {
		return 0 // unpacking reports a missing layer
	}
	return time.Duration(stored.Size/mib) * unpackTimePerMiB
}

// unpackLimit returns how long unpacking stored images may take. A layer counts once, however often it's listed.
func (s *Store) unpackLimit(ctx context.Context, stored []images.Image) time.Duration {
	limit := s.UnpackTimeout
	counted := map[string]bool{}
	for _, image := range stored {
		manifest, err := images.Manifest(ctx, s.client.ContentStore(), image.Target, hostPlatform)
		if err != nil {
			continue // unpacking reports this too
		}

		for _, layer := range manifest.Layers {
			if !counted[layer.Digest.String()] {
				counted[layer.Digest.String()] = true
				limit += s.timeToUnpack(ctx, layer)
			}
		}
	}
	return limit
}

// watchUnpacking returns a context that's canceled when unpacking the stored images takes too much disk space or time.
func (s *Store) watchUnpacking(
	ctx context.Context, space *diskSpace, stored ...images.Image,
) (watched context.Context, stop func()) {
	limit := s.unpackLimit(ctx, stored)
	ctx, cancel := context.WithTimeoutCause(ctx, limit, newUnpackTimeoutError(limit))
	watched, stopWatch := space.watch(ctx)
	return watched, func() {
		stopWatch()
		cancel()
	}
}

func newUnpackTimeoutError(limit time.Duration) error {
	return fmt.Errorf("%w: unpacking timed out after %s", runtime.ErrInvalid, words.Duration(limit))
}
