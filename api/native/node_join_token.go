package native

import (
	"context"

	"berth/api"
	"berth/model"
	"berth/state"
)

type createJoinTokenInput struct{ Body model.CreateJoinTokenRequest }

func registerJoinTokens(r *api.Router) {
	api.AddObject(r, "POST /cluster/tokens", "create-join-token",
		"Create a join token for adding nodes to the cluster", createJoinToken, api.ReturnCreated)
	api.AddRoute(r, "GET /cluster/tokens", "list-join-tokens",
		"List join tokens, sorted by ID. Includes expired tokens and omits secrets", listTokens)
	api.AddObject(r, "GET /cluster/tokens/{id}", "get-join-token", "Get a join token without its secret", getToken)
	api.AddRoute(r, "DELETE /cluster/tokens/{id}", "revoke-join-token",
		"Revoke a join token. Nodes that already joined with it aren't affected", revokeToken, api.Conditional)
}

func createJoinToken(ctx context.Context, v *api.View, in *createJoinTokenInput) (*model.IssuedJoinToken, error) {
	token, err := v.Service.Cluster.Invite(ctx, v.SecretProposer(ctx), in.Body)
	v.Refresh() // so that the view includes the new token
	return &token, err
}

func listTokens(_ context.Context, v *api.View, in *api.Paging) (*api.PageResponse[model.JoinToken], error) {
	if err := v.RequireClusterAdmin("view join tokens"); err != nil {
		return nil, err
	}
	return api.Paginate(v, "tokens", in, v.Tokens(), func(j *model.JoinToken) string { return j.ID })
}

func getToken(_ context.Context, v *api.View, in *getByIDInput) (*model.JoinToken, error) {
	if err := v.RequireClusterAdmin("view join tokens"); err != nil {
		return nil, err
	}
	if token := v.Token(in.ID); token != nil {
		return token, nil
	}
	return nil, model.Errorf(model.CodeNotFound, "join token %q not found", in.ID).
		Advise("To list tokens: `berth admin cluster token ls`")
}

func revokeToken(ctx context.Context, v *api.View, in *idInput) (*struct{}, error) {
	_, err := v.Propose(ctx, &state.RevokeToken{ID: in.ID})
	return nil, err
}
