package cluster

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"

	"berth/cluster/link"
	"berth/cluster/trust"
	"berth/internal/message"
	"berth/internal/retry"
)

// network connects a server to the other nodes. It holds the server's certificate, the cluster port that other nodes
// dial, and the mesh of sessions (long-lived TLS connections that carry requests in both directions). Raft's
// connections use the same port.
type network struct {
	*lifecycle
	cfg         Config
	authority   *trust.Authority // the cluster's certificate authority; its certificates name this server's Raft group
	joinState   *savedJoinState
	identity    atomic.Pointer[trust.Identity]
	mesh        *mesh
	joinHandler http.Handler // serves nodes that don't have a session

	// port and address are unset while the port is closed, as it is on a standalone node.
	mu      sync.Mutex
	port    *link.Port
	address string // the address that other nodes dial
}

func (c *Cluster) newNetwork() *network {
	n := &network{
		lifecycle:   c.lifecycle,
		cfg:         c.cfg,
		authority:   c.Authority().WithRaftGroup(c.raftGroup),
		joinState:   c.joinState,
		joinHandler: c.whenStarted(c.joinHandler()),
	}

	// Raft needs a net.Addr for its listener, but only uses it as this server's name. There's no Unix socket.
	raftAddr := &net.UnixAddr{Name: string(placeholderAddress(string(c.raftID)))}
	config := link.Config{
		Identity:       n.identity.Load,
		Admit:          c.checkPeer,
		CheckRaftGroup: c.checkRaftGroup,
		RaftID:         string(c.raftID),
		Raft:           link.NewConnQueue(raftAddr),
		WebCertificate: c.cfg.WebCertificate,
		MaxConnections: c.cfg.MaxConnections,
		Log:            c.log,
	}

	n.mesh = &mesh{
		link:        config,
		log:         c.log,
		notifier:    &notifier{},
		processID:   rand.Text(),
		onDuplicate: c.fatal.Set,
		onRefused:   c.replaceExitedLeader,
		handlerFor:  func(s *link.Session) http.Handler { return c.whenStarted(c.peerHandler(s)) },
	}
	return n
}

// open loads or issues the server's certificate. It also opens the port if it was open before the restart, or if it
// serves HTTPS clients.
func (n *network) open() error {
	if n.cfg.Listen == "" {
		return nil
	}
	if err := n.renewIdentity(n.ctx); err != nil {
		return err
	}
	wasOpen := n.joinState.get().Address != ""
	if wasOpen || n.cfg.WebCertificate != nil {
		return n.openPort()
	}
	return nil
}

// openPort opens the cluster port. It saves the address in cluster.json, so that the port reopens after a restart.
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
	if err != nil {
		return errors.Join(err, port.Close())
	}
	if err := n.joinState.update(func(js *JoinState) { js.Address = address }); err != nil {
		return errors.Join(err, port.Close())
	}
	n.port = port
	n.address = address

	n.tasks.Go(func() {
		err := port.Run(n.ctx, n.joinHandler, func(s *link.Session) { n.mesh.serve(n.ctx, s) })
		if err != nil && n.ctx.Err() == nil {
			n.fatal.Set(fmt.Errorf("cluster port %s failed: %w", address, err))
		}
	})

	n.cfg.Log.Info("listening on cluster port", "address", address)
	return nil
}

// close closes the port and all sessions, and waits for the server's background tasks.
func (n *network) close() (err error) {
	n.cancel()

	n.mu.Lock()
	if n.port != nil {
		err = n.port.Close()
		if errors.Is(err, net.ErrClosed) {
			err = nil // port.Run saw the cancellation and closed the port first
		}
	}
	n.mu.Unlock()

	n.tasks.Wait()
	n.mesh.close()
	return err
}

// openedPort returns the cluster port, or nil if it hasn't been opened.
func (n *network) openedPort() *link.Port {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.port
}

// disconnectRemovedNodes periodically closes the connections of nodes that have been removed from the cluster.
func (n *network) disconnectRemovedNodes() {
	for retry.Sleep(n.ctx, recheckInterval, nil) {
		if port := n.openedPort(); port != nil {
			port.DisconnectRemoved()
		}
	}
}

// AdvertiseAddress returns the address at which other nodes should dial a listener. In order of preference, that's the
// configured address, the specific address that the listener is bound to, or this machine's address on its default
// route.
func AdvertiseAddress(configured string, listener net.Addr) (string, error) {
	host, port, err := net.SplitHostPort(listener.String())
	if err != nil {
		return "", fmt.Errorf("parse listen address: %w", err)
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

	// Connecting a UDP socket picks a route without sending anything. 192.0.2.1 is reserved for documentation.
	conn, err := net.Dial("udp", "192.0.2.1:9")
	if err != nil {
		return "", message.Errorf("can't detect this node's address: no default route (%w)", err).
			Advise("Set tls_advertise in berthd.toml")
	}
	defer conn.Close()

	host, _, _ = net.SplitHostPort(conn.LocalAddr().String()) // a UDP address always has a port
	return net.JoinHostPort(host, port), nil
}

// Address returns the advertised address of this server's port, or "" if the port is closed.
func (c *Cluster) Address() string {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	return c.network.address
}

// WebListener returns the listener for HTTPS connections from API clients and browsers. It returns nil if
// Config.WebCertificate isn't set or the port is closed.
func (c *Cluster) WebListener() net.Listener {
	port := c.network.openedPort()
	if c.cfg.WebCertificate == nil || port == nil {
		return nil
	}
	return port.WebListener()
}
