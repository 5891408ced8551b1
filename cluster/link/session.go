package link

import (
	"context"
	"crypto"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/libp2p/go-yamux/v5"

	"berth/cluster/trust"
	"berth/internal/connlimit"
)

// Session is a connection to another node (the peer), over which both sides can send any number of concurrent HTTP
// requests. yamux multiplexes the connection into streams, and each stream acts as one HTTP/1 connection. All methods
// are safe for concurrent use.
type Session struct {
	peerInfo
	conn        *timeoutConn
	mux         *yamux.Session
	transport   *http.Transport
	log         *slog.Logger
	pings       sync.WaitGroup
	streamSlots chan struct{} // semaphore that limits a worker's open streams, or nil for no limit
}

// Limits for a session's streams. Each request uses one stream.
const (
	streamWriteTimeout = 30 * time.Second // how long sending a single write may take
	streamIdleTimeout  = 30 * time.Second // how long an unused stream waits for the next request
	maxIdleStreams     = 16
	continueTimeout    = 2 * time.Second // how long an upload waits for "100 Continue"
	maxHeaderBytes     = 128 << 10       // per request; the API accepts 64 KiB from users
)

// newSession starts a session on conn. dials is true on the node that opened the connection.
func newSession(conn net.Conn, info peerInfo, c Config, dials bool) (*Session, error) {
	config := yamux.DefaultConfig()
	config.EnableKeepAlive = false // runPings replaces the keep-alive
	config.ConnectionWriteTimeout = streamWriteTimeout
	config.MaxIncomingStreams = math.MaxUint32 // streamListener limits a worker's streams instead
	config.MaxStreamWindowSize = maxStreamWindow
	config.MaxMessageSize = maxMessage
	config.ReadBufSize = maxMessage

	// Serve returns the error that ends a session, so yamux's own messages are only for debugging.
	log := c.Log.With("peer", info.peer.Node)
	config.LogOutput = slog.NewLogLogger(log.Handler(), slog.LevelDebug).Writer()

	start := yamux.Server
	if dials {
		start = yamux.Client
	}
	timed := &timeoutConn{Conn: conn, timeout: c.PeerTimeout}
	mux, err := start(timed, config, newStreamMemory)
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("start session: %w", err)
	}

	s := &Session{peerInfo: info, conn: timed, mux: mux, log: c.Log}
	s.transport = newTransport(s.open)

	// Ping the peer for as long as the session lasts, and then close the idle streams.
	s.pings.Go(func() {
		defer s.transport.CloseIdleConnections()
		runPings(s.Done(), c.PeerTimeout/4, func() {
			// Don't wait for the reply. If the peer has gone silent, timeoutConn.Read notices.
			s.pings.Go(func() { _, _ = s.mux.Ping() })
		})
	})
	return s, nil
}

func newTransport(dial func(context.Context) (net.Conn, error)) *http.Transport {
	return &http.Transport{
		DialContext:           func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
		IdleConnTimeout:       streamIdleTimeout,
		MaxIdleConnsPerHost:   maxIdleStreams,
		DisableCompression:    true,
		ExpectContinueTimeout: continueTimeout,
	}
}

// open opens a new stream to the peer.
func (s *Session) open(ctx context.Context) (net.Conn, error) {
	stream, err := s.mux.OpenStream(ctx)
	if err != nil {
		return nil, fmt.Errorf("session with %s closed: %w", s.peer, err)
	}
	return &closingStream{Stream: stream}, nil
}

// timeoutConn is a session's underlying connection. It fails if no bytes arrive within the timeout. Any data counts,
// not just the reply to a ping, because on a slow link that reply queues behind other data.
//
// Only Read returns errors. A failed Write closes the connection and leaves the error for Read to report, so that the
// session always ends with the first error that occurred.
type timeoutConn struct {
	net.Conn
	timeout time.Duration
	once    sync.Once
	err     error // why the connection was closed; written once
}

func (w *timeoutConn) Read(p []byte) (int, error) {
	if err := w.SetReadDeadline(time.Now().Add(w.timeout)); err != nil {
		return 0, w.closeWith(err)
	}
	n, err := w.Conn.Read(p)
	if err != nil {
		err = w.closeWith(err)
	}
	return n, err
}

func (w *timeoutConn) Write(p []byte) (int, error) {
	if _, err := w.Conn.Write(p); err != nil {
		_ = w.closeWith(err) // Read reports the error
	}
	return len(p), nil
}

func (w *timeoutConn) Close() error {
	_ = w.closeWith(net.ErrClosed)
	return nil
}

// closeWith closes the connection, and returns the reason given to the first call.
func (w *timeoutConn) closeWith(reason error) error {
	w.once.Do(func() {
		w.err = reason
		w.Conn.Close()
	})
	return w.err
}

// runPings calls ping at every interval until done is closed, so that the peer's timeoutConn doesn't time out.
func runPings(done <-chan struct{}, interval time.Duration, ping func()) {
	tick := time.Tick(interval)
	for {
		select {
		case <-done:
			return
		case <-tick:
			ping()
		}
	}
}

// Peer returns the node at the other end.
func (s *Session) Peer() trust.Peer { return s.peer }

// RemoteAddr returns the address that the peer connected from, or that this node dialed.
func (s *Session) RemoteAddr() net.Addr { return s.conn.RemoteAddr() }

// PublicKey returns the peer's public key. The peer's next certificate has the same key.
func (s *Session) PublicKey() crypto.PublicKey { return s.key }

// Expired reports whether the peer's certificate has expired or isn't valid yet. Such a peer may only request a new
// certificate.
func (s *Session) Expired() bool { return s.dateErr != nil }

// Client returns a client for requests to the peer. The base URL is http://peer.
func (s *Session) Client() *http.Client { return &http.Client{Transport: s.transport} }

// Done returns a channel that is closed when the session has ended.
func (s *Session) Done() <-chan struct{} { return s.mux.CloseChan() }

// Close ends the session and all its requests.
func (s *Session) Close() error {
	_ = s.conn.closeWith(net.ErrClosed)
	<-s.Done()
	err := s.mux.Close() // waits until all streams are closed
	s.pings.Wait()
	return err
}

var (
	errSessionEnded = errors.New("session closed")
	errRenewed      = errors.New("session started with an expired certificate; reconnecting with the renewed one")
)

// Serve serves the peer's requests. It returns nil when ctx is done, or an error if the session ends first. Before
// returning, it cancels all requests and waits for their handlers.
//
// If the peer's certificate has expired, the session ends after Config.PeerTimeout. The peer must get a new
// certificate by then.
func (s *Session) Serve(ctx context.Context, h http.Handler) error {
	requests, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	if s.Expired() {
		timer := time.AfterFunc(s.conn.timeout, func() { _ = s.conn.closeWith(errRenewed) })
		defer timer.Stop()
	}

	running := &handlerGroup{next: h}
	server := s.newServer(running)
	server.BaseContext = func(net.Listener) context.Context { return requests }

	err := server.Serve(&streamListener{s: s, ctx: requests, streamSlots: s.streamSlots})
	if ctx.Err() != nil {
		err = nil
	} else {
		err = fmt.Errorf("%w (%s): %w", errSessionEnded, s.peer, err)
		s.Close() //nolint:errcheck // nobody reads its streams any more
	}

	cancel(errSessionEnded)
	server.Close() //nolint:errcheck // it has no listener on the host
	running.close()
	return err
}

// newServer returns an HTTP server for the peer's requests. It has no timeouts, because the peer is a cluster node,
// and closing an idle stream could break a request that's already in flight.
func (s *Session) newServer(h http.Handler) *http.Server {
	return &http.Server{
		Handler:        h,
		MaxHeaderBytes: maxHeaderBytes,
		ErrorLog:       slog.NewLogLogger(s.log.Handler(), slog.LevelWarn),
	}
}

// handlerGroup tracks running handlers so that close can wait for them. http.Server doesn't wait for handlers whose
// connections were closed or hijacked.
type handlerGroup struct {
	next  http.Handler
	mu    sync.Mutex
	ended bool
	tasks sync.WaitGroup
}

func (h *handlerGroup) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !h.start() {
		panic(http.ErrAbortHandler)
	}
	defer h.tasks.Done()

	connlimit.LimitUnreadBody(h.next).ServeHTTP(w, r)
}

// start registers a running handler. It returns false if the group is already closed.
func (h *handlerGroup) start() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.ended {
		return false
	}
	h.tasks.Add(1)
	return true
}

// close rejects new requests, and waits for the running handlers to return.
func (h *handlerGroup) close() {
	h.mu.Lock()
	h.ended = true
	h.mu.Unlock()
	h.tasks.Wait()
}
