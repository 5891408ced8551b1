package cluster

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"berth/cluster/link"
	"berth/cluster/trust"
	"berth/internal/retry"
)

// network connects a server with all nodes. It holds the server's certificate, the port, the
// sessions, and Raft's connections.
type network struct {
	*lifecycle
	cfg         Config
	authority   *trust.Authority // its certificates name the Raft group of this server
	membership  *savedMembership
	identity    atomic.Pointer[trust.Identity]
	mesh        *mesh
	joinHandler http.Handler // for hosts with a join token

	mu      sync.Mutex
	port    *link.Port // nil: closed, as on a host without a cluster
	address string     // of the port, as hosts dial it; empty: the port is closed
}

func (c *Cluster) newNetwork() *network {
	n := &network{lifecycle: c.lifecycle, cfg: c.cfg, authority: c.Authority().WithRaftGroup(c.raftGroup), membership: c.membership,
		joinHandler: c.whenStarted(c.joinHandler())}
	config := link.Config{
		Identity: n.identity.Load, Admit: c.checkMember, CheckRaftGroup: c.checkRaftGroup, RaftID: string(c.raftID),
		Raft:           link.NewConnQueue(&net.UnixAddr{Name: string(placeholderAddress(string(c.raftID)))}),
		WebCertificate: c.cfg.WebCertificate, MaxConnections: c.cfg.MaxConnections, Log: c.log,
	}
	n.mesh = &mesh{link: config, log: c.log, notifier: &notifier{}, process: rand.Text(), onDuplicate: c.fatal.Set, onRefused: c.replaceEndedLeader,
		handlerFor: func(s *link.Session) http.Handler { return c.whenStarted(c.peerHandler(s)) }}
	return n
}

// open prepares the server's certificate, and opens the port if the port was open before the
// restart.
func (n *network) open() error {
	if n.cfg.Listen == "" {
		return nil
	}
	if err := n.renewIdentity(n.ctx); err != nil {
		return err
	}
	if n.membership.get().Address != "" || n.cfg.WebCertificate != nil {
		return n.openPort()
	}
	return nil
}

// openPort opens the TLS port for other hosts. It saves the address in cluster.json, so that the port also opens after
// each restart.
func (n *network) openPort() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.port != nil {
		return nil
	}
	port, err := link.Listen(n.cfg.Listen, n.mesh.link)
	if err != nil {
		return fmt.Errorf("tls_listen %s: %w", n.cfg.Listen, err)
	}
	address, err := AdvertiseAddress(n.cfg.Advertise, port.Addr())
	if err == nil {
		err = n.membership.update(func(m *Membership) { m.Address = address })
	}
	if err != nil {
		return errors.Join(err, port.Close())
	}
	n.port, n.address = port, address
	n.tasks.Go(func() {
		if err := port.Run(n.ctx, n.joinHandler, func(s *link.Session) { n.mesh.serve(n.ctx, s) }); err != nil && n.ctx.Err() == nil {
			n.fatal.Set(fmt.Errorf("the port %s for other hosts has failed: %w", address, err))
		}
	})
	n.cfg.Log.Info("the port for other hosts is open", "address", address)
	return nil
}

func (n *network) close() (err error) {
	n.cancel()
	n.mu.Lock()
	if n.port != nil {
		if err = n.port.Close(); errors.Is(err, net.ErrClosed) {
			err = nil // port.Run has closed the port after cancel
		}
	}
	n.mu.Unlock()
	n.tasks.Wait()
	n.mesh.tasks.Wait()
	return err
}

func (n *network) openedPort() *link.Port {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.port
}

// disconnectRemovedNodes closes the connections of nodes after their removal from the cluster.
func (n *network) disconnectRemovedNodes() {
	for retry.Sleep(n.ctx, recheckInterval, nil) {
		if port := n.openedPort(); port != nil {
			port.DisconnectRemoved()
		}
	}
}

const (
	raftPool    = 3 // idle connections of Raft to each server
	raftTimeout = 2 * time.Second
)

// renewIdentity loads the server's certificate, and issues a new certificate after half of its
// validity. A server has the authority's key and needs no help for that.
func (n *network) renewIdentity(context.Context) error {
	path, now := filepath.Join(n.cfg.Dir, identityFile), n.cfg.Now()
	self := trust.Peer{Node: n.cfg.NodeID, Role: trust.Server}
	old, err := trust.LoadIdentity(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return err
	case old.Peer() == self && !old.IsDue(now) && trust.AuthorityHash(old.Authority()) == n.authority.Hash() && n.authority.HasRaftGroupOf(old.Certificate()):
		n.identity.Store(old)
		return nil
	}
	next, err := issueIdentity(n.authority, old, self, now)
	if err != nil {
		return err
	}
	n.identity.Store(next)
	return next.Save(path)
}

// issueIdentity returns an identity with a new certificate, and with the key of the old
// identity if there is one.
func issueIdentity(authority *trust.Authority, old *trust.Identity, peer trust.Peer, now time.Time) (*trust.Identity, error) {
	key, err := trust.NewKey()
	if old != nil {
		key = old.Key()
	}
	if err != nil {
		return nil, err
	}
	chain, err := authority.Issue(key.Public(), peer, now)
	if err != nil {
		return nil, fmt.Errorf("make this host's certificate: %w", err)
	}
	return trust.NewIdentity(key, chain)
}

// AdvertiseAddress returns the address of a port as hosts should dial it: the configured
// address, else the address that the port listens on, else this host's address on its default
// route.
func AdvertiseAddress(configured string, listener net.Addr) (string, error) {
	host, port, err := net.SplitHostPort(listener.String())
	if err != nil {
		return "", fmt.Errorf("address of the port: %w", err)
	}
	if configured != "" {
		if _, _, err := net.SplitHostPort(configured); err == nil {
			return configured, nil
		}
		return net.JoinHostPort(configured, port), nil
	}
	if host != "" && !net.ParseIP(host).IsUnspecified() {
		return listener.String(), nil
	}
	// Connecting a UDP socket chooses a route and sends nothing.
	conn, err := net.Dial("udp", "192.0.2.1:9")
	if err != nil {
		return "", fmt.Errorf("this host's address is unknown, because there is no route to other networks: set tls_advertise: %w", err)
	}
	defer conn.Close()
	host, _, _ = net.SplitHostPort(conn.LocalAddr().String())
	return net.JoinHostPort(host, port), nil
}

// SSHHostKey returns the host key of the cluster's SSH gateway, which is the same on all servers.
func (c *Cluster) SSHHostKey() ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed(c.DeriveKey("ssh host key"))
}

// AuthorityHash returns the fingerprint of the cluster's certificate authority.
func (c *Cluster) AuthorityHash() string { return c.Authority().Hash() }

// Address returns the advertised address of this server's port; empty: the port is closed.
func (c *Cluster) Address() string {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	return c.network.address
}

// WebListener returns the connections of HTTPS clients (API clients and browsers), see
// Config.WebCertificate; nil: disabled.
func (c *Cluster) WebListener() net.Listener {
	port := c.network.openedPort()
	if c.cfg.WebCertificate == nil || port == nil {
		return nil
	}
	return port.WebListener()
}
