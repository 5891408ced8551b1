package memnet

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"
)

// conn is one end of an in-memory connection. It implements net.Conn, and the network's mutex guards its fields.
//
// Write never blocks, because crypto/tls holds a mutex during a write, and simulated time (testing/synctest) stands
// still while any goroutine is waiting for a mutex.
type conn struct {
	n        *Network
	local    netip.AddrPort
	peer     *conn     // the other end
	inbox    []packet  // unread packets from the peer, including those that are still in transit
	deadline time.Time // read deadline, or zero if there is none
	closed   bool
	reset    bool          // a write has reached a closed peer, so further writes fail
	changed  chan struct{} // closed to wake blocked reads; nil until a read has to wait
}

// A packet is the data from one write. A packet with nil data means that the peer has closed the connection.
type packet struct {
	data    []byte
	arrival time.Time
}

// isEOF reports whether the packet marks the end of the stream.
func (p packet) isEOF() bool { return p.data == nil }

// path returns the direction from c to its peer.
func (c *conn) path() Path { return Path{c.local.Addr(), c.peer.local.Addr()} }

// wake makes blocked reads check the connection again.
func (c *conn) wake() {
	if c.changed != nil {
		close(c.changed)
		c.changed = nil
	}
}

// send queues a packet for the peer, which can read it after the path's delay.
func (c *conn) send(data []byte) {
	arrival := time.Now().Add(c.n.delay(c.path()))
	c.peer.inbox = append(c.peer.inbox, packet{data, arrival})
	c.n.received[c.path().To] += len(data)
	c.peer.wake()
}

func (c *conn) Write(p []byte) (int, error) {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()

	switch {
	case c.closed:
		return 0, net.ErrClosed
	case c.reset:
		return 0, callError("write", syscall.EPIPE)
	case c.peer.closed:
		// As with TCP, this write succeeds and the peer answers with a reset, which makes later writes fail. That takes
		// a working path in both directions.
		c.reset = !c.n.isCut(c.path()) && !c.n.isCut(c.peer.path())
	case len(p) > 0:
		c.send(bytes.Clone(p))
	}
	return len(p), nil
}

func (c *conn) Read(p []byte) (int, error) {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()

	for {
		now := time.Now()
		switch {
		case c.closed:
			return 0, net.ErrClosed
		case !c.deadline.IsZero() && !now.Before(c.deadline):
			return 0, os.ErrDeadlineExceeded
		case len(c.inbox) == 0 || c.n.isCut(c.peer.path()):
			c.wait(c.deadline) // nothing was sent, or a partition is holding it up
		case !c.deadline.IsZero() && c.deadline.Before(c.inbox[0].arrival):
			c.wait(c.deadline) // the next packet will arrive too late
		case now.Before(c.inbox[0].arrival):
			c.wait(c.inbox[0].arrival) // the next packet is still in transit
		case c.inbox[0].isEOF():
			return 0, io.EOF
		default:
			n := copy(p, c.inbox[0].data)
			c.inbox[0].data = c.inbox[0].data[n:]
			if len(c.inbox[0].data) == 0 {
				c.inbox = c.inbox[1:]
			}
			return n, nil
		}
	}
}

// wait releases the network's mutex until the connection changes or the given time arrives. If until is zero, there
// is no time limit.
func (c *conn) wait(until time.Time) {
	if c.changed == nil {
		c.changed = make(chan struct{})
	}

	changed := c.changed
	c.n.mu.Unlock()
	defer c.n.mu.Lock()

	if until.IsZero() {
		<-changed
		return
	}

	timer := time.NewTimer(time.Until(until))
	defer timer.Stop()

	select {
	case <-changed:
	case <-timer.C:
	}
}

func (c *conn) Close() error {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	c.close()
	return nil
}

// close is like Close, but the caller must hold the network's mutex.
func (c *conn) close() {
	if !c.closed {
		c.closed = true
		delete(c.n.conns, c)
		c.send(nil) // the peer reads this as EOF
		c.wake()
	}
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	c.deadline = t
	c.wake()
	return nil
}

func (c *conn) SetDeadline(t time.Time) error    { return c.SetReadDeadline(t) }
func (c *conn) SetWriteDeadline(time.Time) error { return nil }
func (c *conn) LocalAddr() net.Addr              { return net.TCPAddrFromAddrPort(c.local) }
func (c *conn) RemoteAddr() net.Addr             { return net.TCPAddrFromAddrPort(c.peer.local) }
