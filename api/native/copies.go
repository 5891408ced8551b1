package native

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"berth/api"
	"berth/model"
	"berth/state"
)

// CopyTarget is a copy of a volume in the path of a request.
type CopyTarget struct {
	ID string `path:"id"`
}

// Find returns a copy of a volume that the caller may change.
func (t CopyTarget) Find(v *api.View) (*model.Copy, error) {
	c, err := api.Find(v, func() *model.Copy { return visibleCopy(v, t.ID) })
	if c == nil {
		return nil, cmp.Or[error](err, model.Errorf(model.CodeNotFound, "there is no copy %q", t.ID).Advise("`berth volume copies NAME` shows them"))
	}
	return presentCopy(v, c), v.CheckOwner(v.Volume(c.Volume))
}

type copyInput struct {
	CopyTarget
	api.ReadOptions
}

type listCopiesInput struct {
	VolumeTarget
	api.Paging
}

type chooseCopyInput struct {
	VolumeTarget
	When string `path:"when" doc:"latest, the id of a copy, or a time such as 2026-01-31T12:00:00Z"`
	api.ReadOptions
}

type restoreVolumeInput struct {
	InstanceTarget
	Body model.RestoreVolumeRequest
}

func registerCopies(r *api.Router) {
	api.AddObject(r, "POST /volumes/{id}/copies", "copy-volume", "Begin a copy of a volume, unless one is being written", copyVolume, api.ReturnCreated)
	api.AddRoute(r, "GET /volumes/{id}/copies", "list-copies", "List the copies of a volume, or of all volumes of an instance, oldest first", listCopies)
	api.AddObject(r, "GET /volumes/{id}/copies/{when}", "choose-copy", "Get the newest usable copy up to a time", chooseCopy)
	api.AddObject(r, "GET /copies/{id}", "get-copy", "Get a copy of a volume", getCopy)
	api.AddRoute(r, "DELETE /copies/{id}", "delete-copy", "Delete a copy of a volume", removeCopy)
	api.AddObject(r, "POST /copies/{id}/show", "show-copy",
		"Restore a copy into a read-only volume for a day. After its arrival, the routes for files take the id of this volume", api.WithTarget(showCopy))
	api.AddObject(r, "POST /instances/{id}/restore", "restore-volume",
		"Let the next run of an instance start from a copy. The present volume is detached and kept", restoreVolume)
}

func presentCopy(v *api.View, c *model.Copy) *model.Copy {
	shown, keeper := *c, v.Node(c.Keeper)
	shown.IsUnreachable, shown.IsOfDetached = keeper != nil && !keeper.Reachable, v.Volume(c.Volume).Detached
	return &shown
}

func copyVolume(ctx context.Context, v *api.View, in *VolumeTarget) (*model.Copy, error) {
	volume, err := findVolume(v, in.ID, in.Ref(), false)
	if err != nil {
		return nil, err
	}
	res, err := v.Propose(ctx, &state.CopyVolume{ID: volume.ID})
	if err != nil {
		return nil, err
	}
	return CopyTarget{res.Object}.Find(v)
}

func listCopies(_ context.Context, v *api.View, in *listCopiesInput) (*api.PageResponse[model.Copy], error) {
	all, _, err := findCopies(v, in.ID, in.Ref())
	if err != nil {
		return nil, err
	}
	return api.Paginate(v, "copies"+in.ID, &in.Paging, slices.Values(all), func(c *model.Copy) string { return fmt.Sprintf("%020d", c.Number) })
}

func chooseCopy(_ context.Context, v *api.View, in *chooseCopyInput) (*model.Copy, error) {
	return findCopy(v, in.ID, in.Ref(), in.When)
}

func getCopy(_ context.Context, v *api.View, in *copyInput) (*model.Copy, error) { return in.Find(v) }

func removeCopy(ctx context.Context, v *api.View, in *CopyTarget) (*struct{}, error) {
	c, findErr := in.Find(v)
	return nil, v.ProposeDeletion(ctx, findErr, func() state.Command { return &state.RemoveCopy{ID: c.ID} })
}

func showCopy(ctx context.Context, v *api.View, c *model.Copy, _ *CopyTarget) (*model.Volume, error) {
	res, err := v.Propose(ctx, &state.ShowCopy{ID: c.ID})
	if err != nil {
		return nil, err
	}
	return describeVolume(v, res.Object, "")
}

func restoreVolume(ctx context.Context, v *api.View, in *restoreVolumeInput) (*model.Instance, error) {
	return changeInstance(ctx, v, &in.InstanceTarget, func(_ context.Context, v *api.View, inst *model.Instance) (state.Command, error) {
		c, err := findCopy(v, inst.ID, "", cmp.Or(in.Body.Copy, model.LatestCopy))
		if err != nil {
			return nil, err
		}
		return &state.RestoreVolume{Instance: inst.ID, Copy: c.ID}, nil
	})
}
