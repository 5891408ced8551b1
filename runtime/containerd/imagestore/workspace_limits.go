package imagestore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/containerd/containerd/v2/core/images"

	"berth/internal/message"
	"berth/internal/words"
	"berth/model/oci"
	"berth/runtime"
)

// The images of a workspace (a tenant) on this host have limits for their bytes and their number, and so have the images of
// each member. Such an image was either imported on this host, or is a copy from another host (labelPulled). Copies
// that no container uses are removed when new images need the space.

// listUnreplaced returns the stored images that new images don't replace.
func (s *Store) listUnreplaced(ctx context.Context, added []images.Image) ([]images.Image, error) {
	stored, err := s.client.ImageService().List(ctx)
	return slices.DeleteFunc(stored, func(i images.Image) bool { return isReplaced(i, added) }), s.client.WrapError(err, "list images")
}

// Limits for images of workspaces, so that the list of a node's images never gets too long.
const (
	maxMemberImages       = 50  // of one member
	maxWorkspaceImages    = 200 // of one workspace
	maxAllWorkspaceImages = 400 // of all workspaces together
)

// importSpaceLeft returns how many more bytes the imported images of a scope (a workspace, or one of its members) may
// take on this host.
// errFull is the error for an import that needs more. added has the new images; stored images that they replace don't count.
func (s *Store) importSpaceLeft(ctx context.Context, scope string, added []images.Image) (left int64, errFull, err error) {
	workspace, owner := oci.SplitScope(scope)
	left, err = s.workspaceSpaceLeft(ctx, workspace, added, false)
	if err != nil || owner == "" || s.policy.Load().MaxMemberBytes == 0 {
		return left, s.newWorkspaceSpaceError(), err
	}
	stored, err := s.listUnreplaced(ctx, added)
	if err != nil {
		return 0, nil, err
	}
	ownLeft := s.policy.Load().MaxMemberBytes
	count := len(added)
	for _, image := range stored {
		if of, _ := oci.CutScope(image.Name); cmp.Or(image.Labels[labelPublisher], of) == scope && image.Labels[labelPulled] == "" {
			ownLeft -= chargedSpace(image, stored)
			count++
		}
	}
	errFull = message.Errorf("%w: per-member limit reached (%d images or %s per node, set by images.member_gib)",
		runtime.ErrNoSpace, maxMemberImages, words.Bytes(s.policy.Load().MaxMemberBytes)).
		Advise("Remove images with `berth image rm IMAGE`, or ask a workspace admin to import this one")
	switch {
	case count > maxMemberImages || ownLeft <= 0:
		return 0, nil, errFull
	case ownLeft < left:
		return ownLeft, errFull, nil
	}
	return left, s.newWorkspaceSpaceError(), nil
}

// errManyImages reports that the limit for the images of all workspaces is reached.
var errManyImages = errors.New("node limit for workspace images reached")

// workspaceSpaceLeft returns how many more bytes the images of a workspace may take on this host, and an error if the
// host can't have more images of the workspace. added has the new images; stored images that they replace don't count.
// Images that were copied from other hosts count only if withBackups is true.
func (s *Store) workspaceSpaceLeft(ctx context.Context, workspace string, added []images.Image, withBackups bool) (int64, error) {
	stored, err := s.listUnreplaced(ctx, added)
	if err != nil {
		return 0, err
	}
	left := s.policy.Load().MaxWorkspaceBytes
	own, all := 0, 0 // numbers of images of this workspace, and of all workspaces
	for _, image := range stored {
		owner := oci.WorkspaceOf(image.Name)
		if owner == "" || !withBackups && image.Labels[labelPulled] != "" {
			continue
		}
		if owner == workspace {
			own++
			left -= chargedSpace(image, stored)
		}
		all++
	}
	switch {
	case s.policy.Load().MaxWorkspaceBytes == 0:
		return 0, message.Errorf("%w: image imports by members are disabled (images.workspace_gib is 0)", runtime.ErrNoSpace).
			Advise("Ask a cluster admin to import the image")
	case left <= 0:
		return 0, s.newWorkspaceSpaceError()
	case own+len(added) > maxWorkspaceImages:
		return 0, message.Errorf("%w: workspace has %s on this node (max %d)", runtime.ErrNoSpace, words.Count(own, "image"), maxWorkspaceImages).
			Advise("To remove one: `berth image rm IMAGE`")
	case all+len(added) > s.MaxAllWorkspaceImages:
		return 0, message.Errorf("%w: %w (%d)", runtime.ErrNoSpace, errManyImages, s.MaxAllWorkspaceImages).
			Advise("To remove one: `berth image rm IMAGE`")
	}
	return left, nil
}

func isReplaced(image images.Image, added []images.Image) bool {
	return slices.ContainsFunc(added, func(other images.Image) bool { return other.Name == image.Name })
}

func (s *Store) newWorkspaceSpaceError() error {
	return message.Errorf("%w: workspace image storage limit reached (%s per node, set by images.workspace_gib)",
		runtime.ErrNoSpace, words.Bytes(s.policy.Load().MaxWorkspaceBytes)).Advise("To remove an image: `berth image rm IMAGE`")
}

// makeWorkspaceSpace checks that new images, which need this number of bytes, fit in the limits for images of
// workspaces. If necessary, makeWorkspaceSpace removes unused images that were copied from other hosts, oldest first;
// these hosts still have the originals. It removes only copies of this workspace, unless all workspaces together have
// too many images.
func (s *Store) makeWorkspaceSpace(ctx context.Context, workspace string, added []images.Image, need int64) error {
	copies, err := s.client.ImageService().List(ctx, fmt.Sprintf("labels.%q", labelPulled))
	if err != nil {
		return s.client.WrapError(err, "list images")
	}
	copies = slices.DeleteFunc(copies, func(i images.Image) bool { return oci.WorkspaceOf(i.Name) == "" || isReplaced(i, added) })
	slices.SortFunc(copies, func(a, b images.Image) int { return a.UpdatedAt.Compare(b.UpdatedAt) })
	for {
		left, err := s.workspaceSpaceLeft(ctx, workspace, added, true)
		if err == nil && left < need {
			err = s.newWorkspaceSpaceError()
		}
		if !errors.Is(err, runtime.ErrNoSpace) {
			return err
		}
		oldest := slices.IndexFunc(copies, func(i images.Image) bool {
			return errors.Is(err, errManyImages) || oci.WorkspaceOf(i.Name) == workspace
		})
		if oldest < 0 {
			return err
		}
		if err := s.RemoveImage(ctx, copies[oldest].Name); err != nil && !errors.Is(err, runtime.ErrInUse) && !errors.Is(err, runtime.ErrNotFound) {
			return err
		}
		copies = slices.Delete(copies, oldest, oldest+1)
	}
}
