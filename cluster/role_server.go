package cluster

import (
	"context"

	"berth/cluster/link"
	"berth/cluster/trust"
	"berth/model"
	"berth/state"
)

// When a cluster admin changes a node's role, that only sets Node.NextRole. This file completes the change on the
// servers. A worker is promoted to a server when it asks for its new role, in handleRole. A server is demoted to a
// worker once it has left the Raft configuration, in finishDemotions. role.go is the node's side.

// pathRole is where a node requests the files for its role. The request uses a connection of its own, because servers
// refuse the usual long-lived sessions from a certificate with the wrong role.
const pathRole = "/role"

// roleRequest is the body of a request to pathRole. The connection's certificate identifies the node.
type roleRequest struct {
	joinRequest        // only Address, Version and Now are set
	Problem     string `json:"problem,omitempty"` // why the node can't be a server
}

// handleRole sends a node a certificate for the role that the state gives it, and sends a server the cluster's secret
// keys too. If a cluster admin has requested the node's promotion, handleRole completes the promotion first.
func (c *Cluster) handleRole(ctx context.Context, in roleRequest) (joinAnswer, error) {
	certificate, _ := link.JoiningMachine(ctx)
	peer, err := c.identifyNode(certificate)
	if err != nil {
		return joinAnswer{}, err
	}

	// Check twice, first against the local state. c.Consistent writes a log entry to get an up-to-date view, so without
	// the first check a worker could fill the log with requests that are bound to be rejected.
	key := trust.KeyHash(certificate.PublicKey)
	if err := checkRoleRequest(c.View(), peer, key); err != nil {
		return joinAnswer{}, err
	}

	view, err := c.Consistent(ctx)
	if err != nil {
		return joinAnswer{}, err
	}
	if err := checkRoleRequest(view, peer, key); err != nil {
		return joinAnswer{}, err
	}

	if view.Node(peer.Node).NextRole == trust.Server {
		view, err = c.promoteWorker(ctx, peer.Node, key, &in)
		if err != nil {
			return joinAnswer{}, err
		}
	}

	peer.Role = view.Node(peer.Node).Role
	chain, err := c.network.authority.Issue(certificate.PublicKey, peer, c.cfg.Now())
	if err != nil {
		return joinAnswer{}, err
	}
	return c.newJoinAnswer(view, peer.Role, chain), nil
}

// promoteWorker proposes a worker's promotion, and returns a view in which the node is a server.
func (c *Cluster) promoteWorker(ctx context.Context, node, key string, in *roleRequest) (view state.View, err error) {
	promote := &state.PromoteNode{Node: node, Key: key, Address: in.Address, Problem: in.Problem}
	if err := in.check(c.View().Cluster().Version, c.cfg.Now()); err != nil {
		promote.Problem = model.ErrorOf(err).Message
	}
	if _, err := c.Propose(ctx, promote, state.Caller{Role: model.RoleSystem}); err != nil {
		return view, err
	}

	// If the node can't be a server, the command cancels the promotion without returning an error. So only the
	// resulting state says whether the node may get the keys.
	view, err = c.Consistent(ctx)
	if err != nil {
		return view, err
	}
	promoted := view.Node(node)
	if promoted == nil {
		return view, errUnknownPeer(trust.Peer{Node: node, Role: trust.Worker})
	}
	if promoted.Role != trust.Server {
		return view, model.Errorf(model.CodeConflict, "can't promote this node to server: %s", promoted.RoleProblem)
	}

	c.log.Warn("worker promoted to server; sending it the secret encryption keys",
		"name", promoted.Name, "address", promoted.Address)
	return view, nil
}

// checkRoleRequest rejects nodes that aren't members, and workers that aren't being promoted.
func checkRoleRequest(view state.View, peer trust.Peer, key string) error {
	node := view.Node(peer.Node)
	switch {
	case node == nil:
		return errUnknownPeer(peer)
	case node.Key != key:
		return errWrongKey(peer, node)
	case peer.Role == trust.Worker && node.Role == trust.Worker && node.NextRole == "":
		return model.Errorf(model.CodeDenied, "node %s hasn't been promoted to server by a cluster admin", node.Name)
	}
	return nil
}

// finishDemotions proposes DemoteNode for each server that's being demoted and has left the Raft configuration. The
// configuration change may not be committed yet. That's safe, because DemoteNode follows it in the log, and so can't be
// committed before it.
func (a *autopilotLoop) finishDemotions(ctx context.Context) error {
	configured := latestServers(configurationOf(a.c.raft))
	for n := range a.c.View().Nodes() {
		_, inRaft := configured[n.ID]
		if n.NextRole != trust.Worker || inRaft {
			continue
		}

		demote := &state.DemoteNode{Node: n.ID}
		if _, err := a.c.Propose(ctx, demote, state.Caller{Role: model.RoleSystem}); err != nil {
			return err
		}

		a.mu.Lock()
		delete(a.health, n.ID)
		delete(a.waitingSince, n.ID)
		a.mu.Unlock()
	}
	return nil
}
