package cluster

import (
	"context"
	"errors"

	"berth/cluster/trust"
	"berth/model"
	"berth/state"
)

// Invite creates a join token, which lets new nodes join, and opens the cluster port that they will connect to.
//
// propose writes the token to the log on behalf of the requesting user. If that user isn't allowed to create tokens,
// it fails, and the port stays closed.
func (c *Cluster) Invite(
	ctx context.Context, propose state.SecretProposer, in model.CreateJoinTokenRequest,
) (model.IssuedJoinToken, error) {
	var none model.IssuedJoinToken
	if c.cfg.Listen == "" {
		return none, model.Errorf(model.CodeConflict,
			"this server doesn't accept connections from other nodes: tls_listen is empty").
			Advise("Set tls_listen to :7181 and restart berthd")
	}

	token := trust.NewToken(in.Role, c.AuthorityHash())
	res, secret, err := propose(&state.CreateToken{
		ID:         token.ID,
		Role:       in.Role,
		Hash:       token.SecretHash(),
		Uses:       in.Uses,
		TTLSeconds: in.TTLSeconds,
		Labels:     in.Labels,
		NoRuns:     in.NoRuns,
	}, token.Secret)
	if err != nil {
		return none, err
	}

	// If this request is a retry, propose returns the ID and secret of the token that the first attempt created.
	token.ID = res.Object
	token.Secret = secret

	// The token is useless without an open port, so revoke it if the port can't be opened.
	if err := c.openForNodes(ctx); err != nil {
		_, revokeErr := c.Propose(ctx, &state.RevokeToken{ID: token.ID}, state.Caller{Role: model.RoleSystem})
		return none, errors.Join(err, revokeErr)
	}

	created := c.View().Token(token.ID)
	if created == nil || !created.RevokedAt.IsZero() {
		return none, model.Errorf(model.CodeConflict, "join token %s was revoked", token.ID).
			Advise("Create a new token")
	}
	return model.IssuedJoinToken{JoinToken: *created, Token: token.Text(), Address: c.Address()}, nil
}

// openForNodes opens the cluster port and records its address in the state.
func (c *Cluster) openForNodes(ctx context.Context) error {
	if err := c.network.openPort(); err != nil {
		return model.Errorf(model.CodeConflict, "can't accept connections from other nodes: %v", err)
	}
	return c.registerServer(ctx)
}

// openForKnownNodes opens the cluster port if the state lists other nodes. After a snapshot is restored into a new
// data directory, the port is still closed, but the nodes in the snapshot need to connect.
func (c *Cluster) openForKnownNodes(ctx context.Context) error {
	if c.cfg.Listen == "" || c.Address() != "" {
		return nil // the port is disabled or already open
	}
	for n := range c.View().Nodes() {
		if n.ID != c.cfg.NodeID {
			return c.openForNodes(ctx)
		}
	}
	return nil
}
