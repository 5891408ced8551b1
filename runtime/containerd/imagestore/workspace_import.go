package imagestore

import (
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

// A workspace is a team's space. Its members can import images that are private to the workspace or to themselves. The
// owner of such an image is called its scope (see oci.Scope), and is a prefix of the image's name. The import first
// receives the archive, and then unpacks and names its images. Both phases check the limits in workspace_limits.go.

// maxWorkspaceImports is how many archives can be received at once. Each scope is limited to one.
const maxWorkspaceImports = 8

// workspaceFreeDivisor sets how much of each disk's space and inodes must stay free after a workspace import: a tenth.
// That keeps a member of many workspaces from filling the disk and blocking other users' pulls.
const workspaceFreeDivisor = 10

// Limit is the space that is left for images.
type Limit struct {
	Bytes int64
	Err   error // returned for an image that needs more than Bytes
}

// importSpace tracks the quota and the disk space that are left for an import's blobs.
type importSpace struct {
	left Limit
	disk *diskSpace
}

// reserve counts size bytes against the quota and the disk limits. Call it before storing them.
func (m *importSpace) reserve(size int64) error {
	m.left.Bytes -= size
	if m.left.Bytes < 0 {
		return m.left.Err
	}
	return m.disk.reserve(size)
}

// importForWorkspace stores images that count toward a scope's limits. It calls receive to store their blobs. Receiving
// can be slow, so importSlot, which blocks other imports, isn't taken until it's time to unpack.
//
// expected lists the incoming images, if they're known in advance. needed lists the digests of images still in use.
func (s *Store) importForWorkspace(
	ctx context.Context, scope string, expected []images.Image, needed []string,
	receive func(context.Context, *importSpace) ([]images.Image, error),
) ([]runtime.Image, error) {
	unlock, err := s.importLocks.Lock(ctx, scope)
	if err != nil {
		return nil, fmt.Errorf("wait for another import to finish: %w", err)
	}
	defer unlock()

	releaseSlot, err := acquireSlot(ctx, s.workspaceSlots)
	if err != nil {
		return nil, err
	}
	defer releaseSlot()

	// Give up when the containerd lease created below expires, since the blobs may then be garbage collected.
	timedOut := fmt.Errorf("%w: import timed out after %s", runtime.ErrInvalid, words.Duration(leaseDuration))
	ctx, cancel := context.WithTimeoutCause(ctx, leaseDuration, timedOut)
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

	found, err := receive(ctx, &importSpace{left: limit, disk: space})
	if err != nil {
		if cause := context.Cause(ctx); cause != nil {
			return nil, cause
		}
		return nil, err
	}
	return s.unpackForWorkspace(ctx, found, scope, needed)
}

// newWorkspaceDiskSpace is like newDiskSpace, but keeps more of each disk free.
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

// unpackForWorkspace unpacks and names images whose blobs are already stored. Only one import does this at a time, so
// that concurrent imports can't together exceed the workspace's limits.
func (s *Store) unpackForWorkspace(
	ctx context.Context, found []images.Image, scope string, needed []string,
) ([]runtime.Image, error) {
	releaseSlot, err := acquireSlot(ctx, s.importSlot)
	if err != nil {
		return nil, err
	}
	defer releaseSlot()

	// Old versions that are still in use stay on the node, so they count along with the new images.
	kept, keptBytes, err := s.findNeededOldVersions(ctx, found, needed)
	if err != nil {
		return nil, err
	}

	limit, err := s.importLimit(ctx, scope, slices.Concat(found, kept), needed)
	if err != nil {
		return nil, err
	}
	if len(kept) > 0 {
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

	// Now that the images are unpacked, record their real sizes and check the total against the limit.
	total := keptBytes
	for i, image := range found {
		size, err := s.spaceOf(ctx, image)
		if err != nil {
			return nil, s.client.WrapError(err, "get size of image %s", image.Name)
		}

		found[i].Labels = map[string]string{labelSpace: strconv.FormatInt(size, 10)}
		if image.Labels[labelPublisher] != "" {
			// PublishImage sets this label when it gives a member's own image a second name. The image's space is
			// already counted under its first name.
			found[i].Labels[labelPublisher] = scope
			size = 0
		}

		total += size
		if total > limit.Bytes {
			return nil, limit.Err
		}
	}

	workspace, _ := oci.SplitScope(scope)
	if err := s.makeWorkspaceSpace(ctx, workspace, slices.Concat(found, kept), total); err != nil {
		return nil, err
	}
	if err := s.nameImages(ctx, found); err != nil {
		return nil, err
	}
	return result, nil
}

// findNeededOldVersions returns the stored images that will lose their names to the images in found, but must stay
// because their digests are in needed. total is their combined size in bytes.
func (s *Store) findNeededOldVersions(
	ctx context.Context, found []images.Image, needed []string,
) (kept []images.Image, total int64, err error) {
	for _, image := range found {
		replaced, err := s.findReplaced(ctx, image) // has no name if nothing is replaced
		if err != nil {
			return nil, 0, s.client.WrapError(err, "look up image %s", image.Name)
		}
		if replaced.Name != "" && slices.Contains(needed, replaced.Target.Digest.String()) {
			size, _ := strconv.ParseInt(replaced.Labels[labelSpace], 10, 64) // a missing label counts as 0
			kept = append(kept, replaced)
			total += size
		}
	}
	return kept, total, nil
}
