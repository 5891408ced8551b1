package cluster

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"berth/cluster/link"
	"berth/cluster/trust"
	"berth/model"
)

// A repeated berthd join must change nothing. So the command first asks whether this host is a member already.

// JoinedNode describes a host that is in the cluster of a join token already.
type JoinedNode struct {
	Cluster string `json:"cluster"` // name
	Node    string `json:"node"`    // name
	Role    string `json:"role"`
	// Unconfirmed says why no server has confirmed the membership; nil: a server has. Without a confirmation only Role
	// is set, from the files of the host.
	Unconfirmed error `json:"-"`
}

// FindJoinedNode returns the membership of this host in the cluster of the join token, or nil if the host isn't a member
// by its own files. If the server refuses the host, which was removed for example, FindJoinedNode returns the refusal.
// FindJoinedNode changes no file and doesn't send the token, so berthd may run, and the token may be used up or expired.
func FindJoinedNode(ctx context.Context, j JoinConfig) (*JoinedNode, error) {
	token, err := trust.ParseToken(j.Token)
	if err != nil {
		return nil, err
	}

	identity := j.joinedIdentity(token.Authority)
	if identity == nil {
		return nil, nil //nolint:nilnil // not a member
	}

	var joined JoinedNode
	err = link.Call(ctx, link.JoinClient(j.Server, token.Authority, identity), pathJoined, struct{}{}, &joined)
	switch {
	case model.CodeOf(err) == model.CodeDenied && !errors.Is(err, link.ErrNotSent):
		return nil, fmt.Errorf("join cluster at %s: %w", j.Server, err)
	case err != nil:
		return &JoinedNode{Role: identity.Peer().Role, Unconfirmed: err}, nil
	}
	return &joined, nil
}

// joinedIdentity returns the identity of this host if its files are those of a working member of the cluster whose
// certificate authority has this hash; otherwise nil.
func (j *JoinConfig) joinedIdentity(authority string) *trust.Identity {
	m, err := LoadJoinState(j.Dir)

	// A host that is alone and has never opened its port may come from the same disk image as the first server. Then it
	// has the same authority, but is no member.
	mayBeCopy := m.IsAlone() && m.Address == ""
	hasStoppedForGood := m.Diverged != "" || m.Successor.Reason != ""
	if err != nil || mayBeCopy || hasStoppedForGood {
		return nil
	}

	identity, err := trust.LoadIdentity(filepath.Join(j.Dir, identityFile))
	if err != nil || trust.AuthorityHash(identity.Authority()) != authority {
		return nil
	}
	return identity
}

// handleJoined answers FindJoinedNode.
func (c *Cluster) handleJoined(ctx context.Context, _ struct{}) (JoinedNode, error) {
	certificate, _ := link.JoiningHost(ctx)
	peer, err := c.identifyHost(certificate)
	if err != nil {
		return JoinedNode{}, err
	}

	view := c.Current(ctx) // the host may have joined through another server a moment ago
	if err := c.checkPeer(peer, trust.KeyHash(certificate.PublicKey)); err != nil {
		return JoinedNode{}, err
	}

	node := view.Node(peer.Node)
	if node == nil {
		return JoinedNode{}, model.Errorf(model.CodeUnavailable, "node not registered on this server yet")
	}
	return JoinedNode{Cluster: view.Cluster().Name, Node: node.Name, Role: node.Role}, nil
}
