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

// Running berthd join a second time must change nothing. So before it calls Join, the command uses FindJoinedNode to
// check whether the node is already a member.

// JoinedNode describes a node that's already in the cluster that a join token is for.
type JoinedNode struct {
	Cluster string `json:"cluster"` // the cluster's name
	Node    string `json:"node"`    // the node's name
	Role    string `json:"role"`

	// Unconfirmed is the error that kept a server from confirming the membership, or nil if a server confirmed it. If
	// Unconfirmed is set, Cluster and Node are empty, and Role comes from the node's own files.
	Unconfirmed error `json:"-"`
}

// FindJoinedNode returns this node's membership in the join token's cluster, or nil if the node's own files say that
// it isn't a member. If the server rejects the node, for example because it was removed, that's returned as an error.
//
// It changes no files and doesn't send the token, so berthd may be running, and the token may be used up or expired.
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
	client := link.JoinClient(j.Server, token.Authority, identity)
	err = link.Call(ctx, client, pathJoined, struct{}{}, &joined)
	rejectedByServer := model.CodeOf(err) == model.CodeDenied && !errors.Is(err, link.ErrNotSent)
	switch {
	case rejectedByServer:
		return nil, fmt.Errorf("join cluster at %s: %w", j.Server, err)
	case err != nil:
		return &JoinedNode{Role: identity.Peer().Role, Unconfirmed: err}, nil
	}
	return &joined, nil
}

// joinedIdentity returns this node's identity if its files show that it's a working member of a cluster, and nil
// otherwise. authority identifies the cluster by the hash of its certificate authority.
func (j *JoinConfig) joinedIdentity(authority string) *trust.Identity {
	js, err := LoadJoinState(j.Dir)
	if err != nil {
		return nil
	}

	// A standalone node that has never opened its cluster port may come from the same disk image as the cluster's first
	// server. In that case it has the same certificate authority without being a member.
	mayBeClone := js.IsAlone() && js.Address == ""

	// A server is disabled if its state has diverged, or if the cluster was recovered without it.
	disabled := js.Diverged != "" || js.Successor.Reason != ""
	if mayBeClone || disabled {
		return nil
	}

	identity, err := trust.LoadIdentity(filepath.Join(j.Dir, identityFile))
	if err != nil || trust.AuthorityHash(identity.Authority()) != authority {
		return nil
	}
	return identity
}

// handleJoined is the server side of FindJoinedNode.
func (c *Cluster) handleJoined(ctx context.Context, _ struct{}) (JoinedNode, error) {
	certificate, _ := link.JoiningMachine(ctx)
	peer, err := c.identifyNode(certificate)
	if err != nil {
		return JoinedNode{}, err
	}

	// Current catches up with the leader. Call it before checkPeer, because the node may have just joined through
	// another server.
	view := c.Current(ctx)
	if err := c.checkPeer(peer, trust.KeyHash(certificate.PublicKey)); err != nil {
		return JoinedNode{}, err
	}

	node := view.Node(peer.Node)
	if node == nil {
		return JoinedNode{}, model.Errorf(model.CodeUnavailable, "node not registered on this server yet")
	}
	return JoinedNode{Cluster: view.Cluster().Name, Node: node.Name, Role: node.Role}, nil
}
