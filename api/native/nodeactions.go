package native

import (
	"cmp"
	"context"

	"berth/api"
	"berth/model"
	"berth/state"
)

type drainInput struct {
	NodeTarget
	Body model.DrainNodeRequest
}

type updateNodeInput struct {
	NodeTarget
	Body model.UpdateNodeRequest
}

type roleInput struct {
	NodeTarget
	Body model.SetNodeRoleRequest
}

type acceptInput struct {
	NodeTarget
	Body model.AcceptNodeRequest
}

type restoreNodeInput struct {
	NodeTarget
	Body model.RestoreNodeRequest
}

type removeNodeInput struct {
	NodeTarget
	LoseVolumes bool `query:"lose_volumes" doc:"remove the node even if volumes with data are there; the data is lost"`
}

type orphanInput struct {
	NodeTarget
	Container string `path:"container" doc:"id from the node's list of orphans"`
}

func registerNodeActions(r *api.Router) {
	api.AddObject(r, "POST /nodes/{id}/update", "update-node",
		"Change the labels of a node, or keep all runs off the node. Existing runs continue", updateNode, api.Conditional)
	api.AddObject(r, "POST /nodes/{id}/accept", "accept-node", "Let runs use the new or changed hardware of a worker", acceptNode, api.Conditional)
	api.AddObject(r, "POST /nodes/{id}/cordon", "cordon-node", "Exclude a node from new runs. Existing runs continue",
		onNode(func(node string) state.Command { return &state.CordonNode{Node: node, On: true} }), api.Conditional)
	api.AddObject(r, "POST /nodes/{id}/uncordon", "uncordon-node", "Allow new runs on a cordoned or fenced node again",
		onNode(func(node string) state.Command { return &state.CordonNode{Node: node} }), api.Conditional)
	api.AddObject(r, "POST /nodes/{id}/drain", "drain-node",
		"Drain a node: no run starts there, and existing runs are stopped at a deadline", drainNode, api.Conditional)
	api.AddObject(r, "POST /nodes/{id}/undrain", "undrain-node", "Cancel a drain",
		onNode(func(node string) state.Command { return &state.DrainNode{Node: node, Off: true} }), api.Conditional)
	api.AddObject(r, "POST /nodes/{id}/fence", "fence-node", "Confirm that an unreachable node is powered off. Its runs are lost and may start on other nodes",
		onNode(func(node string) state.Command { return &state.FenceNode{Node: node} }), api.Conditional)
	api.AddRoute(r, "POST /nodes/{id}/restore", "restore-node",
		"Declare an unreachable or removed node lost. It is fenced, and its instances continue from their backups", restoreNode)
	api.AddObject(r, "POST /nodes/{id}/reset-key", "reset-node-key", "Refuse the key of a node, and let it join again as the same node with a new key",
		onNode(func(node string) state.Command { return &state.ResetNodeKey{Node: node} }), api.Conditional)
	api.AddObject(r, "POST /nodes/{id}/role", "set-node-role",
		"Make a worker a server, or a server a worker. The node has next_role until the change is complete", setNodeRole, api.Conditional)
	api.AddRoute(r, "DELETE /nodes/{id}", "remove-node", "Remove an empty node from the cluster. Its id can't be used again", removeNode, api.Conditional)
	api.AddObject(r, "POST /nodes/{id}/orphans/{container}/reap", "reap-orphan", "Stop a quarantined container of a node", reapOrphan, api.Conditional)
	api.AddObject(r, "POST /nodes/{id}/orphans/{container}/adopt", "adopt-orphan",
		"Adopt a quarantined container as its instance's run", adoptOrphan, api.Conditional)
}

func setNodeRole(ctx context.Context, v *api.View, in *roleInput) (*model.Node, error) {
	return changeNode(ctx, v, in.ID, func(node string) state.Command { return &state.SetNodeRole{Node: node, Role: in.Body.Role} })
}

// changeNode proposes a command for a node and returns the node.
func changeNode(ctx context.Context, v *api.View, ref string, command func(node string) state.Command) (*model.Node, error) {
	n, err := v.FindNode(ref)
	if err != nil {
		return nil, err
	}
	if _, err := v.Propose(ctx, command(n.ID)); err != nil {
		return nil, err
	}
	return presentNode(v, cmp.Or(v.Node(n.ID), n)), nil // another request may have removed the node meanwhile
}

// onNode returns a handler that proposes a command for the node in the path.
func onNode(command func(node string) state.Command) func(context.Context, *api.View, *NodeTarget) (*model.Node, error) {
	return func(ctx context.Context, v *api.View, in *NodeTarget) (*model.Node, error) {
		return changeNode(ctx, v, in.ID, command)
	}
}

func updateNode(ctx context.Context, v *api.View, in *updateNodeInput) (*model.Node, error) {
	return changeNode(ctx, v, in.ID, func(node string) state.Command {
		return &state.UpdateNode{Node: node, SetLabels: in.Body.SetLabels, RemoveLabels: in.Body.RemoveLabels, NoRuns: in.Body.NoRuns}
	})
}

func acceptNode(ctx context.Context, v *api.View, in *acceptInput) (*model.Node, error) {
	return changeNode(ctx, v, in.ID, func(node string) state.Command { return &state.AcceptNode{Node: node, IfIndex: in.Body.Index} })
}

func drainNode(ctx context.Context, v *api.View, in *drainInput) (*model.Node, error) {
	seconds := *cmp.Or(in.Body.DeadlineSeconds, new(int64(model.DefaultDrainTimeout.Seconds())))
	return changeNode(ctx, v, in.ID, func(node string) state.Command {
		return &state.DrainNode{Node: node, Seconds: seconds, Volumes: in.Body.Volumes}
	})
}

// reapOrphan stops an orphan: a container that belongs to no run and waits for an operator's decision.
func reapOrphan(ctx context.Context, v *api.View, in *orphanInput) (*model.Node, error) {
	return changeNode(ctx, v, in.ID, func(node string) state.Command {
		return &state.ReapOrphan{Node: node, Container: model.CanonicalID(in.Container)}
	})
}

func adoptOrphan(ctx context.Context, v *api.View, in *orphanInput) (*model.Node, error) {
	return changeNode(ctx, v, in.ID, func(node string) state.Command {
		return &state.AdoptOrphan{Node: node, Container: model.CanonicalID(in.Container)}
	})
}

func removeNode(ctx context.Context, v *api.View, in *removeNodeInput) (*struct{}, error) {
	n, findErr := in.Find(v)
	return nil, v.ProposeDeletion(ctx, findErr, func() state.Command { return &state.RemoveNode{Node: n.ID, LoseVolumes: in.LoseVolumes} })
}

func restoreNode(ctx context.Context, v *api.View, in *restoreNodeInput) (*struct{}, error) {
	id := v.RemovedNodeID(in.ID)
	if n, err := in.Find(v); err == nil {
		id = n.ID
	} else if id == "" {
		return nil, err
	}
	_, err := v.Propose(ctx, &state.RestoreNode{Node: id, TrustBackups: in.Body.TrustBackups})
	return nil, err
}
