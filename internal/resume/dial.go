package resume

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"time"

	"berth/internal/retry"
)

// Each network connection that a Conn runs over starts as an HTTP upgrade request. The request passes the Conn's ID in
// openHeader the first time, and in resumeHeader when reconnecting.
const (
	protocol     = "berth-resume"
	openHeader   = "X-Berth-Open"
	resumeHeader = "X-Berth-Resume"
)

// The CLI and the API server must agree on these values.
const (
	// APIPath is the endpoint that accepts resumable connections.
	APIPath = "/transfer"
	// APITimeout is the Config.Timeout for both ends.
	APITimeout = 6 * time.Second
	// BulkHeader marks a request as an upload or download, so that a worker node that forwards it can recognize it.
	BulkHeader = "X-Berth-Bulk"
)

// RedialPause is the delay between attempts to reconnect. It doesn't back off, because that would waste the periods
// when a flapping link is up.
const RedialPause = 250 * time.Millisecond

// ErrRefused means that the server, or a proxy in front of it, doesn't accept the Conn. A plain request may still work.
var ErrRefused = errors.New("resumable connection refused")

// Dialer opens connections to a Server.
type Dialer struct {
	Config
	// Transport sends the upgrade requests. It can return ErrGone to stop further attempts to reconnect.
	Transport http.RoundTripper
	URL       string
	Header    http.Header
	// OnOutage, if set, is called when the Dialer starts reconnecting.
	OnOutage func()
}

// Dial makes one attempt to connect, bounded by ctx. The connection is aborted when lifetime is done.
func (d *Dialer) Dial(ctx, lifetime context.Context) (*Conn, error) {
	id := rand.Text()
	wire, err := d.upgrade(ctx, openHeader, id)
	if err != nil {
		return nil, err
	}

	const isClient = true
	c := newConn(lifetime, d.Config, isClient)
	go c.run(wire, func(ctx context.Context) (io.ReadWriteCloser, error) { return d.redial(ctx, id) })
	return c, nil
}

// redial tries to resume the Conn with the given ID until it succeeds, the Conn is known to be gone, or ctx is done.
func (d *Dialer) redial(ctx context.Context, id string) (io.ReadWriteCloser, error) {
	if d.OnOutage != nil && ctx.Err() == nil {
		d.OnOutage()
	}

	timeout := MaxOutage
	if d.Timeout > 0 {
		timeout = d.Timeout
	}

	for retry.Sleep(ctx, RedialPause, nil) {
		attempt, cancel := context.WithTimeout(ctx, timeout)
		wire, err := d.upgrade(attempt, resumeHeader, id)
		cancel()
		if err == nil || errors.Is(err, ErrGone) {
			return wire, err
		}
	}
	return nil, context.Cause(ctx)
}

// upgrade sends one upgrade request and returns the upgraded connection. idHeader is openHeader or resumeHeader.
func (d *Dialer) upgrade(ctx context.Context, idHeader, id string) (io.ReadWriteCloser, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, d.URL, nil)
	if err != nil {
		return nil, err
	}

	r.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {protocol}, idHeader: {id}}
	maps.Copy(r.Header, d.Header)
	res, err := d.Transport.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	if wire, ok := res.Body.(io.ReadWriteCloser); ok && res.StatusCode == http.StatusSwitchingProtocols {
		return wire, nil
	}

	res.Body.Close()
	retryable := res.StatusCode >= http.StatusInternalServerError || res.StatusCode == http.StatusTooManyRequests
	if idHeader == resumeHeader && !retryable {
		return nil, ErrGone
	}
	return nil, fmt.Errorf("%w (HTTP %d)", ErrRefused, res.StatusCode)
}
