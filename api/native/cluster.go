package native

import (
	"cmp"
	"context"
	"slices"

	"berth/api"
	"berth/model"
	"berth/state"
)

type updateClusterInput struct {
	Body model.UpdateClusterRequest
}

func registerCluster(r *api.Router) {
	api.AddObject(r, "GET /cluster", "get-cluster", "Get the cluster's settings and limits", getCluster)
	api.AddObject(r, "PATCH /cluster", "update-cluster",
		"Update the cluster's name, limits or workspace defaults. Set a limit to null to remove it", updateCluster, api.Conditional)
	api.AddRoute(r, "GET /cluster/servers", "list-servers",
		"List servers with their Raft roles and voting status, sorted by name", listServers)
	api.AddObject(r, "GET /cluster/servers/{id}", "get-server", "Get a server and its Raft role", getServer)
	api.AddObject(r, "POST /cluster/clock/reset", "reset-clock", "Reset cluster time to the leader's clock", resetClock)
}

func getCluster(_ context.Context, v *api.View, _ *api.ReadOptions) (*model.Cluster, error) {
	return v.Cluster(), nil
}

func updateCluster(ctx context.Context, v *api.View, in *updateClusterInput) (*model.Cluster, error) {
	b := &in.Body
	change := &state.UpdateCluster{
		Name:       b.Name,
		KillSwitch: b.KillSwitch,
		Limits:     b.LimitTable,
		Defaults:   b.Defaults,
		Creation:   b.Creation,
		AutoAccept: b.AutoAccept,
	}

	change.HoldsVersion = b.HoldsVersion // keeps the present data format after an upgrade, so that a rollback is possible
	change.RequiresLogin = b.RequiresLogin
	change.ServerAddresses = b.ServerAddresses
	change.OfflineLimitSeconds = b.OfflineLimitSeconds
	change.BackupIntervalSeconds = b.BackupIntervalSeconds
	change.TrustsWorkerDisks = b.TrustsWorkerDisks
	change.IsKeySaved = b.IsKeySaved
	var err error
	if change.Bucket, err = prepareBucket(ctx, v, b); err != nil {
		return nil, err
	}

	if _, err := v.Propose(ctx, change); err != nil {
		return nil, err
	}
	return v.Cluster(), nil
}

func listServers(ctx context.Context, v *api.View, in *api.Paging) (*api.PageResponse[model.Server], error) {
	all, err := v.Service.Cluster.Servers(ctx)
	if err != nil {
		return nil, err
	}
	key := func(s *model.Server) string { return s.Name + " " + s.Node }
	rows := make([]*model.Server, len(all))
	for i := range all {
		rows[i] = &all[i]
	}
	slices.SortFunc(rows, func(a, b *model.Server) int { return cmp.Compare(key(a), key(b)) })
	return api.Paginate(v, "servers", in, slices.Values(rows), key)
}

func getServer(ctx context.Context, v *api.View, in *nodeInput) (*model.Server, error) {
	all, err := v.Service.Cluster.Servers(ctx)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(all, func(s model.Server) bool { return s.Node == model.CanonicalID(in.ID) || s.Name == in.ID }); i >= 0 {
		return &all[i], nil
	}
	return nil, model.Errorf(model.CodeNotFound, "server %q not found", in.ID).
		Advise("To list servers: `berth admin cluster status`")
}

func resetClock(ctx context.Context, v *api.View, _ *struct{}) (*model.ClockReset, error) {
	before := v.View // Propose moves v to the state after the command
	_, err := v.Propose(ctx, &state.ResetClock{})
	return &model.ClockReset{Reset: v.ClockResets() != before.ClockResets(), Before: before.At(), Now: v.At()}, err
}
