package cluster

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"syscall"
	"time"

	"berth/cluster/link"
	"berth/internal/retry"
	"berth/model"
)

// mesh holds the sessions with all connected nodes. A session is one TLS connection that carries HTTP requests in both
// directions. Every node dials all servers, and nobody dials a worker.
type mesh struct {
	link       link.Config
	log        *slog.Logger
	handlerFor func(*link.Session) http.Handler // returns the handler for a session's requests

	// notifier fires when a session starts or ends, or when the leader may have changed.
	notifier *notifier

	// processID is a random ID for this process. If two processes have the same node identity but different IDs, one
	// of them is running on a clone of the other's disk.
	processID string

	// onDuplicate is called if another process with this node's identity connected first.
	onDuplicate func(error)

	// onRefused, if set, is called when a server refuses a TCP connection, which means that berthd isn't running there.
	onRefused func(node string)

	// mu guards the three fields below it.
	mu        sync.Mutex
	conns     map[string][]*peerConn    // keyed by node ID, oldest first
	transfers map[string]*peerTransfers // keyed by node ID
	closed    bool

	addresses  addressBook
	dialErrors sync.Map // maps a server's node ID to the error from the last dial, which is nil after a success
	lastSeen   sync.Map // maps a node ID to the time.Time at which its last session ended
	tasks      sync.WaitGroup
}

// peerConn is a session with a node.
type peerConn struct {
	client *http.Client
	agent  model.NodeService // calls the agent on that node
	since  time.Time         // when the session started
	end    func()            // closes the session

	// processID is the peer's process ID, or empty if it isn't known yet. It's guarded by mesh.mu.
	processID string
}

// add registers a session with a node until remove is called.
func (m *mesh) add(node string, conn *peerConn) (remove func()) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.conns == nil {
		m.conns = map[string][]*peerConn{}
	}
	m.conns[node] = append(m.conns[node], conn)
	m.notifier.Notify()

	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.conns[node] = slices.DeleteFunc(m.conns[node], func(other *peerConn) bool { return other == conn })
		if len(m.conns[node]) == 0 {
			delete(m.conns, node)
			m.lastSeen.Store(node, time.Now())
		}
		m.notifier.Notify()
	}
}

// wasConnected reports whether node has a session now, or had one within the given duration.
func (m *mesh) wasConnected(node string, within time.Duration) bool {
	m.mu.Lock()
	defer m.mu.Unlock()

	if len(m.conns[node]) > 0 {
		return true
	}
	seen, found := m.lastSeen.Load(node)
	return found && time.Since(seen.(time.Time)) < within
}

// disconnect closes all sessions and aborts all transfers. maintain then reconnects to the servers.
func (m *mesh) disconnect() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.abortTransfers()
	for _, conns := range m.conns {
		for _, conn := range conns {
			m.tasks.Go(conn.end)
		}
	}
}

// newest returns the newest session with a node, or nil if there is none.
func (m *mesh) newest(node string) *peerConn {
	m.mu.Lock()
	defer m.mu.Unlock()
	if conns := m.conns[node]; len(conns) > 0 {
		return conns[len(conns)-1]
	}
	return nil
}

// client returns the HTTP client for a node, or nil if there's no session with it.
func (m *mesh) client(node string) *http.Client {
	if conn := m.newest(node); conn != nil {
		return conn.client
	}
	return nil
}

// dialError returns the error from the last attempt to reach a server, if it failed.
func (m *mesh) dialError(node string) error {
	found, _ := m.dialErrors.Load(node)
	err, _ := found.(error)
	return err
}

// serve registers a session and answers its requests until the session ends.
func (m *mesh) serve(ctx context.Context, s *link.Session) {
	defer s.Close() //nolint:errcheck // the session has ended

	// checked is closed once the peer is known not to be a clone of a connected node. Requests wait until then, so the
	// goroutine below can replace handler without a race.
	checked := make(chan struct{})
	handler := m.handlerFor(s)

	// A peer with an expired certificate may only ask for a new one, so its session is served but not registered.
	if s.Expired() {
		close(checked)
	} else {
		m.tasks.Go(func() {
			conn := &peerConn{client: s.Client(), since: time.Now(), end: func() { _ = s.Close() }}
			if m.isDuplicate(ctx, s, conn) {
				m.refuseDuplicate(ctx, s)
				return
			}

			// Resume the bulk transfers that were interrupted when the peer's previous session broke.
			transfers := m.transfersFor(s.Peer(), conn, handler)
			release := transfers.Use(s)
			defer release()
			conn.agent = link.Agent(s, transfers)
			handler = transfers.Handler(s, handler)

			remove := m.add(s.Peer().Node, conn)
			defer remove()

			close(checked)
			<-s.Done()
		})
	}

	// Look up handler for each request, because the goroutine above replaces it.
	latestHandler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { handler.ServeHTTP(w, r) })
	err := s.Serve(ctx, m.withDuplicateCheck(s.Peer(), checked, latestHandler))
	if err != nil && ctx.Err() == nil {
		m.log.Info("session closed", "peer", s.Peer(), "error", err)
	}
}

const (
	// Attempts to reach a server back off exponentially from minDialPause to maxDialPause.
	minDialPause = 100 * time.Millisecond
	maxDialPause = 2 * time.Second
	dialTimeout  = 5 * time.Second

	// recheckInterval is how often to check for nodes that were added or removed.
	recheckInterval = time.Second
)

// maintain keeps a session open to every server until ctx is canceled. servers returns the current servers' addresses,
// keyed by node ID.
func (m *mesh) maintain(ctx context.Context, servers func() map[string]string) {
	type dialer struct {
		address string
		cancel  context.CancelFunc
	}

	dialers := map[string]dialer{}
	for ctx.Err() == nil {
		changed := m.notifier.Changed()
		addresses := servers()

		// Stop dialing servers that have left or moved.
		for node, d := range dialers {
			if addresses[node] != d.address {
				d.cancel()
				m.addresses.forget(node, d.address)
				delete(dialers, node)
			}
		}

		// Start dialing servers that are new or have moved.
		for node, address := range addresses {
			if _, ok := dialers[node]; !ok {
				dialerCtx, cancel := context.WithCancel(ctx)
				dialers[node] = dialer{address, cancel}
				m.tasks.Go(func() { m.maintainSession(dialerCtx, node, address) })
			}
		}

		waitFor(ctx, changed, time.After(recheckInterval))
	}
}

// maintainSession keeps a session open to one server until ctx is canceled. It dials the address at which the server
// last answered, or else listedAddress. It logs a repeated error only once.
func (m *mesh) maintainSession(ctx context.Context, node, listedAddress string) {
	pause := minDialPause
	loggedError := ""
	for ctx.Err() == nil {
		address := m.addresses.get(node, listedAddress)
		s, err := m.dial(ctx, node, address)
		if err == nil {
			pause = minDialPause
			loggedError = ""
			release := m.addresses.use(node, s.RemoteAddr().String())

			// Serve in a goroutine, so that it can't delay the next dial. serve waits for all of its requests, and a
			// request can outlive the session, for example when a disk hangs.
			m.tasks.Go(func() { m.serve(ctx, s) })
			waitFor(ctx, s.Done(), nil)
			release()
		} else if err.Error() != loggedError && ctx.Err() == nil {
			loggedError = err.Error()
			m.log.Warn("failed to connect to server; will retry", "server", node, "address", address, "error", err)
		}

		if errors.Is(err, syscall.ECONNREFUSED) && m.onRefused != nil {
			m.onRefused(node)
		}

		retry.Sleep(ctx, pause, nil)
		pause = min(2*pause, maxDialPause)
	}
}

// dial opens a session to a server. It records the error, if any, and whether the server is at that address.
func (m *mesh) dial(ctx context.Context, node, address string) (*link.Session, error) {
	dialCtx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()

	s, err := link.Dial(dialCtx, address, node, m.link)
	if ctx.Err() != nil {
		return s, err
	}

	m.dialErrors.Store(node, err)

	// A server that rejects this node has still answered at the address.
	if err == nil || errors.Is(err, link.ErrRefused) {
		m.addresses.set(node, address)
	} else {
		m.addresses.forget(node, address)
	}
	return s, err
}
