package native

import (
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
	LoseVolumes bool `query:"lose_volumes" doc:"remove the node even if it still stores volumes, losing their data"`
}

type orphanInput struct {
	NodeTarget
	Container string `path:"container" doc:"container ID from the node's orphan list"`
}

func registerNodeActions(r *api.Router) {
	cordon := func(node string) state.Command { return &state.CordonNode{Node: node, On: true} }
	uncordon := func(node string) state.Command { return &state.CordonNode{Node: node} }
	undrain := func(node string) state.Command { return &state.DrainNode{Node: node, Off: true} }
	fence := func(node string) state.Command { return &state.FenceNode{Node: node} }
	resetKey := func(node string) state.Command { return &state.ResetNodeKey{Node: node} }

	api.AddObject(r, "POST /nodes/{id}/update", "update-node",
		"Update a node's labels or whether it accepts runs. Existing runs continue", updateNode, api.Conditional)
	api.AddObject(r, "POST /nodes/{id}/accept", "accept-node",
		"Accept a worker's new or changed hardware so that runs can use it", acceptNode, api.Conditional)
	api.AddObject(r, "POST /nodes/{id}/cordon", "cordon-node",
		"Mark a node as unschedulable. Existing runs continue", onNode(cordon), api.Conditional)
	api.AddObject(r, "POST /nodes/{id}/uncordon", "uncordon-node",
		"Mark a cordoned or fenced node as schedulable", onNode(uncordon), api.Conditional)
	api.AddObject(r, "POST /nodes/{id}/drain", "drain-node",
		"Drain a node. No new runs start on it, and existing runs are stopped at the deadline",
		drainNode, api.Conditional)
	api.AddObject(r, "POST /nodes/{id}/undrain", "undrain-node", "Cancel a drain", onNode(undrain), api.Conditional)
	api.AddObject(r, "POST /nodes/{id}/fence", "fence-node",
		"Confirm that an unreachable node is powered off. Its runs are marked lost and can restart on other nodes",
		onNode(fence), api.Conditional)
	api.AddRoute(r, "POST /nodes/{id}/restore", "restore-node",
		"Declare an unreachable or removed node lost. Fences the node and restores its instances from backups",
		restoreNode)
	api.AddObject(r, "POST /nodes/{id}/reset-key", "reset-node-key",
		"Revoke a node's key so that the node can rejoin with a new key and keep its identity",
		onNode(resetKey), api.Conditional)
	api.AddObject(r, "POST /nodes/{id}/role", "set-node-role",
		"Promote a worker to server, or demote a server to worker. next_role is set until the change completes",
		setNodeRole, api.Conditional)
	api.AddRoute(r, "DELETE /nodes/{id}", "remove-node",
		"Remove an empty node from the cluster. Its ID can't be reused", removeNode, api.Conditional)
	api.AddObject(r, "POST /nodes/{id}/orphans/{container}/reap", "reap-orphan",
		"Stop a quarantined container on a node", reapOrphan, api.Conditional)
	api.AddObject(r, "POST /nodes/{id}/orphans/{container}/adopt", "adopt-orphan",
		"Adopt a quarantined container as its instance's run", adoptOrphan, api.Conditional)
}

func setNodeRole(ctx context.Context, v *api.View, in *roleInput) (*model.Node, error) {
	return changeNode(ctx, v, in.ID, func(node string) state.Command {
		return &state.SetNodeRole{Node: node, Role: in.Body.Role}
	})
}

// A nodeCommand builds a Raft command for the node with the given ID.
type nodeCommand func(node string) state.Command

// changeNode proposes a command for the node that ref names, and returns the updated node.
func changeNode(ctx context.Context, v *api.View, ref string, command nodeCommand) (*model.Node, error) {
	n, err := v.FindNode(ref)
	if err != nil {
		return nil, err
	}
	if _, err := v.Propose(ctx, command(n.ID)); err != nil {
		return nil, err
	}

	// Another request may have removed the node since.
	if updated := v.Node(n.ID); updated != nil {
		n = updated
	}
	return presentNode(v, n), nil
}

// onNode returns a handler that proposes a command for the node in the path.
func onNode(command nodeCommand) func(context.Context, *api.View, *NodeTarget) (*model.Node, error) {
	return func(ctx context.Context, v *api.View, in *NodeTarget) (*model.Node, error) {
		return changeNode(ctx, v, in.ID, command)
	}
}

func updateNode(ctx context.Context, v *api.View, in *updateNodeInput) (*model.Node, error) {
	return changeNode(ctx, v, in.ID, func(node string) state.Command {
		return &state.UpdateNode{
			Node:         node,
			SetLabels:    in.Body.SetLabels,
			RemoveLabels: in.Body.RemoveLabels,
			NoRuns:       in.Body.NoRuns,
		}
	})
}

func acceptNode(ctx context.Context, v *api.View, in *acceptInput) (*model.Node, error) {
	return changeNode(ctx, v, in.ID, func(node string) state.Command {
		return &state.AcceptNode{Node: node, IfIndex: in.Body.Index}
	})
}

func drainNode(ctx context.Context, v *api.View, in *drainInput) (*model.Node, error) {
	seconds := int64(model.DefaultDrainTimeout.Seconds())
	if in.Body.DeadlineSeconds != nil {
		seconds = *in.Body.DeadlineSeconds
	}
	return changeNode(ctx, v, in.ID, func(node string) state.Command {
		return &state.DrainNode{Node: node, Seconds: seconds, Volumes: in.Body.Volumes}
	})
}

// reapOrphan stops an orphan, which is a container that belongs to no run and is waiting for an operator's decision.
func reapOrphan(ctx context.Context, v *api.View, in *orphanInput) (*model.Node, error) {
	return changeNode(ctx, v, in.ID, func(node string) state.Command {
		return &state.ReapOrphan{Node: node, Container: model.CanonicalID(in.Container)}
	})
}

// adoptOrphan makes an orphan the run of the instance that it was started for.
func adoptOrphan(ctx context.Context, v *api.View, in *orphanInput) (*model.Node, error) {
	return changeNode(ctx, v, in.ID, func(node string) state.Command {
		return &state.AdoptOrphan{Node: node, Container: model.CanonicalID(in.Container)}
	})
}

func removeNode(ctx context.Context, v *api.View, in *removeNodeInput) (*struct{}, error) {
	// ProposeDeletion checks findErr, and only builds the command if the node was found.
	n, findErr := in.Find(v)
	return nil, v.ProposeDeletion(ctx, findErr, func() state.Command {
		return &state.RemoveNode{Node: n.ID, LoseVolumes: in.LoseVolumes}
	})
}

func restoreNode(ctx context.Context, v *api.View, in *restoreNodeInput) (*struct{}, error) {
	// Prefer a current member of the cluster, but accept a node that has already been removed.
	id := v.RemovedNodeID(in.ID)
	n, err := in.Find(v)
	if err == nil {
		id = n.ID
	} else if id == "" {
		return nil, err
	}

	_, err = v.Propose(ctx, &state.RestoreNode{Node: id, TrustBackups: in.Body.TrustBackups})
	return nil, err
}
