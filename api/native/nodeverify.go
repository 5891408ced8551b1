package native

import (
	"context"

	"berth/api"
	"berth/api/pathverify"
	"berth/model"
)

type verifyInput struct {
	NodeTarget
	Body model.VerifyNodeRequest
}

type verifyPathInput struct {
	NodeTarget
	Body model.VerifyPathRequest
}

func registerNodeVerify(r *api.Router) {
	api.AddObject(r, "POST /nodes/{id}/check", "check-node", "Test the free GPUs of a node in a container, and wait for the results", verifyNode)
	api.AddObject(r, "POST /nodes/{id}/check-path", "check-path",
		"Measure the path that the packets of gangs take between two nodes, and wait for the results", verifyPath)
}

// verifyNode tests the free GPUs of a node. The test ends with the request.
func verifyNode(ctx context.Context, v *api.View, in *verifyInput) (*model.NodeVerification, error) {
	if err := v.RequireClusterAdmin("test GPUs"); err != nil {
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
	results, err := agent.VerifyGPUs(ctx, in.Body)
	return &model.NodeVerification{Node: n.ID, Name: n.Name, GPUs: results}, err
}

// verifyPath measures the path between two nodes. The test ends with the request.
func verifyPath(ctx context.Context, v *api.View, in *verifyPathInput) (*model.PathVerification, error) {
	if err := v.RequireClusterAdmin("test the path between nodes"); err != nil {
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
	return pathverify.Run(ctx, nodes, v.Service.Cluster.Node)
}
