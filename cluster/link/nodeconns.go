package link

import (
	"maps"
	"net"
	"slices"
	"sync"

	"berth/cluster/trust"
)

// nodeConns has the open connections of nodes to a port.
type nodeConns struct {
	mu     sync.Mutex
	open   map[*nodeConn]bool
	closed bool
}

type nodeConn struct {
	net.Conn
	peer peerInfo
	all  *nodeConns
	// streamSlots has an element for each open stream of a worker, in all its connections together; nil:
	// the number of streams isn't limited.
	streamSlots chan struct{}
}

// Limits for one worker. Each stream can fill 256 KiB of this server's memory, and more if its flow-control window grows
// (see maxGrownWindows).
const (
	maxWorkerConns   = 4    // a worker needs one, and lost connections stay for some seconds
	maxWorkerStreams = 1024 // requests at a time; further requests wait
)

// add registers a connection until the returned nodeConn is closed. It returns nil if the port
// is closed, or if a worker has too many connections.
func (n *nodeConns) add(c net.Conn, info peerInfo) *nodeConn {
	n.mu.Lock()
	defer n.mu.Unlock()

	if n.closed {
		return nil
	}

	conn := &nodeConn{Conn: c, peer: info, all: n}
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

// connsOf returns the connections from a node. The caller holds mu.
func (n *nodeConns) connsOf(peer trust.Peer) (conns []*nodeConn) {
	for conn := range n.open {
		if conn.peer.peer == peer {
			conns = append(conns, conn)
		}
	}
	return conns
}

func (c *nodeConn) Close() error {
	c.all.mu.Lock()
	delete(c.all.open, c)
	c.all.mu.Unlock()
	return c.Conn.Close()
}

// closeUnless closes the connections of all peers for which mayStay returns false.
func (n *nodeConns) closeUnless(mayStay func(peerInfo) bool) {
	n.mu.Lock()
	open := slices.Collect(maps.Keys(n.open))
	n.mu.Unlock()
	for _, conn := range open {
		if !mayStay(conn.peer) {
			_ = conn.Close() // may be closed already
		}
	}
}

func (n *nodeConns) close() {
	n.mu.Lock()
	n.closed = true
	n.mu.Unlock()
	n.closeUnless(func(peerInfo) bool { return false })
}
