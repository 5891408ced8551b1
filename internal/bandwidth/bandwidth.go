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
	// burstTime limits a burst to the data that can be transferred in this time. That bounds how long interactive
	// traffic, such as a keystroke, can be stuck behind a bulk transfer.
	burstTime = 20 * time.Millisecond
	// bufferTime limits a socket's receive buffer to the data that can be transferred in this time, because the sender
	// fills the buffer at full speed regardless of the limit.
	bufferTime = 200 * time.Millisecond
)

// Node is the limit that all of this process's bulk transfers share.
var Node = &Limit{}

// Limit is a rate that applies to each direction separately. It's safe for concurrent use. The zero value is unlimited.
type Limit struct {
	mbit atomic.Int64

	mu sync.Mutex
	// sent and received hold, for each direction, the time when the bytes counted so far will have been transferred.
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

// bytesIn returns how many bytes can be transferred in d, or 0 if the rate is unlimited.
func (l *Limit) bytesIn(d time.Duration) int {
	return int(float64(l.Mbit()*bytesPerMbit) * d.Seconds())
}

// Burst returns the prefix of p that can be transferred in one burst. That's all of p if the rate is unlimited.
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

// wait counts n bytes toward one direction and sleeps until the rate allows them. busyUntil is &l.sent or &l.received.
func (l *Limit) wait(ctx context.Context, busyUntil *time.Time, n int) {
	mbit := l.Mbit()
	if mbit == 0 || n == 0 {
		return
	}
	transferTime := time.Duration(n) * time.Second / time.Duration(mbit*bytesPerMbit)

	l.mu.Lock()
	now := time.Now()
	backlog := max(busyUntil.Sub(now), -burstTime) // idle time earns credit for at most one burst
	delay := backlog + transferTime
	*busyUntil = now.Add(delay)
	l.mu.Unlock()

	retry.Sleep(ctx, delay, nil)
}

// Wrap returns a connection whose traffic counts toward the limit.
func (l *Limit) Wrap(conn net.Conn) net.Conn {
	if tcp, ok := conn.(*net.TCPConn); ok && l.Mbit() > 0 && l.bytesIn(bufferTime) <= maxReadBuffer {
		_ = tcp.SetReadBuffer(l.bytesIn(bufferTime)) // the average rate is enforced even if this fails
	}
	return &limitedConn{conn, l}
}

// maxReadBuffer is the largest receive buffer that Wrap sets. At higher rates it leaves the size to the kernel, because
// most hosts refuse large fixed buffers.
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
