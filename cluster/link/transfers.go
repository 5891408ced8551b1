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

// pathTransfer is where a peer opens or resumes a resumable connection.
const pathTransfer = "/peer/transfer"

// Limits on the resumable connections that a peer may open. Any further requests use plain streams.
const (
	maxWorkerTransfers = 32
	maxServerTransfers = 256
)

// Transfers carries bulk requests, such as those for images and disks, to and from one process on another node (the
// peer). The requests count toward the bandwidth limit. They travel over resumable connections (package resume), so if
// the Session with the peer ends, they continue in the next one. All methods are safe for concurrent use.
type Transfers struct {
	canFailOver func() bool
	ctx         context.Context
	cancel      context.CancelCauseFunc
	server      resume.Server
	transport   *http.Transport
	handlers    handlerGroup

	mu       sync.Mutex
	sessions []*Session // oldest first
	lostAt   time.Time  // when a session last ended
}

// FailoverTime is how long transfers wait for their peer to reconnect when another peer could take over. When a whole
// network link goes down or comes back, all the sessions on that link end or reconnect within this time of each other.
const FailoverTime = 5 * time.Second

// NewTransfers returns a Transfers with no session yet. handler serves the peer's requests. canFailOver reports
// whether another peer could serve this node's requests.
func NewTransfers(peer trust.Peer, limit *bandwidth.Limit, handler http.Handler, canFailOver func() bool) *Transfers {
	maxConns := maxWorkerTransfers
	if peer.Role == trust.Server {
		maxConns = maxServerTransfers
	}

	t := &Transfers{
		canFailOver: canFailOver,
		handlers:    handlerGroup{next: handler},
		server: resume.Server{
			Config:           resume.Config{Limit: limit, PeerLimit: &bandwidth.Limit{}},
			MaxConns:         maxConns,
			MaxConnsPerOwner: maxConns,
		},
	}

	t.ctx, t.cancel = context.WithCancelCause(context.Background())
	t.transport = newTransport(t.dial)
	return t
}

// Use makes s available for transfers until release is called. Transfers use the newest available session.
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

// session returns the newest session. If there is none, it returns ErrNotSent while the peer is still worth waiting
// for, and resume.ErrGone after that.
func (t *Transfers) session() (*Session, error) {
	t.mu.Lock()
	sessions := slices.Clone(t.sessions)
	outage := time.Since(t.lostAt)
	t.mu.Unlock()

	if t.ctx.Err() != nil {
		return nil, resume.ErrGone
	}
	if len(sessions) > 0 {
		return sessions[len(sessions)-1], nil
	}

	// Always wait out a brief outage, but a longer one only if no other peer can take over.
	if outage < FailoverTime {
		return nil, ErrNotSent
	}
	if outage < resume.MaxOutage && !t.canFailOver() {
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

// dial opens a resumable connection, retrying for up to resume.MaxOutage while the peer is unreachable. If the peer
// refuses, dial opens a plain stream instead.
func (t *Transfers) dial(ctx context.Context) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, resume.MaxOutage)
	defer cancel()
	stop := context.AfterFunc(t.ctx, cancel)
	defer stop()

	dialer := &resume.Dialer{Config: t.server.Config, Transport: sessionTransport{t}, URL: peerURL + pathTransfer}
	for {
		conn, err := dialer.Dial(ctx, t.ctx) // ctx limits the attempt, and t.ctx the life of the connection
		switch {
		case err == nil:
			return conn, nil
		case errors.Is(err, resume.ErrRefused):
			return t.dialPlain(ctx)
		case errors.Is(err, resume.ErrGone):
			return nil, err
		}

		if !retry.Sleep(ctx, resume.RedialPause, nil) {
			return nil, err
		}
	}
}

// dialPlain opens a stream that counts toward the bandwidth limit, but can't be resumed.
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

// Client returns a client for bulk requests to the peer. The base URL is http://peer.
func (t *Transfers) Client() *http.Client { return &http.Client{Transport: t.transport} }

// Handler returns a handler that accepts the peer's transfers in session s, and passes other requests to next.
func (t *Transfers) Handler(s *Session, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != pathTransfer {
			next.ServeHTTP(w, r)
			return
		}

		// Accept returns a connection only if the request opens a new one, rather than resuming one. The owner is empty
		// because all of these connections belong to the same peer.
		conn := t.server.Accept(t.ctx, w, r, "")
		if conn != nil {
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

// FailFast returns a context that's canceled when the node's current session ends, so that a transfer from it fails
// instead of resuming. It's for callers that can get the data elsewhere. It has no effect for this node's own agent.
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
