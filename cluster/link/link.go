// Package link connects cluster nodes over a single TLS 1.3 port, using ALPN to select the protocol. A session carries
// HTTP requests in both directions over one connection. Nodes are authorized by certificate (package trust) and cluster
// membership.
package link

import (
	"cmp"
	"crypto/tls"
	"errors"
	"log/slog"
	"time"

	"berth/cluster/trust"
	"berth/model"
)

// Protocols (ALPN) of the port.
const (
	protocolJoin = "berth-join" // for hosts with a join token: one HTTP request
	protocolRaft = "berth-raft" // for servers: Raft's own protocol
	protocolNode = "berth-node" // for nodes: a session
)

// webProtocols are the protocols for HTTPS clients (API clients and browsers), in order of preference. Such a client
// may also offer no protocol.
var webProtocols = []string{"h2", "http/1.1"}

// Limits for a peer.
const (
	handshakeTimeout   = 10 * time.Second // from the first byte until the peer is known
	maxJoinBytes       = 64 << 10         // of a request to join
	maxJSONBytes       = 64 << 20         // of any other request or answer
	maxAgentBytes      = 4 << 20          // of an answer of an agent, which may be a worker's
	maxErrorBytes      = 64 << 10         // of an error
	defaultPeerTimeout = 5 * time.Second  // see Config.PeerTimeout
)

// Config configures connections, both for the node that dials and for the node that listens. Identity and
// Admit are required.
type Config struct {
	// Identity returns the present identity of this node for each handshake.
	Identity func() *trust.Identity
	// Admit returns nil if the peer with this key is a member now. Both nodes of a connection
	// call Admit. A refused peer gets a *model.Error unchanged, and any other error as
	// CodeDenied.
	Admit func(p trust.Peer, keyHash string) error
	// Raft gets the connections to Raft from other servers. Default: they are refused.
	Raft *ConnQueue
	// RaftID is the id of this server in Raft. The port refuses connections to Raft with another id.
	RaftID string
	// CheckRaftGroup returns an error if the peer belongs to another Raft group (the servers that share one log; berthd
	// recover begins a new group). The connection is then refused. Both nodes of a connection call it, before Admit.
	// Nil: the groups aren't compared.
	CheckRaftGroup func(p trust.Peer, group model.RaftGroup) error
	// WebCertificate returns the certificate for HTTPS clients; nil: the
	// certificate of this node. If the function itself is nil, such clients are refused.
	WebCertificate func(*tls.ClientHelloInfo) (*tls.Certificate, error)
	// MaxConnections limits the connections of HTTPS clients that have sent valid credentials; 0: no
	// limit.
	MaxConnections int
	Log            *slog.Logger
	// PeerTimeout is how long a peer may send nothing before its session ends; zero is 5 s. A
	// node sends a ping after a quarter of its own PeerTimeout.
	PeerTimeout time.Duration
}

func (c Config) withDefaults() Config {
	c.Log = cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	c.PeerTimeout = cmp.Or(c.PeerTimeout, defaultPeerTimeout)
	return c
}

// Errors of a connection attempt. The package trust has the errors about certificates.
var (
	// ErrRefused says that the peer refuses this node. The *model.Error in the chain has the
	// reason; CodeDenied means that this node is no member.
	ErrRefused = errors.New("server rejected this node")
	// ErrNotInCluster says that Admit has refused the peer.
	ErrNotInCluster = errors.New("peer isn't part of this cluster")
	// ErrOtherGroup says that CheckRaftGroup has refused the peer.
	ErrOtherGroup = errors.New("peer belongs to a different Raft group")
	// ErrWrongNode says that an unexpected node, or a node with the wrong role, listens at the
	// address.
	ErrWrongNode = errors.New("address belongs to a different node")
)

// Errors of a request over a broken connection.
var (
	// ErrBroken says that the peer may have carried out the request or not.
	ErrBroken = errors.New("no response (outcome unknown)")
	// ErrNotSent says that the request has never left this node.
	ErrNotSent = errors.New("not connected (request not sent)")
)

// unavailableError is a *model.Error with CodeUnavailable. Its kind is ErrBroken or ErrNotSent.
type unavailableError struct {
	public      *model.Error
	kind, cause error
}

func (u *unavailableError) Error() string   { return u.public.Error() }
func (u *unavailableError) Unwrap() []error { return []error{u.public, u.kind, u.cause} }

func newUnavailable(kind, cause error, what string) error {
	return &unavailableError{model.Errorf(model.CodeUnavailable, "%s: %v: %v", what, kind, cause), kind, cause}
}
