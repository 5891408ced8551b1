package native

import (
	"context"

	"berth/api"
	"berth/model"
	"berth/state"
)

type setSecretInput struct {
	api.WorkspaceTarget
	Name string `path:"name"`
	Body model.SetSecretRequest
}

type removeSecretInput struct {
	api.WorkspaceTarget
	Name   string `path:"name"`
	Shared bool   `query:"shared" doc:"delete the secret of the workspace instead of the caller's secret"`
}

func registerSecrets(r *api.Router) {
	api.AddRoute(r, "GET /workspaces/{id}/secrets", "list-secrets", "List the secrets of a workspace, then those of the caller, without their values", api.WithTarget(listSecrets))
	api.AddObject(r, "PUT /workspaces/{id}/secrets/{name}", "set-secret", "Create or replace a secret. Containers get the value at their next start", api.WithTarget(setSecret))
	api.AddRoute(r, "DELETE /workspaces/{id}/secrets/{name}", "remove-secret", "Delete a secret. Instances that need it can't start any more", api.WithTarget(removeSecret))
}

func listSecrets(_ context.Context, v *api.View, w *model.Workspace, in *workspaceListInput) (*api.PageResponse[model.NamedSecret], error) {
	return api.Paginate(v, "secrets of "+w.ID, &in.Paging, v.Secrets(w.ID, v.Caller.User),
		func(s *model.NamedSecret) string { return s.Owner + "\x00" + s.Name })
}

// setSecret encrypts the value. No response and no log entry contains the value in clear.
func setSecret(ctx context.Context, v *api.View, w *model.Workspace, in *setSecretInput) (*model.NamedSecret, error) {
	if err := model.ValidateSecretValue(in.Body.Value); err != nil {
		return nil, err
	}
	sealed, err := v.Service.Cluster.Seal(model.NewSecret(in.Body.Value))
	if err != nil {
		return nil, err
	}
	if _, err := v.Propose(ctx, &state.SetSecret{Workspace: w.ID, Name: in.Name, Value: sealed, Shared: in.Body.Shared}); err != nil {
		return nil, err
	}
	answer := &model.NamedSecret{Workspace: w.ID, Name: in.Name} // fallback if the secret was deleted meanwhile
	for s := range v.Secrets(w.ID, v.Caller.User) {
		if s.Name == in.Name && (s.Owner == "") == in.Body.Shared {
			answer = s
		}
	}
	return answer, nil
}

func removeSecret(ctx context.Context, v *api.View, w *model.Workspace, in *removeSecretInput) (*struct{}, error) {
	_, err := v.Propose(ctx, &state.RemoveSecret{Workspace: w.ID, Name: in.Name, Shared: in.Shared})
	return nil, err
}
