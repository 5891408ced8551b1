package link

import (
	"context"
	"errors"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"berth/cluster/trust"
	"berth/internal/bandwidth"
	"berth/internal/resume"
	"berth/internal/retry"
	"berth/model"
)

const (
	pathTransfer = "/peer/transfer"
	// Resumable connections that a peer may open. Further requests use plain streams.
	maxWorkerTransfers, maxServerTransfers = 32, 256
)

// Transfers carries bulk requests to and from one process on another node. They count toward the bandwidth limit, and
// continue in the next session if theirs ends. All methods are safe for concurrent use.
type Transfers struct {
	canFailOver func() bool
	ctx         context.Context
	cancel      context.CancelCauseFunc
	server      resume.Server
	transport   *http.Transport
	handlers    handlerGroup

	mu       sync.Mutex
	sessions []*Session // the newest last
	lostAt   time.Time  // when the latest session ended
}

// FailoverTime is how long transfers wait for their peer if another one could take over. When a whole link goes down or
// comes back, its sessions follow within this time of each other.
const FailoverTime = 5 * time.Second

// NewTransfers returns Transfers without a session. handler answers the peer's requests. canFailOver reports whether
// another peer could answer this node's.
func NewTransfers(peer trust.Peer, limit *bandwidth.Limit, handler http.Handler, canFailOver func() bool) *Transfers {
	most := maxWorkerTransfers
	if peer.Role == trust.Server {
		most = maxServerTransfers
	}

	t := &Transfers{
		canFailOver: canFailOver,
		handlers:    handlerGroup{next: handler},
		server: resume.Server{
			Config:           resume.Config{Limit: limit, PeerLimit: &bandwidth.Limit{}},
			MaxConns:         most,
			MaxConnsPerOwner: most,
		},
	}

	t.ctx, t.cancel = context.WithCancelCause(context.Background())
	t.transport = newTransport(t.dial)
	return t
}

// Use sends transfers through a session until release is called.
func (t *Transfers) Use(s *Session) (release func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sessions = append(t.sessions, s)
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.sessions = slices.DeleteFunc(t.sessions, func(other *Session) bool { return other == s })
		t.lostAt = time.Now()
	}
}

// session returns ErrNotSent during an outage, and resume.ErrGone once waiting is pointless.
func (t *Transfers) session() (*Session, error) {
	t.mu.Lock()
	sessions := slices.Clone(t.sessions)
	outage := time.Since(t.lostAt)
	t.mu.Unlock()

	switch {
	case t.ctx.Err() != nil:
	case len(sessions) > 0:
		return sessions[len(sessions)-1], nil
	case outage < FailoverTime, outage < resume.MaxOutage && !t.canFailOver():
		return nil, ErrNotSent
	}
	return nil, resume.ErrGone
}

// sessionTransport sends each request through the newest session.
type sessionTransport struct{ transfers *Transfers }

func (t sessionTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	s, err := t.transfers.session()
	if err != nil {
		return nil, err
	}
	return s.transport.RoundTrip(r)
}

// dial waits for the end of an outage.
func (t *Transfers) dial(ctx context.Context) (net.Conn, error) {
	dialer := &resume.Dialer{Config: t.server.Config, Transport: sessionTransport{t}, URL: peerURL + pathTransfer}
	ctx, cancel := context.WithTimeout(ctx, resume.MaxOutage)
	defer cancel()
	defer context.AfterFunc(t.ctx, cancel)()

	for {
		switch conn, err := dialer.Dial(ctx, t.ctx); {
		case err == nil:
			return conn, nil
		case errors.Is(err, resume.ErrRefused):
			return t.dialPlain(ctx)
		case errors.Is(err, resume.ErrGone) || !retry.Sleep(ctx, resume.RedialPause, nil):
			return nil, err
		}
	}
}

func (t *Transfers) dialPlain(ctx context.Context) (net.Conn, error) {
	s, err := t.session()
	if err != nil {
		return nil, err
	}
	conn, err := s.open(ctx)
	if err != nil {
		return nil, err
	}
	return t.server.Limit.Wrap(conn), nil
}

// Client is like Session.Client.
func (t *Transfers) Client() *http.Client { return &http.Client{Transport: t.transport} }

// Handler accepts the peer's transfers in a session, and passes other requests to next.
func (t *Transfers) Handler(s *Session, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != pathTransfer {
			next.ServeHTTP(w, r)
		} else if conn := t.server.Accept(t.ctx, w, r, ""); conn != nil {
			go conn.Serve(s.newServer(&t.handlers))
		}
	})
}

// Close aborts all transfers, and waits for their handlers.
func (t *Transfers) Close() {
	t.cancel(resume.ErrGone)
	t.transport.CloseIdleConnections()
	t.handlers.close()
}

// FailFast returns a context for transfers from a node that ends with the node's current session. It's for callers that
// can get the data elsewhere.
func FailFast(ctx context.Context, node model.NodeService) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	if remote, ok := node.(*agent); ok {
		go func() {
			select {
			case <-remote.sessionDone:
				cancel()
			case <-ctx.Done():
			}
		}()
	}
	return ctx, cancel
}
