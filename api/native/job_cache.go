package native

import (
	"context"

	"berth/api"
	"berth/model"
	"berth/state"
)

type clearCachesInput struct{ api.WorkspaceTarget }

func registerCaches(r *api.Router) {
	api.AddRoute(r, "POST /workspaces/{id}/clear-caches", "clear-caches",
		"Clear your job caches on all nodes. Running jobs aren't affected", api.WithTarget(clearCaches))
}

func clearCaches(ctx context.Context, v *api.View, w *model.Workspace, _ *clearCachesInput) (*struct{}, error) {
	_, err := v.Propose(ctx, &state.ClearCaches{Workspace: w.ID})
	return nil, err
}
