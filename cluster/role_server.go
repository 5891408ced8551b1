package cluster

import (
	"context"

	"berth/cluster/link"
	"berth/cluster/trust"
	"berth/model"
	"berth/state"
)

// The order of a cluster admin to change a role only sets Node.NextRole. A worker becomes a server when it asks for its
// role (handleRole), and a server becomes a worker when it has left Raft (finishDemotions). role.go has the side of the
// changing host.

// pathRole is the request of a host for the files of its role. Like a rejoin, the request needs no session, because
// servers refuse sessions with a certificate for another role.
const pathRole = "/role"

// roleRequest is the body of pathRole. The certificate of the connection says which node asks.
type roleRequest struct {
	joinRequest        // only Address, Version and Now
	Problem     string `json:"problem,omitempty"` // why the host can't be a server
}

// handleRole completes the promotion of a worker if a cluster admin has ordered the promotion. The answer has the
// certificate for the role that the node has in the state, and for a server also the keys.
func (c *Cluster) handleRole(ctx context.Context, in roleRequest) (joinAnswer, error) {
	certificate, _ := link.JoiningHost(ctx)
	peer, err := c.identifyHost(certificate)
	if err != nil {
		return joinAnswer{}, err
	}

	key := trust.KeyHash(certificate.PublicKey)
	if err := checkRoleRequest(c.View(), peer, key); err != nil { // first without the leader, so that a worker can't fill the log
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
		if view, err = c.promoteWorker(ctx, peer.Node, key, &in); err != nil {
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

// promoteWorker proposes the promotion of a worker, and returns a view in which the node is a server. If the host can't
// be a server, the command cancels the promotion but returns no error. So only the state afterwards says whether the host
// may get the keys.
func (c *Cluster) promoteWorker(ctx context.Context, node, key string, in *roleRequest) (view state.View, err error) {
	promote := &state.PromoteNode{Node: node, Key: key, Address: in.Address, Problem: in.Problem}
	if err := in.check(c.View().Cluster().Version, c.cfg.Now()); err != nil {
		promote.Problem = model.ErrorOf(err).Message
	}
	if _, err := c.Propose(ctx, promote, state.Caller{Role: model.RoleSystem}); err != nil {
		return view, err
	}
	if view, err = c.Consistent(ctx); err != nil {
		return view, err
	}

	switch n := view.Node(node); {
	case n == nil:
		return view, errUnknownPeer(trust.Peer{Node: node, Role: trust.Worker})
	case n.Role != trust.Server:
		return view, model.Errorf(model.CodeConflict, "can't promote this node to server: %s", n.RoleProblem)
	default:
		c.log.Warn("worker promoted to server; sending it the secret encryption keys", "name", n.Name, "address", n.Address)
		return view, nil
	}
}

// checkRoleRequest refuses hosts that aren't members, and workers that stay workers.
func checkRoleRequest(view state.View, peer trust.Peer, key string) error {
	switch node := view.Node(peer.Node); {
	case node == nil:
		return errUnknownPeer(peer)
	case node.Key != key:
		return errOtherKey(peer, node)
	case peer.Role == trust.Worker && node.Role == trust.Worker && node.NextRole == "":
		return model.Errorf(model.CodeDenied, "node %s hasn't been promoted to server by a cluster admin", node.Name)
	}
	return nil
}

// finishDemotions proposes DemoteNode for each server that is to become a worker and has left Raft's configuration. The
// command follows the change of the configuration in the log, so the command is never committed before the change.
func (a *autopilotLoop) finishDemotions(ctx context.Context) error {
	configured := latestServers(configurationOf(a.c.raft))
	for n := range a.c.View().Nodes() {
		if _, isConfigured := configured[n.ID]; n.NextRole != trust.Worker || isConfigured {
			continue
		}
		if _, err := a.c.Propose(ctx, &state.DemoteNode{Node: n.ID}, state.Caller{Role: model.RoleSystem}); err != nil {
			return err
		}

		a.mu.Lock()
		delete(a.health, n.ID)
		delete(a.knownSince, n.ID)
		a.mu.Unlock()
	}
	return nil
}
