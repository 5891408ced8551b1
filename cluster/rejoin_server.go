package cluster

import (
	"context"
	"slices"

	"berth/cluster/link"
	"berth/cluster/trust"
	"berth/model"
)

// handleRejoin is the server side of Rejoin, which repairs a node that has lost some of its files. It sends the node a
// new certificate, the servers' addresses and, if the node is a server, secret.key. The node's old certificate may have
// expired, but the node must still be a member, and its berthd must be stopped.
func (c *Cluster) handleRejoin(ctx context.Context, in joinRequest) (joinAnswer, error) {
	certificate, _ := link.JoiningMachine(ctx)
	peer, err := c.identifyNode(certificate)
	if err != nil {
		return joinAnswer{}, err
	}

	key := trust.KeyHash(certificate.PublicKey)
	if n := c.View().Node(peer.Node); n != nil && n.Key == key {
		peer.Role = n.Role // the role may have changed while the node was down
	}
	if err := c.checkPeer(peer, key); err != nil {
		return joinAnswer{}, err
	}
	if c.network.mesh.isAnswering(ctx, peer.Node) {
		name := nameOf(c.View(), peer.Node)
		return joinAnswer{}, model.Errorf(model.CodeConflict, "node %s is still connected to the cluster", name).
			Advise("Stop berthd first. If it's already stopped, another machine is running from a clone of this disk")
	}

	// The rejoining node is stopped, so a successful linearizable read proves that the other servers have a quorum on
	// their own, and therefore every acknowledged entry.
	view, err := c.Consistent(ctx)
	if err != nil {
		return joinAnswer{}, c.errNoMajority(peer.Node)
	}

	// Check the node again, because checkPeer accepts unknown servers until this server has caught up.
	node := view.Node(peer.Node)
	if node == nil {
		return joinAnswer{}, errUnknownPeer(peer)
	}
	if node.Role != peer.Role {
		return joinAnswer{}, errWrongRole(peer, node)
	}

	if err := in.check(view.Cluster().Version, c.cfg.Now()); err != nil {
		return joinAnswer{}, err
	}

	chain, err := c.network.authority.Issue(certificate.PublicKey, peer, c.cfg.Now())
	if err != nil {
		return joinAnswer{}, err
	}

	c.log.Info("node is rejoining the cluster", "peer", peer)
	return c.newJoinAnswer(view, peer.Role, chain), nil
}

// errNoMajority returns the error for a rejoin that failed for lack of a quorum, with advice for the operator.
// rejoining is the ID of the node that tried to rejoin. In the advice, "here" means that node.
func (c *Cluster) errNoMajority(rejoining string) error {
	contact := c.voterContact()
	silentOthers := slices.DeleteFunc(contact.silent, func(id string) bool { return id == rejoining })

	err := model.Errorf(model.CodeUnavailable, "the other servers have no quorum without this node")
	switch {
	case contact.hasMajority():
		return err.Advise("Try again in a moment")
	case len(silentOthers) == 0: // there's no other server to start
		return err.Advise("Run `berthd recover` on %s, then try again here", c.cfg.Name)
	}
	return err.Advise(
		"Start berthd on %s, then try again here. If that's no longer possible, run `berthd recover` on %s first",
		c.namesOf(silentOthers), c.cfg.Name)
}
