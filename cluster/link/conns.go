package link

import (
	"maps"
	"net"
	"slices"
	"sync"
	"time"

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

// Limits for one worker. Each stream can fill 256 KiB of this server's memory, and more if its window grows (see
// maxGrownWindows).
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

// ConnQueue is a net.Listener for connections that Port has accepted.
type ConnQueue struct {
	addr   net.Addr
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

// NewConnQueue returns an empty queue with the address for Addr.
func NewConnQueue(addr net.Addr) *ConnQueue {
	return &ConnQueue{addr: addr, conns: make(chan net.Conn), closed: make(chan struct{})}
}

// put gives a connection to the caller of Accept. It returns false if nobody calls Accept in
// time.
func (q *ConnQueue) put(c net.Conn) bool {
	select {
	case q.conns <- c:
		return true
	case <-q.closed:
	case <-time.After(handshakeTimeout):
	}
	return false
}

// Accept waits for the next connection.
func (q *ConnQueue) Accept() (net.Conn, error) {
	select {
	case c := <-q.conns:
		return c, nil
	case <-q.closed:
		return nil, net.ErrClosed
	}
}

// Close makes the port refuse the connections for this queue. The port stays open for other protocols.
func (q *ConnQueue) Close() error {
	q.once.Do(func() { close(q.closed) })
	return nil
}

// Addr returns the address from NewConnQueue.
func (q *ConnQueue) Addr() net.Addr { return q.addr }
