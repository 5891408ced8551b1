package link

import (
	"net"
	"sync"
	"time"
)

// ConnQueue is a net.Listener that's fed by a Port. The Port accepts connections for several protocols on one TCP port,
// and hands each to the queue for its protocol.
type ConnQueue struct {
	addr   net.Addr
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

// NewConnQueue returns an empty queue that reports addr as its address.
func NewConnQueue(addr net.Addr) *ConnQueue {
	return &ConnQueue{addr: addr, conns: make(chan net.Conn), closed: make(chan struct{})}
}

// put hands a connection to Accept. It returns false if the queue is closed or nobody calls Accept in time.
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

// Close makes the port refuse connections meant for this queue. The port stays open for other protocols.
func (q *ConnQueue) Close() error {
	q.once.Do(func() { close(q.closed) })
	return nil
}

// Addr returns the address passed to NewConnQueue.
func (q *ConnQueue) Addr() net.Addr { return q.addr }
