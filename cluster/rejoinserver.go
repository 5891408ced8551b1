package cluster

import (
	"context"
	"fmt"
	"slices"

	"berth/cluster/link"
	"berth/cluster/trust"
	"berth/model"
)

// handleRejoin answers berthd rejoin: a node that has lost files gets a new certificate, the addresses of the servers
// and, if the node is a server, secret.key. The certificate of the node may have expired, but the node must still be a
// member. A rejoining server must be stopped. Then the successful call of Consistent, a linearizable read, proves that
// the other servers have a majority on their own, and therefore have all acknowledged entries.
func (c *Cluster) handleRejoin(ctx context.Context, in joinRequest) (joinAnswer, error) {
	certificate, _ := link.JoiningHost(ctx)
	peer, err := c.identifyHost(certificate)
	if err != nil {
		return joinAnswer{}, err
	}
	key := trust.KeyHash(certificate.PublicKey)
	if n := c.View().Node(peer.Node); n != nil && n.Key == key {
		peer.Role = n.Role // may have changed while the host was off
	}
	if err := c.checkMember(peer, key); err != nil {
		return joinAnswer{}, err
	}
	if c.network.mesh.isAnswering(ctx, peer.Node) {
		return joinAnswer{}, model.Errorf(model.CodeConflict,
			"berthd runs as %s and is connected to the cluster: stop berthd first. If berthd is stopped on this node, "+
				"another machine has a copy of its disk", nameOf(c.View(), peer.Node))
	}
	view, err := c.Consistent(ctx)
	if err != nil {
		return joinAnswer{}, c.errNoMajority(peer.Node)
	}
	if n := view.Node(peer.Node); n == nil { // before this server has caught up, checkMember accepts servers that it doesn't know
		return joinAnswer{}, errNoMember(peer)
	} else if n.Role != peer.Role {
		return joinAnswer{}, errOtherRole(peer, n)
	}
	if err := in.check(view.Cluster().Version, c.cfg.Now()); err != nil {
		return joinAnswer{}, err
	}
	chain, err := c.network.authority.Issue(certificate.PublicKey, peer, c.cfg.Now())
	if err != nil {
		return joinAnswer{}, err
	}
	c.log.Info("a node rejoins the cluster", "peer", peer)
	return c.newJoinAnswer(view, peer.Role, chain), nil
}

// errNoMajority says that a server can't rejoin, and what an operator can do.
func (c *Cluster) errNoMajority(rejoining string) error {
	contact := c.voterContact()
	others := slices.DeleteFunc(contact.silent, func(id string) bool { return id == rejoining })
	advice := "try again in a moment"
	if !contact.hasMajority() {
		advice = fmt.Sprintf("continue with one of them alone (berthd recover on %s), and then try again here", c.cfg.Name)
		if len(others) > 0 {
			advice = fmt.Sprintf("start berthd on %s, and then try again here. Only if they are lost for good, %s", c.namesOf(others), advice)
		}
	}
	return model.Errorf(model.CodeUnavailable, "without this node, the other servers have no majority: %s", advice)
}
