// Package resume lets bulk transfers survive network outages. Between two berth programs, HTTP runs over a Conn, which
// continues at the exact byte after a reconnect. Requests to other servers are retried instead, using Progress.
// See DESIGN.md.
package resume

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"berth/internal/bandwidth"
)

// MaxOutage is how long a transfer waits for the network to come back.
const MaxOutage = 90 * time.Second

// MaxTimePerMiB is the basis for timeouts on whole transfers. It allows for a 1 Mbit/s link that's down half the time.
const MaxTimePerMiB = 20 * time.Second

const (
	// window limits the unread bytes in each direction. It's enough for 80 MB/s at a round-trip time of 50ms.
	window = 4 << 20
	// lingerTime limits how long a server's closed Conn keeps sending, in case the peer never confirms the close.
	lingerTime = 10 * MaxOutage
)

// ErrGone means that the connection is permanently lost, so there's no point in waiting for the peer.
var ErrGone = errors.New("connection lost")

// Config configures one end of a Conn. All fields are optional.
type Config struct {
	// Limit is this end's bandwidth limit. The Conn sets PeerLimit to the limit that the peer reports, and obeys it
	// when sending, so that data queues up here rather than in the network.
	Limit, PeerLimit *bandwidth.Limit
	// Timeout is how long a network connection can be silent before it's replaced. Setting it also enables pings.
	// Both ends need the same value.
	Timeout time.Duration
}

// Conn is a connection that survives network outages. It runs over one network connection, or wire, at a time, and a
// carrier moves the bytes over each wire. The application reads and writes one end of an in-memory pipe. The collect
// and deliver goroutines copy between the pipe's other end and two queues:
//
//	application -> pipe -> collect -> out -> carrier -> wire
//	application <- pipe <- deliver <- in  <- carrier <- wire
type Conn struct {
	net.Conn          // the application's end of a pipe, which provides deadlines
	pipe     net.Conn // the other end
	config   Config
	isClient bool
	ctx      context.Context // done when the Conn has failed or finished
	abort    context.CancelCauseFunc

	mu      sync.Mutex
	changed *sync.Cond // signaled by update
	// out holds the bytes that the local application has written and the peer's application hasn't read yet.
	out queue
	// in holds the bytes that were received but not yet read.
	in                 queue
	closed, peerClosed bool // whether this end and the peer have called Close
	// outComplete is set once everything that was written before Close has been added to out.
	outComplete bool
}

func newConn(ctx context.Context, config Config, isClient bool) *Conn {
	if config.Limit == nil {
		config.Limit = &bandwidth.Limit{}
	}
	if config.PeerLimit == nil {
		config.PeerLimit = &bandwidth.Limit{}
	}

	c := &Conn{config: config, isClient: isClient}
	c.changed = sync.NewCond(&c.mu)
	c.Conn, c.pipe = net.Pipe()
	c.ctx, c.abort = context.WithCancelCause(ctx)
	context.AfterFunc(c.ctx, func() {
		c.update(func() { c.pipe.Close() })
	})
	return c
}

// update calls change under the lock, and wakes every goroutine that's blocked in await.
func (c *Conn) update(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
	c.changed.Broadcast()
}

// await blocks until isReady, which it calls under the lock, returns true. It returns false if ctx is done.
func (c *Conn) await(ctx context.Context, isReady func() bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for ctx.Err() == nil && !isReady() {
		c.changed.Wait()
	}
	return ctx.Err() == nil
}

// Read implements net.Conn. It returns io.EOF only if the peer has closed the connection, and the cause of the failure
// if the connection was aborted.
func (c *Conn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if errors.Is(err, io.EOF) {
		if cause := context.Cause(c.ctx); cause != nil {
			return n, cause
		}
	}
	return n, err
}

// Close closes both directions. A server still sends the data that was written before Close. A client discards its
// unsent data, so that a canceled request can't take effect after an outage.
func (c *Conn) Close() error {
	err := c.Conn.Close()
	c.update(func() { c.closed = true })

	// Give up if the peer doesn't confirm the close in time.
	limit := lingerTime
	if c.isClient {
		limit = MaxOutage
	}
	linger := time.AfterFunc(limit, func() { c.abort(net.ErrClosed) })
	context.AfterFunc(c.ctx, func() { linger.Stop() })
	return err
}

// Done returns a channel that is closed when the connection has failed, or both ends know that it's closed.
func (c *Conn) Done() <-chan struct{} { return c.ctx.Done() }

// run uses one carrier after another, starting on wire, until the Conn is done. It calls next to wait for a new wire.
func (c *Conn) run(wire io.ReadWriteCloser, next func(context.Context) (io.ReadWriteCloser, error)) {
	var delivery sync.WaitGroup
	delivery.Go(c.deliver)
	go c.collect()

	deadline := time.Now().Add(MaxOutage)
	for {
		k := &carrier{conn: c, wire: wire}
		k.run()

		// Only the carrier writes peerClosed, so it's safe to read without the lock.
		if c.peerClosed {
			// A client finishes reading the response. A server doesn't need the rest of a canceled request.
			if c.isClient {
				delivery.Wait()
			}
			c.abort(io.EOF)
			return
		}

		// The outage clock restarts only if this carrier actually reached the peer.
		if k.greeted {
			deadline = time.Now().Add(MaxOutage)
		}

		ctx, cancel := context.WithDeadlineCause(c.ctx, deadline, ErrGone)
		var err error
		wire, err = next(ctx)
		cancel()
		if err != nil {
			c.abort(err)
			return
		}
	}
}

// collect moves what the application writes into the out queue, pausing while the window is full.
func (c *Conn) collect() {
	defer c.update(func() { c.outComplete = true })

	buffer := make([]byte, blockSize)
	// Once either end has closed, the window no longer applies, so that the rest of the pipe can be drained.
	canRead := func() bool { return c.out.size() <= window-blockSize || c.closed || c.peerClosed }
	for c.await(c.ctx, canRead) {
		n, err := c.pipe.Read(buffer)
		if err != nil {
			return
		}
		c.update(func() {
			if !c.peerClosed {
				c.out.add(buffer[:n])
			}
		})
	}
}

// deliver passes received bytes to the application.
func (c *Conn) deliver() {
	defer c.pipe.Close()

	var data []byte
	takeData := func() bool {
		data = c.config.Limit.Burst(c.in.at(c.in.start))
		return len(data) > 0 || c.peerClosed
	}

	for c.await(c.ctx, takeData) {
		if len(data) == 0 {
			return // the peer has closed, and everything has been delivered
		}

		c.config.Limit.WaitToReceive(c.ctx, len(data))
		if _, err := c.pipe.Write(data); err != nil {
			return
		}
		c.update(func() { c.in.dropBefore(c.in.start + int64(len(data))) })
	}
}
