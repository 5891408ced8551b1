package cluster

import (
	"context"
	"crypto"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync/atomic"
	"time"

	"berth/cluster/trust"
	"berth/internal/retry"
	"berth/model"
)

// Every node has an identity: a private key, and a certificate from the cluster's own certificate authority that's
// valid for a day. There are three methods that keep it current. mesh.renewIdentity is the loop that decides when to
// renew, and it calls one of the other two: a server issues its own certificate in network.renewIdentity, and a worker
// asks a server for one in Worker.renewIdentity.

// renewalInterval is how often a node checks whether its certificate needs renewing. A single timer set for the
// renewal time would miss clock changes and suspends.
const renewalInterval = 30 * time.Second

// renewIdentity calls renew whenever this node's certificate is halfway to expiring, until ctx is canceled.
func (m *mesh) renewIdentity(
	ctx context.Context,
	identity *atomic.Pointer[trust.Identity],
	now func() time.Time,
	renew func(context.Context) error,
) {
	for {
		sessionsChanged := m.notifier.Changed()
		var err error
		if identity.Load().IsDue(now()) {
			err = renew(ctx)
		}

		// After a failure, retry as soon as a connection opens or closes, because a server may have become reachable.
		var retryEarly <-chan struct{}
		if err != nil && ctx.Err() == nil {
			retry.Warn(m.log, "failed to renew node certificate; will retry", err, "expires", identity.Load().NotAfter())
			retryEarly = sessionsChanged
		}

		if !waitFor(ctx, retryEarly, time.After(renewalInterval)) {
			return
		}
	}
}

// renewIdentity loads the server's certificate, and replaces it if it's missing or halfway to expiring, or if its node,
// role or issuer is no longer correct. A server has the certificate authority's key, so it needs no other node's help.
func (n *network) renewIdentity(context.Context) error {
	path := filepath.Join(n.cfg.Dir, identityFile)
	now := n.cfg.Now()
	self := trust.Peer{Node: n.cfg.NodeID, Role: trust.Server}

	stored, err := trust.LoadIdentity(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	usable := err == nil && stored.Peer() == self && !stored.IsDue(now) && n.hasIssued(stored)
	if usable {
		n.identity.Store(stored)
		return nil
	}

	next, err := issueIdentity(n.authority, stored, self, now)
	if err != nil {
		return err
	}

	n.identity.Store(next)
	return next.Save(path)
}

// hasIssued reports whether identity's certificate comes from this server's certificate authority and Raft group.
func (n *network) hasIssued(identity *trust.Identity) bool {
	return trust.AuthorityHash(identity.Authority()) == n.authority.Hash() &&
		n.authority.HasRaftGroupOf(identity.Certificate())
}

// issueIdentity returns an identity with a new certificate. It keeps the key of old, or uses a new key if old is nil.
func issueIdentity(
	authority *trust.Authority, old *trust.Identity, peer trust.Peer, now time.Time,
) (*trust.Identity, error) {
	key, err := trust.NewKey()
	if err != nil {
		return nil, err
	}
	if old != nil {
		key = old.Key()
	}

	chain, err := authority.Issue(key.Public(), peer, now)
	if err != nil {
		return nil, fmt.Errorf("issue node certificate: %w", err)
	}
	return trust.NewIdentity(key, chain)
}

// renewIdentity asks a server for a new certificate. That works even if the current one has expired.
func (w *Worker) renewIdentity(ctx context.Context) error {
	old := w.identity.Load()
	var out certificateAnswer
	if err := w.callServer(ctx, pathCertificate, struct{}{}, &out); err != nil {
		return err
	}

	next, err := trust.NewIdentity(old.Key(), out.Chain)
	if err != nil {
		return err
	}
	w.identity.Store(next)
	return next.Save(filepath.Join(w.dir, identityFile))
}

type certificateAnswer struct {
	Chain []byte `json:"chain"`
}

// issueCertificate is the server side of Worker.renewIdentity. It doesn't authenticate the node, because checkPeer did
// that when the node connected.
func (c *Cluster) issueCertificate(nodeID string, key crypto.PublicKey) (certificateAnswer, error) {
	node := c.View().Node(nodeID)
	if node == nil {
		return certificateAnswer{}, model.Errorf(model.CodeUnavailable, "node not registered on this server yet")
	}
	chain, err := c.network.authority.Issue(key, trust.Peer{Node: nodeID, Role: node.Role}, c.cfg.Now())
	return certificateAnswer{chain}, err
}
