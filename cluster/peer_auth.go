package cluster

import (
	"crypto/x509"

	"berth/cluster/trust"
	"berth/model"
)

// checkPeer decides whether another node may connect. p is the node and role that its certificate names, and keyHash
// identifies its public key. checkPeer returns an error unless the node is a member of the cluster with that role.
//
// While this server's own member list may be out of date, it also accepts other servers with a valid certificate.
func (c *Cluster) checkPeer(p trust.Peer, keyHash string) error {
	node := c.View().Node(p.Node)
	ready := c.isReady()
	sameRole := node != nil && node.Role == p.Role

	if p.Role == trust.Server {
		switch {
		case sameRole:
			return nil // servers issue their own certificates, so any key will do
		case !ready:
			return nil // this server is still catching up with the log, and needs the other servers for that
		case c.hasLostLeader() && !c.View().IsRemovedOrDemoted(p.Node):
			return nil // the leader may be a node that became a server while this one was cut off
		}
	}

	switch {
	case node == nil && !ready:
		return model.Errorf(model.CodeUnavailable, "server is still starting")
	case node == nil:
		return errUnknownPeer(p)
	case node.Key != keyHash:
		return errWrongKey(p, node)
	case !sameRole:
		return errWrongRole(p, node)
	}
	return nil
}

// hasLostLeader reports whether Raft is running and hasn't heard from a leader for maxLeaderSilence.
func (c *Cluster) hasLostLeader() bool {
	select {
	case <-c.started:
		return c.Status().SinceLeader > maxLeaderSilence
	default:
		return false
	}
}

func errWrongKey(p trust.Peer, node *model.Node) error {
	return model.Errorf(model.CodeDenied, "the key for %s was reset or doesn't match the one it joined with", p).
		Advise("To get a new key, run '`berth admin node reset-key %s`' on a server, "+
			"then delete node.pem on the node and run berthd join", node.Name)
}

func errWrongRole(p trust.Peer, node *model.Node) error {
	return model.Errorf(model.CodeDenied, "%s is now a %s", p, node.Role).
		Advise("berthd switches roles automatically once the cluster has a leader")
}

func errUnknownPeer(p trust.Peer) error {
	return model.Errorf(model.CodeDenied, "%s was removed from this cluster or never joined it", p).
		Advise("To add the machine as a new node, stop berthd on it, run `berthd clear --move-files`, start berthd, then run `berthd join`")
}

// identifyNode verifies that this cluster issued certificate, and returns the node it names. It accepts a certificate
// that has expired.
func (c *Cluster) identifyNode(certificate *x509.Certificate) (trust.Peer, error) {
	peer, err := trust.VerifyCertificate(certificate, c.network.authority.Certificate(), c.cfg.Now())
	if err != nil && !trust.NeedsRenewal(err) {
		return trust.Peer{}, model.Errorf(model.CodeDenied, "%v", err)
	}
	return peer, nil
}
