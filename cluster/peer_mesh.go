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
// directions. Each node dials all servers; nobody dials a worker.
type mesh struct {
	link       link.Config
	log        *slog.Logger
	handlerFor func(*link.Session) http.Handler // answers requests in a session
	notifier   *notifier                        // notified when a session begins or ends, or the leader may have changed
	// process is a random id of this process. If two processes have the same node identity but different
	// ids, one process runs on a copy of the other's disk.
	process     string
	onDuplicate func(error)       // called if another process with this node's identity was connected first
	onRefused   func(node string) // called when a server refuses a connection, because berthd doesn't run there; may be nil

	mu        sync.Mutex
	conns     map[string][]*peerConn    // by node id, the newest last
	transfers map[string]*peerTransfers // by node id
	closed    bool

	addresses  addressBook
	dialErrors sync.Map // error of the latest attempt to reach a server by node id; nil: it succeeded
	lastSeen   sync.Map // time.Time of the end of the latest session with a node, by node id
	tasks      sync.WaitGroup
}

// peerConn is a session with a node.
type peerConn struct {
	client  *http.Client
	agent   model.NodeService
	since   time.Time
	end     func() // ends the session
	process string // see mesh.process; empty: not known yet. Guarded by mesh.mu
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

// wasConnected reports whether there is a session with a node, or the latest session ended less than a duration ago.
func (m *mesh) wasConnected(node string, ago time.Duration) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	seen, found := m.lastSeen.Load(node)
	return len(m.conns[node]) > 0 || found && time.Since(seen.(time.Time)) < ago
}

// disconnect ends all sessions and transfers. maintain connects to the servers again.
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

// newest returns the newest session with a node; nil: there is none.
func (m *mesh) newest(node string) *peerConn {
	m.mu.Lock()
	defer m.mu.Unlock()
	if conns := m.conns[node]; len(conns) > 0 {
		return conns[len(conns)-1]
	}
	return nil
}

// client returns the HTTP client for a node; nil: there is no session with the node.
func (m *mesh) client(node string) *http.Client {
	if conn := m.newest(node); conn != nil {
		return conn.client
	}
	return nil
}

// dialError returns why the latest attempt to reach a server failed.
func (m *mesh) dialError(node string) error {
	found, _ := m.dialErrors.Load(node)
	err, _ := found.(error)
	return err
}

// serve registers a session and answers its requests until the session ends.
func (m *mesh) serve(ctx context.Context, s *link.Session) {
	defer s.Close()                                          //nolint:errcheck // the session has ended
	checked, handler := make(chan struct{}), m.handlerFor(s) // handler may change until checked is closed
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

			transfers := m.transfersFor(s.Peer(), conn, handler)
			defer transfers.Use(s)()

			conn.agent, handler = link.Agent(s, transfers), transfers.Handler(s, handler)
			defer m.add(s.Peer().Node, conn)()
			close(checked)
			<-s.Done()
		})
	}

	serve := func(w http.ResponseWriter, r *http.Request) { handler.ServeHTTP(w, r) }
	if err := s.Serve(ctx, m.withDuplicateCheck(s.Peer(), checked, http.HandlerFunc(serve))); err != nil && ctx.Err() == nil {
		m.log.Info("session closed", "peer", s.Peer(), "error", err)
	}
}

const (
	minDialPause    = 100 * time.Millisecond // between attempts to reach a server
	maxDialPause    = 2 * time.Second
	dialTimeout     = 5 * time.Second
	recheckInterval = time.Second // between checks for added or removed nodes
)

// maintain keeps a session to each server until ctx ends. servers returns the addresses of
// the present servers by node id.
func (m *mesh) maintain(ctx context.Context, servers func() map[string]string) {
	type dialer struct {
		address string
		cancel  context.CancelFunc
	}

	dialers := map[string]dialer{}
	for ctx.Err() == nil {
		changed := m.notifier.Changed()
		addresses := servers()
		for node, d := range dialers {
			if addresses[node] != d.address {
				d.cancel()
				m.addresses.forget(node, d.address)
				delete(dialers, node)
			}
		}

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

// maintainSession keeps a session to one server until ctx ends. It logs repeated errors only
// once.
func (m *mesh) maintainSession(ctx context.Context, node, listed string) {
	pause := minDialPause
	logged := ""
	for ctx.Err() == nil {
		address := m.addresses.get(node, listed)
		s, err := m.dial(ctx, node, address)
		if err == nil {
			pause = minDialPause
			logged = ""
			release := m.addresses.use(node, s.RemoteAddr().String())
			// serve has its own goroutine, so that it can't delay the next dial: it waits for all its requests, and a
			// request can outlive the session, for example when a disk hangs.
			m.tasks.Go(func() { m.serve(ctx, s) })
			waitFor(ctx, s.Done(), nil)
			release()
		} else if text := err.Error(); text != logged && ctx.Err() == nil {
			logged = text
			m.log.Warn("failed to connect to server; will retry", "server", node, "address", address, "error", err)
		}

		if errors.Is(err, syscall.ECONNREFUSED) && m.onRefused != nil {
			m.onRefused(node)
		}

		retry.Sleep(ctx, pause, nil)
		pause = min(2*pause, maxDialPause)
	}
}

// dial opens a session to a server, and records the error and whether the server is at the address.
func (m *mesh) dial(ctx context.Context, node, address string) (*link.Session, error) {
	dialing, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()

	s, err := link.Dial(dialing, address, node, m.link)
	if ctx.Err() != nil {
		return s, err
	}

	m.dialErrors.Store(node, err)
	if err == nil || errors.Is(err, link.ErrRefused) {
		m.addresses.set(node, address)
	} else {
		m.addresses.forget(node, address)
	}
	return s, err
}
