package imagestore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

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
	space.unpacked = func() snapshots.Usage { return snapshots.Usage{} } // this space is only for blobs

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
	space, err := s.measureWorkspaceDisks(ctx)
	if err != nil {
		return nil, err
	}
	return space, space.check(0)
}

// measureWorkspaceDisks is like newWorkspaceDiskSpace, but accepts a disk that's too full.
func (s *Store) measureWorkspaceDisks(ctx context.Context) (*diskSpace, error) {
	space, err := s.measureDisks(ctx)
	if err != nil {
		return nil, err
	}

	for i := range space.disks {
		disk := &space.disks[i]
		disk.keepFree = max(disk.keepFree, disk.size/workspaceFreeDivisor)
		disk.keepInodes = max(disk.keepInodes, disk.allInodes/workspaceFreeDivisor)
	}
	return space, nil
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
	kept, err := s.findNeededOldVersions(ctx, found, needed)
	if err != nil {
		return nil, err
	}

	checkLimit := func() (Limit, error) {
		limit, err := s.importLimit(ctx, scope, slices.Concat(found, kept), needed)
		if len(kept) > 0 {
			limit.Err = blamePreviousVersion(limit.Err)
			err = blamePreviousVersion(err)
		}
		return limit, err
	}
	limit, err := checkLimit()
	if err != nil {
		return nil, err
	}

	space, err := s.newWorkspaceDiskSpace(ctx)
	if err != nil {
		return nil, err
	}
	if limit.Bytes < space.max {
		space.max = limit.Bytes
		space.errMax = limit.Err
	}

	// Count only the layers that are unpacked from now on. The lease also holds older ones, which take no more space.
	start := time.Now()
	space.unpacked = func() snapshots.Usage { return s.unpackedBy(ctx, start) }

	watched, stop := s.watchUnpacking(ctx, space, found...)
	defer stop()

	result, err := s.completeImages(watched, found)
	if err != nil {
		return nil, limitOrError(ctx, watched, err)
	}
	if err := space.check(0); err != nil { // unpacking can be faster than the periodic checks
		return nil, err
	}

	// Now that the images are unpacked, record their real sizes and check the limit again.
	for i, image := range found {
		if image.Labels == nil {
			found[i].Labels = map[string]string{}
		}
		if err := s.labelSizes(ctx, found[i]); err != nil {
			return nil, s.client.WrapError(err, "get size of image %s", image.Name)
		}
	}
	if _, err := checkLimit(); err != nil {
		return nil, err
	}

	workspace, _ := oci.SplitScope(scope)
	if err := s.makeWorkspaceSpace(ctx, workspace, slices.Concat(found, kept)); err != nil {
		return nil, err
	}
	if err := s.nameImages(ctx, found); err != nil {
		return nil, err
	}
	return result, nil
}

// blamePreviousVersion adds advice to err if it's about an exceeded limit, and otherwise returns it unchanged.
func blamePreviousVersion(err error) error {
	if !errors.Is(err, runtime.ErrNoSpace) {
		return err
	}
	return message.Errorf("%w", err).
		Advise("The image's previous version counts toward the limit while jobs or instances still use it")
}

// findNeededOldVersions returns the stored images that will lose their names to the images in found, but must stay
// because their digests are in needed.
func (s *Store) findNeededOldVersions(
	ctx context.Context, found []images.Image, needed []string,
) (kept []images.Image, err error) {
	for _, image := range found {
		replaced, err := s.findReplaced(ctx, image) // has no name if nothing is replaced
		if err != nil {
			return nil, s.client.WrapError(err, "look up image %s", image.Name)
		}
		if replaced.Name != "" && slices.Contains(needed, replaced.Target.Digest.String()) {
			kept = append(kept, replaced)
		}
	}
	return kept, nil
}
