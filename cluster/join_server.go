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

// maxJoinClockSkew is the largest difference between the clocks of a new host and a server.
// Certificates are valid from an hour before they are issued.
const maxJoinClockSkew = 10 * time.Minute

// Paths for hosts that have no session with this server.
const (
	pathJoin   = "/join"
	pathRejoin = "/rejoin"
	pathJoined = "/joined"
)

// joinRequest is a host's request to join the cluster. Before the request, the host has checked the
// server's certificate against the token, and has proved that it has the private key of its own
// certificate (link.JoiningHost). For berthd rejoin, a host sends only Version and Now.
type joinRequest struct {
	Token   string    `json:"token"` // id
	Secret  string    `json:"secret"`
	Node    string    `json:"node"`
	Name    string    `json:"name"`
	Role    string    `json:"role"`
	Address string    `json:"address,omitempty"`
	Version uint64    `json:"version"` // newest supported version of the state
	Now     time.Time `json:"now"`
}

type joinAnswer struct {
	Cluster string                  `json:"cluster"` // name
	Chain   []byte                  `json:"chain"`   // the host's certificate and the authority's, PEM
	Servers []nodeapi.ServerAddress `json:"servers"`
	Keys    []byte                  `json:"keys,omitempty"` // content of secret.key, for servers

	ServerAddresses []string `json:"server_addresses,omitempty"` // see model.Cluster
}

// joinHandler answers the hosts that have no session with this server. Join is the other side of handleJoin.
func (c *Cluster) joinHandler() http.Handler {
	mux := http.NewServeMux()
	mux.Handle(pathJoin, link.Handle(c.handleJoin))
	mux.Handle(pathRejoin, link.Handle(c.handleRejoin))
	mux.Handle(pathJoined, link.Handle(c.handleJoined))
	mux.Handle(pathRole, link.Handle(c.handleRole))
	return mux
}

// handleJoin makes a host a member of the cluster. A host without a valid token causes no entry
// in the log.
func (c *Cluster) handleJoin(ctx context.Context, in joinRequest) (joinAnswer, error) {
	now := c.cfg.Now()
	view := c.View()
	certificate, from := link.JoiningHost(ctx)
	if view.Cluster() == nil {
		return joinAnswer{}, model.Errorf(model.CodeUnavailable, "server is still starting").Advise("Try again in a moment")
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

	if state.CheckJoin(view, admit, view.At()) != nil { // another server may have created the token a moment ago
		current, err := c.leadersView(ctx, &c.indexQueries) // a refusal is final, so an older view isn't enough
		if err == nil {
			err = state.CheckJoin(current, admit, current.At())
		}
		if err != nil {
			return joinAnswer{}, err
		}
	}

	if err := in.check(view.Cluster().Version, now); err != nil {
		return joinAnswer{}, err
	}

	// Issue also checks the id and the kind of the key, before the token is used.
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

	c.log.Log(ctx, level, "node joined the cluster", "name", in.Name, "role", in.Role, "from", admit.From, "token", in.Token)
	return c.newJoinAnswer(view, in.Role, chain), nil
}

// newJoinAnswer returns the answer for an admitted host. Only servers get the keys that decrypt secrets.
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

// check refuses hosts with an old binary or a wrong clock.
func (in *joinRequest) check(clusterVersion uint64, now time.Time) error {
	if in.Version < clusterVersion {
		return model.Errorf(model.CodeConflict, "berthd on the node is too old: it supports cluster version %d, but the cluster is at %d",
			in.Version, clusterVersion).Advise("Upgrade berthd on the node")
	}
	if in.Now.Sub(now).Abs() > maxJoinClockSkew {
		return model.Errorf(model.CodeConflict, "clock skew too large: node time is %s, server time is %s",
			words.ExactTime(in.Now), words.ExactTime(now)).Advise("Sync both clocks and try again")
	}
	return nil
}
