package images

import (
	"context"

	"berth/api"
	"berth/model"
	"berth/state"
)

type withdrawInput struct {
	Digest string `path:"digest" doc:"sha256: and 64 hexadecimal digits"`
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
	api.AddRoute(r, "GET /withdrawn-images", "list-withdrawn-images", "List the withdrawn images in order of digest", listWithdrawn)
	api.AddObject(r, "GET /withdrawn-images/{digest}", "get-withdrawn-image", "Get the withdrawal of an image", getWithdrawn)
	api.AddObject(r, "PUT /withdrawn-images/{digest}", "withdraw-image",
		"Withdraw an image: no new run uses it, nodes delete it, and its users are told. Running containers continue", withdrawImage)
	api.AddRoute(r, "DELETE /withdrawn-images/{digest}", "reinstate-image", "Allow a withdrawn image again", reinstateImage)
}

func listWithdrawn(_ context.Context, v *api.View, in *api.Paging) (*api.PageResponse[model.WithdrawnImage], error) {
	if err := v.RequireClusterAdmin("see the withdrawn images"); err != nil {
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
	if err := v.RequireClusterAdmin("see the withdrawn images"); err != nil {
		return nil, err
	}
	if w := v.WithdrawnImage(in.Digest); w != nil {
		return presentWithdrawn(v, *w), nil
	}
	return nil, model.Errorf(model.CodeNotFound, "image %.80q isn't withdrawn", in.Digest)
}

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
