package resume

import (
	"cmp"
	"context"
	"io"
	"net"
	"net/http"
	"sync"
	"time"
)

const maxIDLength = 64

// Server accepts connections from Dialers. It's safe for concurrent use.
type Server struct {
	Config
	// MaxConns and MaxConnsPerOwner bound memory use, because each Conn buffers up to 8 MiB.
	MaxConns, MaxConnsPerOwner int

	mu    sync.Mutex
	conns map[connKey]*accepted
}

type connKey struct{ owner, id string }

// accepted is the server's end of a Conn. A Conn runs over one wire, an upgraded HTTP connection, at a time. The client
// opens a new wire after each outage.
type accepted struct {
	*Conn
	wires   chan io.ReadWriteCloser // passes each new wire to Conn.run
	current io.Closer               // the most recent wire; guarded by Conn.mu
}

// Accept handles a Dialer's request to open or resume a connection. If the request opens a new connection, Accept
// returns it, and aborts it when lifetime is done. Otherwise, Accept returns nil.
//
// owner identifies the client, which the caller must have authenticated. Only the same owner can resume a connection.
func (s *Server) Accept(lifetime context.Context, w http.ResponseWriter, r *http.Request, owner string) *Conn {
	newID := r.Header.Get(openHeader)
	isNew := newID != ""
	key := connKey{owner: owner, id: cmp.Or(newID, r.Header.Get(resumeHeader))}
	if r.Header.Get("Upgrade") != protocol || len(key.id) > maxIDLength {
		w.WriteHeader(http.StatusBadRequest)
		return nil
	}
	if !isNew {
		s.resume(w, key)
		return nil
	}

	c := s.add(lifetime, key)
	if c == nil {
		w.WriteHeader(http.StatusTooManyRequests)
		return nil
	}

	wire := c.switchTo(w)
	if wire == nil {
		c.abort(ErrGone)
		return nil
	}

	go c.run(wire, c.awaitWire)
	return c.Conn
}

// add registers a new connection. It returns nil if a limit has been reached or the key is already in use.
func (s *Server) add(lifetime context.Context, key connKey) *accepted {
	s.mu.Lock()
	defer s.mu.Unlock()

	owned := 0
	for other := range s.conns {
		if other.owner == key.owner {
			owned++
		}
	}

	if len(s.conns) >= s.MaxConns || owned >= s.MaxConnsPerOwner || s.conns[key] != nil {
		return nil
	}

	if s.conns == nil {
		s.conns = map[connKey]*accepted{}
	}

	const isClient = false
	c := &accepted{Conn: newConn(lifetime, s.Config, isClient), wires: make(chan io.ReadWriteCloser)}
	s.conns[key] = c
	context.AfterFunc(c.ctx, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.conns, key)
	})
	return c
}

// resume upgrades a request and hands the new wire to the existing connection with the given key.
func (s *Server) resume(w http.ResponseWriter, key connKey) {
	s.mu.Lock()
	c := s.conns[key]
	s.mu.Unlock()

	if c == nil {
		w.WriteHeader(http.StatusGone)
		return
	}

	wire := c.switchTo(w)
	if wire == nil {
		return
	}

	select {
	case c.wires <- wire:
	case <-c.ctx.Done():
		wire.Close()
	case <-time.After(MaxOutage): // a later request has taken over
		wire.Close()
	}
}

// switchTo upgrades a request and returns the new wire, or nil if the upgrade fails. It closes the previous wire,
// because the server may not have noticed yet that the previous one is dead.
func (c *accepted) switchTo(w http.ResponseWriter) io.ReadWriteCloser {
	w.Header().Set("Connection", "Upgrade")
	w.Header().Set("Upgrade", protocol)
	w.WriteHeader(http.StatusSwitchingProtocols)
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return nil
	}

	var previous io.Closer
	c.update(func() {
		previous = c.current
		c.current = conn
	})
	if previous != nil {
		go previous.Close() // can block on a dead link
	}

	// Start with any bytes that the HTTP server has already read from the connection.
	readAhead := io.LimitReader(buffered, int64(buffered.Reader.Buffered()))
	return struct {
		io.Reader
		io.WriteCloser
	}{io.MultiReader(readAhead, conn), conn}
}

func (c *accepted) awaitWire(ctx context.Context) (io.ReadWriteCloser, error) {
	select {
	case wire := <-c.wires:
		return wire, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// Serve handles the connection's requests with server, which must be new, and returns when the connection is done.
// Requests inherit the values of the connection's lifetime context.
func (c *Conn) Serve(server *http.Server) {
	server.BaseContext = func(net.Listener) context.Context { return c.ctx }
	_ = server.Serve(&listener{conn: c}) // returns at the second Accept, while the connection is still being served
	<-c.ctx.Done()
}

// listener is a net.Listener that yields a single connection.
type listener struct {
	conn     net.Conn
	accepted bool
}

func (l *listener) Accept() (net.Conn, error) {
	if l.accepted {
		return nil, net.ErrClosed
	}
	l.accepted = true
	return l.conn, nil
}

func (l *listener) Close() error   { return nil }
func (l *listener) Addr() net.Addr { return l.conn.LocalAddr() }
