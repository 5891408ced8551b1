package native

import (
	"context"

	"berth/api"
	"berth/model"
	"berth/state"
)

// A secret is a named value that berth passes to containers. A shared secret belongs to the whole workspace and has an
// empty Owner. Any other secret belongs to a single user.

type setSecretInput struct {
	api.WorkspaceTarget
	Name string `path:"name"`
	Body model.SetSecretRequest
}

type secretInput struct {
	api.WorkspaceTarget
	api.ReadOptions
	Name   string `path:"name"`
	Shared bool   `query:"shared" doc:"get the workspace secret; by default, your own secret takes precedence, as it does in containers"`
}

type removeSecretInput struct {
	api.WorkspaceTarget
	Name   string `path:"name"`
	Shared bool   `query:"shared" doc:"delete the workspace secret instead of your own"`
}

func registerSecrets(r *api.Router) {
	api.AddRoute(r, "GET /workspaces/{id}/secrets", "list-secrets",
		"List workspace secrets followed by your own, without values", api.WithTarget(listSecrets))
	api.AddObject(r, "GET /workspaces/{id}/secrets/{name}", "get-secret",
		"Get a secret without its value", api.WithTarget(getSecret))
	api.AddObject(r, "PUT /workspaces/{id}/secrets/{name}", "set-secret",
		"Create or replace a secret. Containers get the new value on their next start",
		api.WithTarget(setSecret), api.Conditional)
	api.AddRoute(r, "DELETE /workspaces/{id}/secrets/{name}", "delete-secret",
		"Delete a secret. Instances that use it can no longer start", api.WithTarget(removeSecret), api.Conditional)
}

func listSecrets(
	_ context.Context, v *api.View, w *model.Workspace, in *workspaceListInput,
) (*api.PageResponse[model.NamedSecret], error) {
	key := func(s *model.NamedSecret) string { return s.Owner + "\x00" + s.Name }
	return api.Paginate(v, "secrets of "+w.ID, &in.Paging, v.Secrets(w.ID, v.Caller.User), key, presentSecret)
}

func presentSecret(s *model.NamedSecret) *model.NamedSecret {
	shown := *s
	shown.Shared = s.Owner == ""
	return &shown
}

func getSecret(_ context.Context, v *api.View, w *model.Workspace, in *secretInput) (*model.NamedSecret, error) {
	// The caller's own secret takes precedence over the workspace's.
	if !in.Shared {
		if s := findSecret(v, w, in.Name, false /* shared */); s != nil {
			return s, nil
		}
	}
	if s := findSecret(v, w, in.Name, true /* shared */); s != nil {
		return s, nil
	}
	return nil, model.Errorf(model.CodeNotFound, "secret %q not found in workspace %s", in.Name, w.Slug).
		Advise("To list secrets: `berth secret ls`")
}

// findSecret returns the workspace's secret with the given name if shared is true, and otherwise the caller's own. It
// returns nil if there is none.
func findSecret(v *api.View, w *model.Workspace, name string, shared bool) *model.NamedSecret {
	for s := range v.Secrets(w.ID, v.Caller.User) {
		workspaceWide := s.Owner == ""
		if s.Name == name && workspaceWide == shared {
			return presentSecret(s)
		}
	}
	return nil
}

// setSecret stores a secret. The value is encrypted first, so it never appears in plain text in a response or the Raft
// log.
func setSecret(ctx context.Context, v *api.View, w *model.Workspace, in *setSecretInput) (*model.NamedSecret, error) {
	if err := model.ValidateSecretValue(in.Body.Value); err != nil {
		return nil, err
	}

	sealed, err := v.Service.Cluster.Seal(model.NewSecret(in.Body.Value))
	if err != nil {
		return nil, err
	}

	cmd := &state.SetSecret{Workspace: w.ID, Name: in.Name, Value: sealed, Shared: in.Body.Shared}
	if _, err := v.Propose(ctx, cmd); err != nil {
		return nil, err
	}

	if s := findSecret(v, w, in.Name, in.Body.Shared); s != nil {
		return s, nil
	}
	// Another request has already deleted the secret.
	return &model.NamedSecret{Workspace: w.ID, Name: in.Name, Shared: in.Body.Shared}, nil
}

func removeSecret(ctx context.Context, v *api.View, w *model.Workspace, in *removeSecretInput) (*struct{}, error) {
	_, err := v.Propose(ctx, &state.RemoveSecret{Workspace: w.ID, Name: in.Name, Shared: in.Shared})
	return nil, err
}
