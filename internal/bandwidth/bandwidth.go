// Package bandwidth caps the rate of bulk transfers.
package bandwidth

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"berth/internal/retry"
)

const (
	bytesPerMbit = 1_000_000 / 8
	// burstTime is how much traffic may pass at once, and so how long a keystroke can queue behind it.
	burstTime = 20 * time.Millisecond
	// bufferTime sizes a socket's receive buffer, which the sender fills at full speed.
	bufferTime = 200 * time.Millisecond
)

// Node is the limit that all of this process's bulk transfers share.
var Node = &Limit{}

// Limit is a rate that applies to each direction separately. It's safe for concurrent use. The zero value is unlimited.
type Limit struct {
	mbit atomic.Int64

	mu sync.Mutex
	// sent and received are the times when the bytes counted so far will have been transferred at this rate.
	sent, received time.Time
}

// Set changes the rate, in Mbit/s. Zero means unlimited.
func (l *Limit) Set(mbit int64) {
	if l.mbit.Swap(mbit) != mbit {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.sent = time.Time{}
		l.received = time.Time{}
	}
}

// Mbit returns the rate in Mbit/s, or 0 if it's unlimited.
func (l *Limit) Mbit() int64 { return l.mbit.Load() }

func (l *Limit) bytesIn(d time.Duration) int {
	return int(float64(l.Mbit()*bytesPerMbit) * d.Seconds())
}

// Burst returns the prefix of p that may pass at once.
func (l *Limit) Burst(p []byte) []byte {
	if n := l.bytesIn(burstTime); n > 0 && n < len(p) {
		return p[:n]
	}
	return p
}

// WaitToSend blocks until n more bytes may be sent, or ctx is done.
func (l *Limit) WaitToSend(ctx context.Context, n int) { l.wait(ctx, &l.sent, n) }

// WaitToReceive blocks until n more bytes may be received, or ctx is done.
func (l *Limit) WaitToReceive(ctx context.Context, n int) { l.wait(ctx, &l.received, n) }

func (l *Limit) wait(ctx context.Context, until *time.Time, n int) {
	mbit := l.Mbit()
	if mbit == 0 || n == 0 {
		return
	}
	transferTime := time.Duration(n) * time.Second / time.Duration(mbit*bytesPerMbit)

	l.mu.Lock()
	now := time.Now()
	backlog := max(until.Sub(now), -burstTime) // idle time earns credit for at most one burst
	delay := backlog + transferTime
	*until = now.Add(delay)
	l.mu.Unlock()

	retry.Sleep(ctx, delay, nil)
}

// Wrap returns a connection whose traffic counts toward the limit.
func (l *Limit) Wrap(conn net.Conn) net.Conn {
	if tcp, ok := conn.(*net.TCPConn); ok && l.Mbit() > 0 && l.bytesIn(bufferTime) <= maxReadBuffer {
		_ = tcp.SetReadBuffer(l.bytesIn(bufferTime)) // the average rate holds without it
	}
	return &limitedConn{conn, l}
}

// maxReadBuffer is where the kernel's own tuning takes over, because most hosts refuse large fixed buffers.
const maxReadBuffer = 512 << 10

type limitedConn struct {
	net.Conn
	limit *Limit
}

func (c *limitedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(c.limit.Burst(p))
	c.limit.WaitToReceive(context.Background(), n)
	return n, err
}

func (c *limitedConn) Write(p []byte) (int, error) {
	written := 0
	for written < len(p) {
		part := c.limit.Burst(p[written:])
		c.limit.WaitToSend(context.Background(), len(part))

		n, err := c.Conn.Write(part)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}
