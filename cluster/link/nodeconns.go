package link

import (
	"maps"
	"net"
	"slices"
	"sync"

	"berth/cluster/trust"
)

// nodeConns tracks the open connections from other nodes to a server's port, so that the server can limit each worker's
// connections and disconnect nodes that are removed from the cluster.
type nodeConns struct {
	mu     sync.Mutex
	open   map[*nodeConn]bool
	closed bool
}

// nodeConn is a connection that removes itself from its nodeConns when it's closed.
type nodeConn struct {
	net.Conn
	info  peerInfo
	owner *nodeConns
	// streamSlots is a semaphore that limits a worker's open streams, shared by all of that worker's connections.
	// It's nil for a server, whose streams aren't limited.
	streamSlots chan struct{}
}

// Limits for each worker. A connection carries many streams, one per request. Every stream can take up 256 KiB of this
// server's memory, or more if its flow control window grows, which maxGrownWindows limits separately.
const (
	maxWorkerConns   = 4    // a worker needs only one, but dead connections linger for a few seconds
	maxWorkerStreams = 1024 // concurrent requests; any more have to wait
)

// add registers a connection until the returned nodeConn is closed. It returns nil if the port
// is closed, or if a worker has too many connections.
func (n *nodeConns) add(c net.Conn, info peerInfo) *nodeConn {
	n.mu.Lock()
	defer n.mu.Unlock()

	if n.closed {
		return nil
	}

	conn := &nodeConn{Conn: c, info: info, owner: n}
	if info.peer.Role == trust.Worker {
		others := n.connsOf(info.peer)
		switch {
		case len(others) >= maxWorkerConns:
			return nil
		case len(others) > 0:
			conn.streamSlots = others[0].streamSlots
		default:
			conn.streamSlots = make(chan struct{}, maxWorkerStreams)
		}
	}

	if n.open == nil {
		n.open = map[*nodeConn]bool{}
	}
	n.open[conn] = true
	return conn
}

// connsOf returns the connections from a node. The caller must hold n.mu.
func (n *nodeConns) connsOf(peer trust.Peer) (conns []*nodeConn) {
	for conn := range n.open {
		if conn.info.peer == peer {
			conns = append(conns, conn)
		}
	}
	return conns
}

func (c *nodeConn) Close() error {
	c.owner.mu.Lock()
	delete(c.owner.open, c)
	c.owner.mu.Unlock()
	return c.Conn.Close()
}

// closeUnless closes the connections of all peers for which keep returns false.
func (n *nodeConns) closeUnless(keep func(peerInfo) bool) {
	n.mu.Lock()
	open := slices.Collect(maps.Keys(n.open))
	n.mu.Unlock()

	for _, conn := range open {
		if !keep(conn.info) {
			_ = conn.Close() // may be closed already
		}
	}
}

// close closes all connections, and makes add refuse new ones.
func (n *nodeConns) close() {
	n.mu.Lock()
	n.closed = true
	n.mu.Unlock()
	n.closeUnless(func(peerInfo) bool { return false })
}
