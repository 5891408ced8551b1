// Package link connects cluster nodes over a single TLS 1.3 port, using ALPN to select the protocol. A session carries
// HTTP requests in both directions over one connection. Nodes are authorized by certificate (package trust) and cluster
// membership.
//
// A node is either a server, which takes part in Raft and listens on the port, or a worker, which is less trusted. The
// peer is the node at the other end of a connection.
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

// ALPN protocols that the port supports.
const (
	protocolJoin = "berth-join" // for machines with a join token: one HTTP request
	protocolRaft = "berth-raft" // for servers: Raft's own protocol
	protocolNode = "berth-node" // for nodes: a session
)

// webProtocols are the protocols for HTTPS clients (API clients and browsers), in order of preference. Such a client
// may also offer no protocol.
var webProtocols = []string{"h2", "http/1.1"}

// Limits on what a peer may do.
const (
	handshakeTimeout   = 10 * time.Second // from the first byte until the peer is identified
	maxJoinBytes       = 64 << 10         // limits a join request
	maxJSONBytes       = 64 << 20         // limits any other request or response
	maxAgentBytes      = 4 << 20          // limits a response from an agent, which may be on a worker
	maxErrorBytes      = 64 << 10         // limits an error response
	defaultPeerTimeout = 5 * time.Second  // used if Config.PeerTimeout is zero
)

// Config configures connections, for both the dialing and the listening node. Identity and Admit are required.
type Config struct {
	// Identity returns this node's current identity. It's called for each handshake.
	Identity func() *trust.Identity

	// Admit returns nil if the peer with this key is currently a member. Both ends of a connection call it. If it
	// returns a *model.Error, the peer receives that unchanged. Any other error is sent as CodeDenied.
	Admit func(p trust.Peer, keyHash string) error

	// Raft receives Raft connections from other servers. If it's nil, they're refused.
	Raft *ConnQueue

	// RaftID is this server's Raft ID. The port refuses Raft connections meant for any other ID.
	RaftID string

	// CheckRaftGroup refuses a connection by returning an error if the peer belongs to another Raft group. (A group is
	// the servers that share one log, and berthd recover starts a new one.) Both ends of a connection call it, before
	// Admit. If it's nil, groups aren't compared.
	CheckRaftGroup func(p trust.Peer, group model.RaftGroup) error

	// WebCertificate returns the certificate for HTTPS clients, or nil to use this node's own. If the function itself
	// is nil, HTTPS clients are refused.
	WebCertificate func(*tls.ClientHelloInfo) (*tls.Certificate, error)

	// MaxConnections limits the connections from HTTPS clients that have sent valid credentials. Zero means no limit.
	MaxConnections int

	Log *slog.Logger

	// PeerTimeout is how long a peer can be silent before its session is closed. Zero means 5 seconds. A node sends a
	// ping every quarter of its own PeerTimeout.
	PeerTimeout time.Duration
}

func (c Config) withDefaults() Config {
	c.Log = cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	c.PeerTimeout = cmp.Or(c.PeerTimeout, defaultPeerTimeout)
	return c
}

// Errors from connection attempts. Certificate errors are in package trust.
var (
	// ErrRefused means that the peer refused this node. The wrapped *model.Error gives the reason. If its code is
	// CodeDenied, this node isn't a member.
	ErrRefused = errors.New("server rejected this node")
	// ErrNotInCluster means that Admit refused the peer.
	ErrNotInCluster = errors.New("peer isn't part of this cluster")
	// ErrOtherGroup means that CheckRaftGroup refused the peer.
	ErrOtherGroup = errors.New("peer belongs to a different Raft group")
	// ErrWrongNode means that the node at the address isn't the expected one, or has the wrong role.
	ErrWrongNode = errors.New("address belongs to a different node")
)

// Errors from requests whose connection failed.
var (
	// ErrBroken means that the peer may or may not have carried out the request.
	ErrBroken = errors.New("no response (outcome unknown)")
	// ErrNotSent means that the request never left this node.
	ErrNotSent = errors.New("not connected (request not sent)")
)

// unavailableError is the error for a request whose connection failed. It wraps all three of its fields.
type unavailableError struct {
	public *model.Error // has CodeUnavailable
	kind   error        // ErrBroken or ErrNotSent
	cause  error
}

func (u *unavailableError) Error() string   { return u.public.Error() }
func (u *unavailableError) Unwrap() []error { return []error{u.public, u.kind, u.cause} }

// newUnavailable returns an unavailableError. kind is ErrBroken or ErrNotSent, and what describes the request.
func newUnavailable(kind, cause error, what string) error {
	return &unavailableError{
		public: model.Errorf(model.CodeUnavailable, "%s: %v: %v", what, kind, cause),
		kind:   kind,
		cause:  cause,
	}
}
