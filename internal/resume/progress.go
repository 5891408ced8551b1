package resume

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"berth/internal/bandwidth"
	"berth/internal/retry"
)

// Progress decides whether a transfer made of retryable requests should wait out a network error. The zero value is
// ready to use, and it's safe for concurrent use.
type Progress struct{ last atomic.Pointer[time.Time] }

// Note records that the transfer has advanced.
func (p *Progress) Note() { p.last.Store(new(time.Now())) }

// AwaitRetry reports whether to retry a failed request. If the transfer has advanced within the last MaxOutage, it
// pauses for a second and returns true. A transfer that has never advanced isn't retried, so a wrong address fails
// right away.
func (p *Progress) AwaitRetry(ctx context.Context) bool {
	last := p.last.Load()
	if last == nil || time.Since(*last) >= MaxOutage {
		return false
	}
	return retry.Sleep(ctx, time.Second, nil)
}

// deadTime is how long packets can go unacknowledged before the connection fails. Left alone, TCP backs off so far that
// it misses the periods when a flapping link is up.
const deadTime = 10 * time.Second

// DialExternal connects to a registry or an object store. The connection counts toward the node's bandwidth limit, and
// fails after about deadTime if the network goes down.
func DialExternal(ctx context.Context, dialer net.Dialer, network, address string) (net.Conn, error) {
	const probes = 4
	dialer.Timeout = deadTime
	dialer.KeepAliveConfig = net.KeepAliveConfig{
		Enable:   true,
		Idle:     deadTime / (probes + 1),
		Interval: deadTime / (probes + 1),
		Count:    probes,
	}

	conn, err := dialer.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}

	limitRetransmission(conn)
	return bandwidth.Node.Wrap(conn), nil
}
