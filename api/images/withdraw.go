package images

import (
	"context"

	"berth/api"
	"berth/model"
	"berth/state"
)

// A cluster admin withdraws an image to ban its digest: new runs can't use the image, and nodes delete it. Reinstating
// the image lifts the ban.

type withdrawInput struct {
	Digest string `path:"digest" doc:"image digest (sha256: followed by 64 hex digits)"`
	Body   model.WithdrawImageRequest
}

type withdrawnInput struct {
	Digest string `path:"digest"`
	api.ReadOptions
}

type reinstateInput struct {
	Digest string `path:"digest"`
}

func registerWithdrawals(r *api.Router) {
	api.AddRoute(r, "GET /withdrawn-images", "list-withdrawn-images",
		"List withdrawn images, sorted by digest", listWithdrawn)
	api.AddObject(r, "GET /withdrawn-images/{digest}", "get-withdrawn-image", "Get a withdrawn image", getWithdrawn)
	api.AddObject(r, "PUT /withdrawn-images/{digest}", "withdraw-image",
		"Withdraw an image. New runs can't use it, nodes delete it, and its users are notified. Running containers aren't affected",
		withdrawImage)
	api.AddRoute(r, "DELETE /withdrawn-images/{digest}", "reinstate-image",
		"Reinstate a withdrawn image", reinstateImage)
}

func listWithdrawn(_ context.Context, v *api.View, in *api.Paging) (*api.PageResponse[model.WithdrawnImage], error) {
	if err := v.RequireClusterAdmin("view withdrawn images"); err != nil {
		return nil, err
	}

	all := func(yield func(*model.WithdrawnImage) bool) {
		for w := range v.WithdrawnImages() {
			if !yield(presentWithdrawn(v, *w)) {
				return
			}
		}
	}
	return api.Paginate(v, "withdrawn-images", in, all, func(w *model.WithdrawnImage) string { return w.Digest })
}

func getWithdrawn(_ context.Context, v *api.View, in *withdrawnInput) (*model.WithdrawnImage, error) {
	if err := v.RequireClusterAdmin("view withdrawn images"); err != nil {
		return nil, err
	}
	if w := v.WithdrawnImage(in.Digest); w != nil {
		return presentWithdrawn(v, *w), nil
	}
	return nil, model.Errorf(model.CodeNotFound, "image %.80q isn't withdrawn", in.Digest)
}

// presentWithdrawn returns a copy of w that lists the instances still running the image.
func presentWithdrawn(v *api.View, w model.WithdrawnImage) *model.WithdrawnImage {
	for run := range v.ActiveRunsWith(w.Digest) {
		if inst := v.Instance(run.Instance); inst != nil && run.Desired == model.RunDesiredRunning {
			w.InUseBy = append(w.InUseBy, v.Workspace(inst.Workspace).Slug+"/"+inst.Owner+"/"+inst.Name)
		}
	}
	return &w
}

func withdrawImage(ctx context.Context, v *api.View, in *withdrawInput) (*model.WithdrawnImage, error) {
	if _, err := v.Propose(ctx, &state.WithdrawImage{Digest: in.Digest, Message: in.Body.Message}); err != nil {
		return nil, err
	}
	return getWithdrawn(ctx, v, &withdrawnInput{Digest: in.Digest})
}

func reinstateImage(ctx context.Context, v *api.View, in *reinstateInput) (*struct{}, error) {
	_, err := v.Propose(ctx, &state.ReinstateImage{Digest: in.Digest})
	return nil, err
}
