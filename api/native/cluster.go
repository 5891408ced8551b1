package native

import (
	"context"

	"berth/api"
	"berth/model"
	"berth/state"
)

type updateClusterInput struct {
	IfMatch string `header:"If-Match" doc:"an ETag: the change is refused when the object has changed since"`
	Body    model.UpdateClusterRequest
}

type createJoinTokenInput struct{ Body model.CreateJoinTokenRequest }

type serverList struct {
	Servers []model.Server `json:"servers"`
}

func registerCluster(r *api.Router) {
	api.AddObject(r, "GET /cluster", "get-cluster", "Get the cluster with its limits", getCluster)
	api.AddObject(r, "PATCH /cluster", "update-cluster", "Change the cluster's name, its limits or the defaults of new workspaces. Null removes a limit", updateCluster)
	api.AddObject(r, "GET /cluster/servers", "list-servers", "List the servers with their roles in Raft, and why a server has no vote", listServers)
	api.AddObject(r, "POST /cluster/tokens", "create-join-token", "Create a token with which hosts join the cluster", createJoinToken, api.ReturnCreated)
	api.AddRoute(r, "GET /cluster/tokens", "list-tokens", "List the join tokens in order of id, also expired ones, without their secrets", listTokens)
	api.AddRoute(r, "DELETE /cluster/tokens/{id}", "revoke-token", "Revoke a join token. Nodes that have joined with the token stay", revokeToken)
}

func getCluster(_ context.Context, v *api.View, _ *api.ReadOptions) (*model.Cluster, error) {
	return v.Cluster(), nil
}

func updateCluster(ctx context.Context, v *api.View, in *updateClusterInput) (*model.Cluster, error) {
	index, err := api.IfMatch(in.IfMatch)
	if err != nil {
		return nil, err
	}
	b := &in.Body
	change := &state.UpdateCluster{Name: b.Name, KillSwitch: b.KillSwitch, Limits: b.LimitTable, Defaults: b.Defaults, Creation: b.Creation, IfIndex: index}
	if _, err := v.Propose(ctx, change); err != nil {
		return nil, err
	}
	return v.Cluster(), nil
}

func listServers(ctx context.Context, v *api.View, _ *struct{}) (*serverList, error) {
	all, err := v.Service.Cluster.Members(ctx)
	return &serverList{all}, err
}

func createJoinToken(ctx context.Context, v *api.View, in *createJoinTokenInput) (*model.IssuedJoinToken, error) {
	token, err := v.Service.Cluster.Invite(ctx, v.NewRequestCaller(), in.Body)
	v.Refresh()
	return &token, err
}

func listTokens(_ context.Context, v *api.View, in *api.Paging) (*api.PageResponse[model.JoinToken], error) {
	if err := v.RequireClusterAdmin("see join tokens"); err != nil {
		return nil, err
	}
	return api.Paginate(v, "tokens", in, v.Tokens(), func(j *model.JoinToken) string { return j.ID })
}

func revokeToken(ctx context.Context, v *api.View, in *idInput) (*struct{}, error) {
	_, err := v.Propose(ctx, &state.RevokeToken{ID: in.ID})
	return nil, err
}
