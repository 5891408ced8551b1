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
		"Update the cluster's name, limits or workspace defaults. Set a limit to null to remove it",
		updateCluster, api.Conditional)
	api.AddRoute(r, "GET /cluster/servers", "list-servers",
		"List servers with their Raft roles and voting status, sorted by name", listServers)
	api.AddObject(r, "GET /cluster/servers/{id}", "get-server", "Get a server and its Raft role", getServer)
	api.AddObject(r, "POST /cluster/clock/reset", "reset-clock", "Reset cluster time to the leader's clock", resetClock)
}

func getCluster(_ context.Context, v *api.View, _ *api.ReadOptions) (*model.Cluster, error) {
	return v.Cluster(), nil
}

func updateCluster(ctx context.Context, v *api.View, in *updateClusterInput) (*model.Cluster, error) {
	req := &in.Body
	bucket, err := prepareBucket(ctx, v, req)
	if err != nil {
		return nil, err
	}

	change := &state.UpdateCluster{
		Name:                  req.Name,
		KillSwitch:            req.KillSwitch,
		Limits:                req.LimitTable,
		Defaults:              req.Defaults,
		Creation:              req.Creation,
		AutoAccept:            req.AutoAccept,
		HoldsVersion:          req.HoldsVersion, // keeps the current data format after an upgrade, to allow a rollback
		RequiresLogin:         req.RequiresLogin,
		ServerAddresses:       req.ServerAddresses,
		OfflineLimitSeconds:   req.OfflineLimitSeconds,
		BackupIntervalSeconds: req.BackupIntervalSeconds,
		TrustsWorkerDisks:     req.TrustsWorkerDisks,
		IsKeySaved:            req.IsKeySaved,
		Bucket:                bucket,
	}
	if _, err := v.Propose(ctx, change); err != nil {
		return nil, err
	}
	return v.Cluster(), nil
}

func listServers(ctx context.Context, v *api.View, in *api.Paging) (*api.PageResponse[model.Server], error) {
	servers, err := v.Service.Cluster.Servers(ctx)
	if err != nil {
		return nil, err
	}

	rows := make([]*model.Server, len(servers))
	for i := range servers {
		rows[i] = &servers[i]
	}

	key := func(s *model.Server) string { return s.Name + " " + s.Node }
	slices.SortFunc(rows, func(a, b *model.Server) int { return cmp.Compare(key(a), key(b)) })
	return api.Paginate(v, "servers", in, slices.Values(rows), key)
}

func getServer(ctx context.Context, v *api.View, in *nodeInput) (*model.Server, error) {
	servers, err := v.Service.Cluster.Servers(ctx)
	if err != nil {
		return nil, err
	}

	for i, server := range servers {
		if server.Node == model.CanonicalID(in.ID) || server.Name == in.ID {
			return &servers[i], nil
		}
	}
	return nil, model.Errorf(model.CodeNotFound, "server %q not found", in.ID).
		Advise("To list servers: `berth admin cluster status`")
}

// resetClock sets cluster time back to the leader's clock. Cluster time otherwise never goes backward, so it stays
// ahead after a clock that was running fast is corrected.
func resetClock(ctx context.Context, v *api.View, _ *struct{}) (*model.ClockReset, error) {
	before := v.View // Propose advances v to the state after the command
	if _, err := v.Propose(ctx, &state.ResetClock{}); err != nil {
		return nil, err
	}
	return &model.ClockReset{Reset: v.ClockResets() != before.ClockResets(), Before: before.At(), Now: v.At()}, nil
}
