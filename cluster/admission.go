package cluster

import (
	"context"
	"crypto"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"berth/cluster/link"
	"berth/cluster/nodeapi"
	"berth/cluster/trust"
	"berth/internal/retry"
	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// maxJoinClockSkew is the largest difference between the clocks of a new host and a server.
// Certificates are valid from an hour before they are issued.
const maxJoinClockSkew = 10 * time.Minute

// Paths for hosts that aren't connected.
const (
	pathJoin   = "/join"
	pathRejoin = "/rejoin"
	pathMember = "/member"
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

func (c *Cluster) joinHandler() http.Handler {
	mux := http.NewServeMux()
	mux.Handle(pathJoin, link.Handle(c.handleJoin))
	mux.Handle(pathRejoin, link.Handle(c.handleRejoin))
	mux.Handle(pathMember, link.Handle(c.handleMember))
	mux.Handle(pathRole, link.Handle(c.handleRole))
	return mux
}

// handleJoin makes a host a member of the cluster. A host without a valid token causes no entry
// in the log.
func (c *Cluster) handleJoin(ctx context.Context, in joinRequest) (joinAnswer, error) {
	now, view := c.cfg.Now(), c.View()
	certificate, from := link.JoiningHost(ctx)
	if view.Cluster() == nil {
		return joinAnswer{}, model.Errorf(model.CodeUnavailable, "this server doesn't know its cluster yet: try again in a moment")
	}
	admit := &state.AdmitNode{
		Token: in.Token, Secret: trust.Token{Secret: in.Secret}.SecretHash(), Node: in.Node, Name: in.Name, Role: in.Role,
		Address: in.Address, Key: trust.KeyHash(certificate.PublicKey), From: from,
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
	c.log.Log(ctx, level, "a host has joined the cluster", "name", in.Name, "role", in.Role, "from", admit.From, "token", in.Token)
	return c.newJoinAnswer(view, in.Role, chain), nil
}

// newJoinAnswer returns the answer for an admitted host. Only servers get the keys.
func (c *Cluster) newJoinAnswer(view state.View, role string, chain []byte) joinAnswer {
	out := joinAnswer{Cluster: view.Cluster().Name, Servers: c.knownServers(), ServerAddresses: view.Cluster().ServerAddresses, Chain: chain}
	if role == trust.Server {
		out.Keys = c.FileContent()
	}
	return out
}

// check refuses hosts with an old binary or a wrong clock.
func (in *joinRequest) check(clusterVersion uint64, now time.Time) error {
	if in.Version < clusterVersion {
		return model.Errorf(model.CodeConflict, "the cluster has version %d, and the host's berthd supports versions up to %d: install a newer berthd on the host",
			clusterVersion, in.Version)
	}
	if in.Now.Sub(now).Abs() > maxJoinClockSkew {
		return model.Errorf(model.CodeConflict, "the host's clock shows %s, this server's clock shows %s: correct the wrong clock",
			words.ExactTime(in.Now), words.ExactTime(now))
	}
	return nil
}

type certificateAnswer struct {
	Chain []byte `json:"chain"`
}

// issueCertificate issues the next certificate of a node. checkMember has checked the node at
// the beginning of the session.
func (c *Cluster) issueCertificate(nodeID string, key crypto.PublicKey) (certificateAnswer, error) {
	node := c.View().Node(nodeID)
	if node == nil {
		return certificateAnswer{}, model.Errorf(model.CodeUnavailable, "this server doesn't know the node yet")
	}
	chain, err := c.network.authority.Issue(key, trust.Peer{Node: nodeID, Role: node.Role}, c.cfg.Now())
	return certificateAnswer{chain}, err
}

// Invite creates a join token and opens this server's TLS port for other hosts. The port stays closed if the
// caller may not create tokens.
func (c *Cluster) Invite(ctx context.Context, propose state.SecretProposer, in model.CreateJoinTokenRequest) (model.IssuedJoinToken, error) {
	var none model.IssuedJoinToken
	if c.cfg.Listen == "" {
		return none, model.Errorf(model.CodeConflict,
			"other hosts can't connect to this server, because tls_listen is empty: set tls_listen to :7181 and restart berthd")
	}
	token := trust.NewToken(in.Role, c.AuthorityHash())
	res, secret, err := propose(&state.CreateToken{ID: token.ID, Role: in.Role, Hash: token.SecretHash(),
		Uses: in.Uses, TTLSeconds: in.TTLSeconds, Labels: in.Labels, NoRuns: in.NoRuns}, token.Secret)
	if err != nil {
		return none, err
	}
	token.ID, token.Secret = res.Object, secret // of the first request, if this request is a repetition
	if err := c.openForHosts(ctx); err != nil {
		_, revokeErr := c.Propose(ctx, &state.RevokeToken{ID: token.ID}, state.Caller{Role: model.RoleSystem})
		return none, errors.Join(err, revokeErr)
	}
	created := c.View().Token(token.ID)
	if created == nil || !created.RevokedAt.IsZero() {
		return none, model.Errorf(model.CodeConflict, "join token %s was revoked: create another", token.ID)
	}
	return model.IssuedJoinToken{JoinToken: *created, Token: token.Text(), Address: c.Address()}, nil
}

func (c *Cluster) openForHosts(ctx context.Context) error {
	if err := c.network.openPort(); err != nil {
		return model.Errorf(model.CodeConflict, "other hosts can't connect: %v", err)
	}
	return c.registerServer(ctx)
}

// openForKnownNodes opens the port of this server if the state has other nodes. After the restore of a snapshot
// into a new data directory, the port is closed, although the nodes in the snapshot must connect to it.
func (c *Cluster) openForKnownNodes(ctx context.Context) error {
	if c.cfg.Listen == "" || c.Address() != "" {
		return nil
	}
	for n := range c.View().Nodes() {
		if n.ID != c.cfg.NodeID {
			return c.openForHosts(ctx)
		}
	}
	return nil
}

// registrationPause is the pause before a failed registration is repeated. The pause is long because each refused
// registration also adds an entry to the Raft log.
const registrationPause = time.Second

// registerServer writes this server's address and key to the state if they have changed.
func (c *Cluster) registerServer(ctx context.Context) error {
	key := trust.KeyHash(c.network.identity.Load().Key().Public())
	if n := c.View().Node(c.cfg.NodeID); n != nil && n.Address == c.Address() && n.Key == key {
		return nil
	}
	_, err := c.Propose(ctx, &state.IdentifyNode{
		Node: c.cfg.NodeID, Name: c.cfg.Name, Role: trust.Server, Address: c.Address(), Key: key,
	}, state.Caller{Role: model.RoleSystem})
	return err
}

// registerWhenReady waits until this server has caught up with the log, and then registers its address.
func (c *Cluster) registerWhenReady() {
	for {
		if _, err := c.Consistent(c.ctx); err == nil {
			break
		}
		if c.pauseBeforeRetry(c.ctx, nil) != nil {
			return // the server is stopping
		}
	}
	c.setReady()
	for c.Address() != "" {
		err := c.registerServer(c.ctx)
		if err == nil || c.ctx.Err() != nil {
			return
		}
		c.log.Warn("can't write this server's address to the state; retrying", "error", err)
		retry.Sleep(c.ctx, registrationPause, nil)
	}
}

// handleRejoin answers berthd rejoin: a node that has lost files gets a new certificate, the addresses of the servers
// and, if the node is a server, secret.key. The certificate of the node may have expired, but the node must still be a
// member. A rejoining server must be stopped. Then the successful call of Consistent proves that the other servers have
// a majority on their own, and therefore have all acknowledged entries.
func (c *Cluster) handleRejoin(ctx context.Context, in joinRequest) (joinAnswer, error) {
	certificate, _ := link.JoiningHost(ctx)
	peer, err := trust.VerifyCertificate(certificate, c.network.authority.Certificate(), c.cfg.Now())
	if err != nil && !errors.Is(err, trust.ErrExpired) {
		return joinAnswer{}, model.Errorf(model.CodeDenied, "%v", err)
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
			"berthd runs as %s and is connected to the cluster: stop berthd first. If berthd is stopped on this host, "+
				"another host has a copy of its disk", nameOf(c.View(), peer.Node))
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
	c.log.Info("a host rejoins the cluster", "peer", peer)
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
	return model.Errorf(model.CodeUnavailable, "without this host, the other servers have no majority: %s", advice)
}
