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
	// MaxConns and MaxConnsPerOwner bound the memory: a Conn holds up to 8 MiB.
	MaxConns, MaxConnsPerOwner int

	mu    sync.Mutex
	conns map[connKey]*accepted
}

type connKey struct{ owner, id string }

type accepted struct {
	*Conn
	wires   chan io.ReadWriteCloser
	current io.Closer // guarded by Conn.mu
}

// Accept answers a Dialer's request. The caller has authenticated owner, and only the same owner can resume a connection.
// The result is nil unless the request opens a new one, which is aborted when lifetime ends.
func (s *Server) Accept(lifetime context.Context, w http.ResponseWriter, r *http.Request, owner string) *Conn {
	key := connKey{owner, cmp.Or(r.Header.Get(openHeader), r.Header.Get(resumeHeader))}
	isNew := r.Header.Get(openHeader) != ""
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

// add returns nil at a limit.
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

	c := &accepted{Conn: newConn(lifetime, s.Config, false), wires: make(chan io.ReadWriteCloser)}
	s.conns[key] = c
	context.AfterFunc(c.ctx, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.conns, key)
	})
	return c
}

func (s *Server) resume(w http.ResponseWriter, key connKey) {
	s.mu.Lock()
	c := s.conns[key]
	s.mu.Unlock()

	if c == nil {
		w.WriteHeader(http.StatusGone)
		return
	}

	if wire := c.switchTo(w); wire != nil {
		select {
		case c.wires <- wire:
		case <-c.ctx.Done():
			wire.Close()
		case <-time.After(MaxOutage): // a later request has won
			wire.Close()
		}
	}
}

// switchTo upgrades a request, or returns nil. It closes the previous wire, whose loss this end may not have noticed.
func (c *accepted) switchTo(w http.ResponseWriter) io.ReadWriteCloser {
	w.Header().Set("Connection", "Upgrade")
	w.Header().Set("Upgrade", protocol)
	w.WriteHeader(http.StatusSwitchingProtocols)
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return nil
	}

	var previous io.Closer
	if c.update(func() { previous, c.current = c.current, conn }); previous != nil {
		go previous.Close() // can block on a dead link
	}

	return struct {
		io.Reader
		io.WriteCloser
	}{io.MultiReader(io.LimitReader(buffered, int64(buffered.Reader.Buffered())), conn), conn}
}

func (c *accepted) awaitWire(ctx context.Context) (io.ReadWriteCloser, error) {
	select {
	case wire := <-c.wires:
		return wire, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// Serve answers the connection's requests with a new server, and returns when the connection has ended. Requests get the
// values of the connection's lifetime context.
func (c *Conn) Serve(server *http.Server) {
	server.BaseContext = func(net.Listener) context.Context { return c.ctx }
	_ = server.Serve(&listener{conn: c}) // fails at the second Accept, and keeps serving
	<-c.ctx.Done()
}

// listener has a single connection.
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
