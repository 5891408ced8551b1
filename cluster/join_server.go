package cluster

import (
	"context"
	"log/slog"
	"net/http"
	"time"

	"berth/cluster/link"
	"berth/cluster/nodeapi"
	"berth/cluster/trust"
	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// maxJoinClockSkew is how far a joining node's clock may be from the server's. Certificates allow for this, since
// they're valid from an hour before they're issued.
const maxJoinClockSkew = 10 * time.Minute

// These paths serve nodes that can't open a session (the long-lived connection between members), for example because
// they haven't joined yet.
const (
	pathJoin   = "/join"
	pathRejoin = "/rejoin"
	pathJoined = "/joined"
)

// joinRequest is a node's request to join the cluster. Before sending it, the node has checked the server's certificate
// against the join token, and has proved in the TLS handshake that it holds its own private key.
//
// berthd rejoin sends a joinRequest too, but sets only Version and Now.
type joinRequest struct {
	Token   string    `json:"token"`  // the token's ID
	Secret  string    `json:"secret"` // the token's secret
	Node    string    `json:"node"`   // the node's ID
	Name    string    `json:"name"`
	Role    string    `json:"role"`
	Address string    `json:"address,omitempty"` // empty for a worker
	Version uint64    `json:"version"`           // the newest state version that the node supports
	Now     time.Time `json:"now"`               // the time on the node's clock
}

// joinAnswer is what a node receives when it joins, rejoins or changes its role.
type joinAnswer struct {
	Cluster string                  `json:"cluster"` // the cluster's name
	Chain   []byte                  `json:"chain"`   // the node's and the CA's certificates, in PEM format
	Servers []nodeapi.ServerAddress `json:"servers"`
	Keys    []byte                  `json:"keys,omitempty"` // the contents of secret.key, sent only to servers

	// ServerAddresses is a copy of model.Cluster.ServerAddresses.
	ServerAddresses []string `json:"server_addresses,omitempty"`
}

// joinHandler returns the handler for nodes that don't have a session with this server.
func (c *Cluster) joinHandler() http.Handler {
	mux := http.NewServeMux()
	mux.Handle(pathJoin, link.Handle(c.handleJoin))
	mux.Handle(pathRejoin, link.Handle(c.handleRejoin))
	mux.Handle(pathJoined, link.Handle(c.handleJoined))
	mux.Handle(pathRole, link.Handle(c.handleRole))
	return mux
}

// handleJoin is the server side of Join: it adds a node to the cluster. A request without a valid token never causes
// a log entry.
func (c *Cluster) handleJoin(ctx context.Context, in joinRequest) (joinAnswer, error) {
	now := c.cfg.Now()
	view := c.View()
	certificate, from := link.JoiningMachine(ctx)
	if view.Cluster() == nil {
		return joinAnswer{}, model.Errorf(model.CodeUnavailable, "server is still starting").
			Advise("Try again in a moment")
	}

	admit := &state.AdmitNode{
		Token:   in.Token,
		Secret:  trust.Token{Secret: in.Secret}.SecretHash(),
		Node:    in.Node,
		Name:    in.Name,
		Role:    in.Role,
		Address: in.Address,
		Key:     trust.KeyHash(certificate.PublicKey),
		From:    from,
	}

	if err := state.CheckJoin(view, admit, view.At()); err != nil {
		// This server may not know yet about a token that was just created. A rejection is final, so catch up with the
		// leader and check again.
		current, err := c.leadersView(ctx, &c.indexQueries)
		if err != nil {
			return joinAnswer{}, err
		}
		if err := state.CheckJoin(current, admit, current.At()); err != nil {
			return joinAnswer{}, err
		}
	}

	if err := in.check(view.Cluster().Version, now); err != nil {
		return joinAnswer{}, err
	}

	// Issue the certificate before using up the token, because Issue also validates the ID and the key type.
	chain, err := c.network.authority.Issue(certificate.PublicKey, trust.Peer{Node: in.Node, Role: in.Role}, now)
	if err != nil {
		return joinAnswer{}, model.InvalidField("node", "%v", err)
	}
	if _, err := c.Propose(ctx, admit, state.Caller{Role: model.RoleSystem}); err != nil {
		return joinAnswer{}, err
	}

	level := slog.LevelInfo
	if in.Role == trust.Server {
		level = slog.LevelWarn // a server can read all secrets, so operators must see an unexpected join
	}
	c.log.Log(ctx, level, "node joined the cluster",
		"name", in.Name, "role", in.Role, "from", admit.From, "token", in.Token)

	return c.newJoinAnswer(view, in.Role, chain), nil
}

// newJoinAnswer returns the response for an admitted node. Only servers get the keys that decrypt secrets.
func (c *Cluster) newJoinAnswer(view state.View, role string, chain []byte) joinAnswer {
	out := joinAnswer{
		Cluster:         view.Cluster().Name,
		Servers:         c.knownServers(),
		ServerAddresses: view.Cluster().ServerAddresses,
		Chain:           chain,
	}
	if role == trust.Server {
		out.Keys = c.FileContent()
	}
	return out
}

// check rejects a node if its berthd is too old or its clock is wrong.
func (in *joinRequest) check(clusterVersion uint64, now time.Time) error {
	if in.Version < clusterVersion {
		return model.Errorf(model.CodeConflict,
			"berthd on the node is too old: it supports cluster version %d, but the cluster is at %d",
			in.Version, clusterVersion).Advise("Upgrade berthd on the node")
	}
	if in.Now.Sub(now).Abs() > maxJoinClockSkew {
		return model.Errorf(model.CodeConflict, "clock skew too large: node time is %s, server time is %s",
			words.ExactTime(in.Now), words.ExactTime(now)).Advise("Sync both clocks and try again")
	}
	return nil
}
