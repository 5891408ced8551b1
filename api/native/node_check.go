package native

import (
	"context"

	"berth/api"
	"berth/model"
)

type healthCheckInput struct {
	NodeTarget
	Body model.HealthCheckRequest
}

func registerNodeHealthCheck(r *api.Router) {
	api.AddObject(r, "POST /nodes/{id}/check", "check-node",
		"Run a health check on a node's free GPUs and wait for the results", checkNodeHealth)
}

// checkNodeHealth tests a node's free GPUs. Canceling the request stops the test.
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
	if err != nil {
		return nil, err
	}
	return &model.NodeHealthCheck{Node: n.ID, Name: n.Name, GPUs: results}, nil
}
