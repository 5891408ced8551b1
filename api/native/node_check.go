package native

import (
	"context"

	"berth/api"
	"berth/api/networkcheck"
	"berth/model"
)

type healthCheckInput struct {
	NodeTarget
	Body model.HealthCheckRequest
}

type networkCheckInput struct {
	NodeTarget
	Body model.NetworkCheckRequest
}

func registerNodeHealthCheck(r *api.Router) {
	api.AddObject(r, "POST /nodes/{id}/check", "check-node", "Run a health check on a node's free GPUs and wait for the results", checkNodeHealth)
	api.AddObject(r, "POST /nodes/{id}/check-network", "check-network",
		"Check the gang network between two nodes and wait for the results", checkNetwork)
}

// checkNodeHealth tests the free GPUs of a node. The test ends with the request.
func checkNodeHealth(ctx context.Context, v *api.View, in *healthCheckInput) (*model.NodeHealthCheck, error) {
	if err := v.RequireClusterAdmin("run GPU health checks"); err != nil {
		return nil, err
	}
	n, err := v.FindNode(in.ID)
	if err != nil {
		return nil, err
	}
	agent, err := v.Service.Cluster.Node(n.ID)
	if err != nil {
		return nil, err
	}
	ctx, cancel := v.WithShutdown(ctx)
	defer cancel()
	results, err := agent.CheckGPUHealth(ctx, in.Body)
	return &model.NodeHealthCheck{Node: n.ID, Name: n.Name, GPUs: results}, err
}

// checkNetwork measures the path between two nodes. The test ends with the request.
func checkNetwork(ctx context.Context, v *api.View, in *networkCheckInput) (*model.NetworkCheck, error) {
	if err := v.RequireClusterAdmin("run network checks"); err != nil {
		return nil, err
	}
	var nodes [2]*model.Node
	for rank, ref := range []string{in.ID, in.Body.With} {
		n, err := v.FindNode(ref)
		if err != nil {
			return nil, err
		}
		nodes[rank] = n
	}
	ctx, cancel := v.WithShutdown(ctx)
	defer cancel()
	return networkcheck.Run(ctx, nodes, v.Service.Cluster.Node)
}
