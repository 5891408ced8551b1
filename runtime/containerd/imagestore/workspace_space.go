package imagestore

import (
	"context"
	"math"
	"slices"

	"github.com/containerd/containerd/v2/core/images"

	"berth/model/oci"
)

// SpaceForSave implements runtime.Saver. It applies the checks that importForWorkspace starts with, as if the images in
// request.Evictable had already been removed.
func (s *Store) SpaceForSave(ctx context.Context, request oci.SpaceRequest) (oci.Space, error) {
	added := []images.Image{{Name: request.Name}}
	stored, err := s.listUnreplaced(ctx, added)
	if err != nil {
		return oci.Space{}, err
	}
	kept := slices.DeleteFunc(slices.Clone(stored), func(image images.Image) bool {
		return slices.Contains(request.Evictable, image.Name)
	})

	// Estimate the disk space that removing them would free. The estimate is too high if an image outside the
	// workspaces has some of the same layers, but that's better than refusing an image that would fit.
	freed := chargedBytes(stored) - chargedBytes(kept)

	scope, _ := oci.CutScope(request.Name)
	quota, err := s.scopeLimit(scope, kept, added, request.Needed)
	if err != nil {
		return oci.Space{}, err
	}

	disks, err := s.measureWorkspaceDisks(ctx)
	if err != nil {
		return oci.Space{}, err
	}
	if err := disks.check(-freed); err != nil {
		return oci.Space{}, err
	}

	space := oci.Space{DiskBytes: math.MaxInt64, QuotaBytes: quota.Bytes}
	for _, disk := range disks.disks {
		space.DiskBytes = min(space.DiskBytes, disk.freeAtStart+freed-disk.keepFree)
	}
	return space, nil
}
