package cluster

import (
	"crypto/x509"
	"errors"

	"berth/cluster/trust"
	"berth/model"
)

// checkMember refuses all nodes except members of the cluster. Until this server has caught up with the log, checkMember
// accepts every server with a valid certificate: its own list of members may be old, and it needs the other servers to
// catch up.
func (c *Cluster) checkMember(p trust.Peer, keyHash string) error {
	node, isReady := c.View().Node(p.Node), c.isReady()
	switch {
	case node != nil && node.Role == p.Role && (node.Key == keyHash || p.Role == trust.Server):
		return nil // servers issue their own certificates, for any key
	case p.Role == trust.Server && !isReady:
		return nil
	case p.Role == trust.Server && c.hasLostLeader() && !c.View().HasLeftServers(p.Node):
		return nil // the leader may be a host that became a server while this server was cut off
	case node == nil && !isReady:
		return model.Errorf(model.CodeUnavailable, "this server doesn't know its cluster yet")
	case node == nil:
		return errNoMember(p)
	case node.Key != keyHash:
		return errOtherKey(p, node)
	}
	return errOtherRole(p, node)
}

// hasLostLeader reports whether Raft runs, and has had no contact to a leader for maxLeaderSilence.
func (c *Cluster) hasLostLeader() bool {
	select {
	case <-c.started:
		return c.Status().SinceLeader > maxLeaderSilence
	default:
		return false
	}
}

func errOtherKey(p trust.Peer, node *model.Node) error {
	return model.Errorf(model.CodeDenied, "%s uses another key than when it joined, or its key was reset", p).
		Advise("to get a new key, run '`berth admin node reset-key %s`' on a server, and on the node delete "+
			"node.pem and run berthd join", node.Name)
}

func errOtherRole(p trust.Peer, node *model.Node) error {
	return model.Errorf(model.CodeDenied, "%s now has the role %s: berthd changes its role by itself while the cluster has a leader", p, node.Role)
}

func errNoMember(p trust.Peer) error {
	return model.Errorf(model.CodeDenied, "%s isn't in this cluster: it was removed or has never joined. "+
		"To use the machine as a new node, stop berthd there, run berthd clear --move-files, start berthd, and join again (berthd join)", p)
}

// identifyHost returns the node that a certificate of this cluster names. The certificate may have expired.
func (c *Cluster) identifyHost(certificate *x509.Certificate) (trust.Peer, error) {
	peer, err := trust.VerifyCertificate(certificate, c.network.authority.Certificate(), c.cfg.Now())
	if err != nil && !errors.Is(err, trust.ErrExpired) {
		return trust.Peer{}, model.Errorf(model.CodeDenied, "%v", err)
	}
	return peer, nil
}
