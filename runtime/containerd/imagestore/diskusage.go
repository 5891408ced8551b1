package imagestore

import (
	"context"
	"fmt"

	"github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/opencontainers/image-spec/identity"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/sys/unix"

	"berth/model/oci"
	"berth/runtime/containerd/connection"
)

// BytesByScope returns the space that images take on the disk that holds dir, as blobs and unpacked. Each layer counts
// once: for a scope (see oci.CutScope) if only that scope's images have it, and otherwise for "". The sizes are the ones
// that containerd recorded, so no files are read.
func (s *Store) BytesByScope(ctx context.Context, dir string) (map[string]int64, error) {
	scopes, err := s.scopesOfParts(ctx)
	if err != nil {
		return nil, s.client.WrapError(err, "list the layers of images")
	}
	hasBlobs, err := s.isOnDiskOf(ctx, "type==io.containerd.content.v1", dir)
	if err != nil {
		return nil, err
	}
	hasSnapshots, err := s.isOnDiskOf(ctx, snapshotterPlugin, dir)
	if err != nil {
		return nil, err
	}

	sizes := map[string]int64{}
	if hasBlobs {
		err := s.client.ContentStore().Walk(ctx, func(blob content.Info) error {
			sizes[scopes[blob.Digest.String()]] += blob.Size
			return nil
		})
		if err != nil {
			return nil, s.client.WrapError(err, "list blobs")
		}
	}
	if !hasSnapshots {
		return sizes, nil
	}

	snapshotter := s.client.SnapshotService(Snapshotter)
	err = snapshotter.Walk(ctx, func(ctx context.Context, snapshot snapshots.Info) error {
		if snapshot.Kind != snapshots.KindCommitted {
			return nil // it's a container's, or is still being unpacked
		}
		usage, err := snapshotter.Usage(ctx, snapshot.Name)
		if connection.IsNotFound(err) {
			return nil
		}
		sizes[scopes[snapshot.Name]] += usage.Size
		return err
	})
	return sizes, s.client.WrapError(err, "measure layers")
}

// scopesOfParts maps the digests of blobs and the names of snapshots to the only scope that uses them, or to "".
func (s *Store) scopesOfParts(ctx context.Context) (map[string]string, error) {
	list, err := s.client.ImageService().List(ctx)
	if err != nil {
		return nil, err
	}

	scopes := map[string]string{}
	for _, image := range list {
		scope, _ := oci.CutScope(image.Name)
		use := func(part string) {
			if other, used := scopes[part]; used && other != scope {
				scopes[part] = ""
				return
			}
			scopes[part] = scope
		}

		useBlob := images.HandlerFunc(func(_ context.Context, blob ocispec.Descriptor) ([]ocispec.Descriptor, error) {
			use(blob.Digest.String())
			return nil, nil
		})
		children := images.FilterPlatforms(images.ChildrenHandler(s.client.ContentStore()), hostPlatform)

		// An image that's incomplete or for another platform can't be read. Its parts then count for nobody.
		_ = images.Walk(ctx, images.Handlers(useBlob, children), image.Target)
		diffIDs, _ := client.NewImageWithPlatform(s.client.Client, image, hostPlatform).RootFS(ctx)
		for _, snapshot := range identity.ChainIDs(diffIDs) {
			use(snapshot.String())
		}
	}
	return scopes, ctx.Err()
}

// isOnDiskOf reports whether the containerd plugin that matches a filter stores its files on the same disk as dir.
func (s *Store) isOnDiskOf(ctx context.Context, filter, dir string) (bool, error) {
	roots, err := s.pluginRoots(ctx, filter)
	if err != nil || len(roots) == 0 {
		return false, err
	}

	var ofRoot, ofDir unix.Stat_t
	if err := unix.Stat(roots[0], &ofRoot); err != nil {
		return false, fmt.Errorf("stat %s: %w", roots[0], err)
	}
	if err := unix.Stat(dir, &ofDir); err != nil {
		return false, fmt.Errorf("stat %s: %w", dir, err)
	}
	return ofRoot.Dev == ofDir.Dev, nil
}
