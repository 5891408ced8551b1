package imagestore

import (
	"context"
	"errors"
	"slices"

	"github.com/containerd/containerd/v2/core/images"

	"berth/internal/message"
	"berth/internal/words"
	"berth/model/oci"
	"berth/runtime"
)

// A workspace (a team) and each of its members can have private images. Each node limits the size and number of these
// images per member and per workspace, and their number across all workspaces.
//
// A workspace's image was either imported on this node or pulled from another one. Pulled images are only a cache. So
// an import is first checked against the imported images alone (importLimit), and then evicts pulled images until
// everything fits (makeWorkspaceSpace).
//
// An image counts toward a scope, which is either a workspace or one of its members.
//
// Throughout this file, added holds the incoming images, and stored holds the existing ones that they don't replace.
// An incoming image's size counts as soon as it has been measured (see labelSizes).

// Image counts are limited to keep a node's image list short.
const (
	maxMemberImages       = 50
	maxWorkspaceImages    = 200
	maxAllWorkspaceImages = 400
)

// errManyImages reports that the node has reached its image count limit across all workspaces.
var errManyImages = errors.New("node limit for workspace images reached")

// importLimit returns the space that a scope has left with added: the workspace's or the member's, whichever is less.
// It fails if a limit is already reached. needed lists the digests of the images that the scope still uses.
func (s *Store) importLimit(ctx context.Context, scope string, added []images.Image, needed []string) (Limit, error) {
	stored, err := s.listUnreplaced(ctx, added)
	if err != nil {
		return Limit{}, err
	}
	return s.scopeLimit(scope, stored, added, needed)
}

// scopeLimit is importLimit for the given stored images. It overwrites stored.
func (s *Store) scopeLimit(scope string, stored, added []images.Image, needed []string) (Limit, error) {
	imported := slices.DeleteFunc(stored, isPulled)

	workspace, member := oci.SplitScope(scope)
	shared, err := s.workspaceLimit(workspace, imported, added)
	if err != nil {
		return Limit{}, err
	}

	quota := s.policy.Load().MaxMemberBytes
	if member == "" || quota == 0 {
		return shared, nil
	}

	// Don't charge the member for old versions that only their colleagues still use.
	charged := slices.DeleteFunc(imported, func(i images.Image) bool { return isKeptForColleagues(i, needed) })
	own, err := memberLimit(scope, quota, charged, added)
	if err != nil {
		return Limit{}, err
	}

	if own.Bytes < shared.Bytes {
		return own, nil
	}
	return shared, nil
}

// memberLimit returns what's left of a member's quota. It fails if the quota is used up, or if the member would have
// too many images.
func memberLimit(scope string, quota int64, stored, added []images.Image) (Limit, error) {
	count, used := sumImages(stored, added, func(i images.Image) bool { return chargedScope(i) == scope })
	const advice = "Remove images with `berth image rm IMAGE`, or ask a workspace admin to import this one"
	errFull := message.Errorf("%w: per-member limit reached (%s per node, set by images.member_gib)",
		runtime.ErrTooLarge, words.Bytes(quota)).Advise(advice)

	switch {
	case used >= quota:
		return Limit{}, errFull
	case count+len(added) > maxMemberImages:
		return Limit{}, message.Errorf("%w: per-member limit reached (%d images per node)",
			runtime.ErrTooLarge, maxMemberImages).Advise(advice)
	}
	return Limit{Bytes: quota - used, Err: errFull}, nil
}

// workspaceLimit is like memberLimit for a workspace. It also checks the image count across all workspaces.
func (s *Store) workspaceLimit(workspace string, stored, added []images.Image) (Limit, error) {
	quota := s.policy.Load().MaxWorkspaceBytes
	count, used := sumImages(stored, added, func(i images.Image) bool { return oci.WorkspaceOf(i.Name) == workspace })
	errFull := message.Errorf("%w: workspace image storage limit reached (%s per node, set by images.workspace_gib)",
		runtime.ErrTooLarge, words.Bytes(quota)).Advise("To remove an image: `berth image rm IMAGE`")

	switch {
	case quota == 0:
		return Limit{}, message.Errorf("%w: image imports by members are disabled (images.workspace_gib is 0)",
			runtime.ErrTooLarge).Advise("Ask a cluster admin to import the image")
	case used >= quota:
		return Limit{}, errFull
	case count+len(added) > maxWorkspaceImages:
		return Limit{}, message.Errorf("%w: workspace has %s on this node (max %d)",
			runtime.ErrTooLarge, words.Count(count, "image"), maxWorkspaceImages).
			Advise("To remove one: `berth image rm IMAGE`")
	case len(stored)+len(added) > s.MaxAllWorkspaceImages:
		return Limit{}, message.Errorf("%w: %w (%d)", runtime.ErrTooLarge, errManyImages, s.MaxAllWorkspaceImages).
			Advise("To remove one: `berth image rm IMAGE`")
	}
	return Limit{Bytes: quota - used, Err: errFull}, nil
}

// sumImages returns the number of stored images that match, and their size together with added.
func sumImages(stored, added []images.Image, matches func(images.Image) bool) (count int, bytes int64) {
	var matching []images.Image
	for _, image := range stored {
		if matches(image) {
			matching = append(matching, image)
		}
	}
	return len(matching), chargedBytes(slices.Concat(matching, added))
}

// makeWorkspaceSpace evicts unused pulled images, oldest first, until added fits.
// Other workspaces' images are evicted only if the limit on the number of images across all workspaces is exceeded.
func (s *Store) makeWorkspaceSpace(ctx context.Context, workspace string, added []images.Image) error {
	stored, err := s.listUnreplaced(ctx, added)
	if err != nil {
		return err
	}

	// Pulled images can be copied from another node again. An imported one may be the only copy, so it's never evicted.
	pulled := slices.DeleteFunc(stored, func(i images.Image) bool { return !isPulled(i) })
	slices.SortFunc(pulled, func(a, b images.Image) int { return a.UpdatedAt.Compare(b.UpdatedAt) })

	for {
		err := s.checkWorkspaceSpace(ctx, workspace, added)
		if !errors.Is(err, runtime.ErrNoSpace) {
			return err
		}

		nodeFull := errors.Is(err, errManyImages)
		oldest := slices.IndexFunc(pulled, func(i images.Image) bool {
			return nodeFull || oci.WorkspaceOf(i.Name) == workspace
		})
		if oldest < 0 {
			return err
		}

		// If the image is in use or already gone, move on to the next one.
		err = s.RemoveImage(ctx, pulled[oldest].Name)
		if err != nil && !errors.Is(err, runtime.ErrInUse) && !errors.Is(err, runtime.ErrNotFound) {
			return err
		}
		pulled = slices.Delete(pulled, oldest, oldest+1)
	}
}

// checkWorkspaceSpace returns runtime.ErrNoSpace unless added fits alongside both imported and pulled images.
func (s *Store) checkWorkspaceSpace(ctx context.Context, workspace string, added []images.Image) error {
	stored, err := s.listUnreplaced(ctx, added)
	if err != nil {
		return err
	}

	_, err = s.workspaceLimit(workspace, stored, added)
	return err
}

// listUnreplaced returns the images of all workspaces, except those that added replaces.
func (s *Store) listUnreplaced(ctx context.Context, added []images.Image) ([]images.Image, error) {
	stored, err := s.client.ImageService().List(ctx)
	if err != nil {
		return nil, s.client.WrapError(err, "list images")
	}
	return slices.DeleteFunc(stored, func(image images.Image) bool {
		replaced := slices.ContainsFunc(added, func(other images.Image) bool { return other.Name == image.Name })
		inWorkspace := oci.WorkspaceOf(image.Name) != ""
		return replaced || !inWorkspace
	}), nil
}
