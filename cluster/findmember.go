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

// Member describes a host that is in the cluster of a join token already.
type Member struct {
	Cluster string `json:"cluster"` // name
	Node    string `json:"node"`    // name
	Role    string `json:"role"`
	// Unconfirmed says why no server has confirmed the membership; nil: a server has. Without a confirmation only Role
	// is set, from the files of the host.
	Unconfirmed error `json:"-"`
}

// FindMember returns the membership of this host in the cluster of the join token, or nil if the host isn't a member
// by its own files. If the server refuses the host, which was removed for example, FindMember returns the refusal.
// FindMember changes no file and doesn't send the token, so berthd may run, and the token may be used up or expired.
func FindMember(ctx context.Context, j JoinConfig) (*Member, error) {
	token, err := trust.ParseToken(j.Token)
	if err != nil {
		return nil, err
	}
	identity := j.memberIdentity(token.Authority)
	if identity == nil {
		return nil, nil //nolint:nilnil // not a member
	}
	var member Member
	err = link.Call(ctx, link.JoinClient(j.Server, token.Authority, identity), pathMember, struct{}{}, &member)
	switch {
	case model.CodeOf(err) == model.CodeDenied && !errors.Is(err, link.ErrNotSent):
		return nil, fmt.Errorf("join cluster at %s: %w", j.Server, err)
	case err != nil:
		return &Member{Role: identity.Peer().Role, Unconfirmed: err}, nil
	}
	return &member, nil
}

// memberIdentity returns the identity of this host if its files are those of a working member of the cluster whose
// certificate authority has this hash; otherwise nil.
func (j *JoinConfig) memberIdentity(authority string) *trust.Identity {
	m, err := LoadMembership(j.Dir)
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

// handleMember answers FindMember.
func (c *Cluster) handleMember(ctx context.Context, _ struct{}) (Member, error) {
	certificate, _ := link.JoiningHost(ctx)
	peer, err := c.identifyHost(certificate)
	if err != nil {
		return Member{}, err
	}
	view := c.Current(ctx) // the host may have joined through another server a moment ago
	if err := c.checkMember(peer, trust.KeyHash(certificate.PublicKey)); err != nil {
		return Member{}, err
	}
	node := view.Node(peer.Node)
	if node == nil {
		return Member{}, model.Errorf(model.CodeUnavailable, "node not registered on this server yet")
	}
	return Member{Cluster: view.Cluster().Name, Node: node.Name, Role: node.Role}, nil
}
