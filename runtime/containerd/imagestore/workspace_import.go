package imagestore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/snapshots"

	"berth/internal/message"
	"berth/internal/words"
	"berth/model/oci"
	"berth/runtime"
)

// Members of a workspace (a tenant) may import images that only the workspace, or only the member, can use. The name of
// such an image begins with this scope (oci.Scope). The import has two phases, which both check the limits of
// workspace_limits.go: receive the archive, then unpack and name its images.

// maxWorkspaceImports is how many archives are received at a time, at most one for each oci.Scope.
const maxWorkspaceImports = 8

// Images of workspaces leave 1/workspaceFreeDivisor of a disk and of its inodes free, so that members with many
// workspaces can't stop the pulls of other users.
const workspaceFreeDivisor = 10

// Limit is the space that is left for images.
type Limit struct {
	Bytes int64
	Err   error // for an image that needs more
}

// importSpace is the space for the blobs of an import.
type importSpace struct {
	left Limit
	disk *diskSpace
}

// reserve must be called before bytes are stored.
func (m *importSpace) reserve(size int64) error {
	if m.left.Bytes -= size; m.left.Bytes < 0 {
		return m.left.Err
	}
	return m.disk.reserve(size)
}

// importForWorkspace stores images that count for the limits of a scope. receive stores their blobs. That may be slow, so
// the import takes importSlot, which blocks other imports, only for the unpacking. expected has the images as far as they
// are known in advance, and needed the digests of the images that are still in use.
func (s *Store) importForWorkspace(ctx context.Context, scope string, expected []images.Image, needed []string,
	receive func(context.Context, *importSpace) ([]images.Image, error)) ([]runtime.Image, error) {
	unlock, err := s.importLocks.Lock(ctx, scope)
	if err != nil {
		return nil, fmt.Errorf("wait for another import to finish: %w", err)
	}
	defer unlock()

	leave, err := acquireSlot(ctx, s.workspaceSlots)
	if err != nil {
		return nil, err
	}
	defer leave()

	ctx, cancel := context.WithTimeoutCause(ctx, leaseDuration,
		fmt.Errorf("%w: import timed out after %s", runtime.ErrInvalid, words.Duration(leaseDuration)))
	defer cancel()

	limit, err := s.importLimit(ctx, scope, expected, needed)
	if err != nil {
		return nil, err
	}

	space, err := s.newWorkspaceDiskSpace(ctx)
	if err != nil {
		return nil, err
	}

	space.unpacked = func() snapshots.Usage { return snapshots.Usage{} } // this phase unpacks nothing
	ctx, release, err := s.CreateLease(ctx)
	if err != nil {
		return nil, err
	}
	defer release()

	found, err := receive(ctx, &importSpace{limit, space})
	if err != nil {
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	return s.unpackForWorkspace(ctx, found, scope, needed)
}

// newWorkspaceDiskSpace returns the limits of newDiskSpace, with more space that must stay free.
func (s *Store) newWorkspaceDiskSpace(ctx context.Context) (*diskSpace, error) {
	space, err := s.newDiskSpace(ctx)
	if err != nil {
		return nil, err
	}
	for i := range space.disks {
		disk := &space.disks[i]
		disk.keepFree = max(disk.keepFree, disk.size/workspaceFreeDivisor)
		disk.keepInodes = max(disk.keepInodes, disk.allInodes/workspaceFreeDivisor)
	}
	return space, space.check(0)
}

// unpackForWorkspace unpacks and names images whose blobs are stored. Only one import does so at a time, so
// the limits hold for all imports of the workspace together.
func (s *Store) unpackForWorkspace(ctx context.Context, found []images.Image, scope string, needed []string) ([]runtime.Image, error) {
	workspace, _ := oci.SplitScope(scope)
	leave, err := acquireSlot(ctx, s.importSlot)
	if err != nil {
		return nil, err
	}
	defer leave()

	kept, total, err := s.findNeededOldVersions(ctx, found, needed)
	if err != nil {
		return nil, err
	}

	limit, err := s.importLimit(ctx, scope, slices.Concat(found, kept), needed)
	if err != nil {
		return nil, err
	} else if len(kept) > 0 {
		limit.Err = message.Errorf("%w", limit.Err).
			Advise("The image's previous version counts toward the limit while jobs or instances still use it")
	}

	space, err := s.newWorkspaceDiskSpace(ctx)
	if err != nil {
		return nil, err
	}

	space.max = min(space.max, limit.Bytes)
	watched, stop := s.watchUnpacking(ctx, space)
	defer stop()

	result, err := s.completeImages(watched, found)
	if err != nil {
		return nil, limitOrError(ctx, watched, err)
	}

	for i, image := range found {
		need, err := s.spaceOf(ctx, image)
		if err != nil {
			return nil, s.client.WrapError(err, "get size of image %s", image.Name)
		}

		found[i].Labels = map[string]string{labelSpace: strconv.FormatInt(need, 10)}
		if image.Labels[labelPublisher] != "" { // the image of the publisher has the space already
			found[i].Labels[labelPublisher] = scope
			need = 0
		}

		if total += need; total > limit.Bytes {
			return nil, limit.Err
		}
	}

	if err := s.makeWorkspaceSpace(ctx, workspace, slices.Concat(found, kept), total); err != nil {
		return nil, err
	}
	if err := s.nameImages(ctx, found); err != nil {
		return nil, err
	}
	return result, nil
}

// findNeededOldVersions returns the images with needed digests that new images will replace, and their space in bytes.
func (s *Store) findNeededOldVersions(ctx context.Context, found []images.Image, needed []string) (kept []images.Image, total int64, err error) {
	for _, image := range found {
		old, err := s.findReplaced(ctx, image)
		if err != nil {
			return nil, 0, s.client.WrapError(err, "look up image %s", image.Name)
		}
		if old.Name != "" && slices.Contains(needed, old.Target.Digest.String()) {
			need, _ := strconv.ParseInt(old.Labels[labelSpace], 10, 64)
			kept = append(kept, old)
			total += need
		}
	}
	return kept, total, nil
}
