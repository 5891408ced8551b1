// Package connlimit limits a port's open connections so that unauthenticated clients can't lock out others. A client is
// anonymous until it sends a request with valid credentials. Anonymous and authenticated connections have separate
// limits.
package connlimit

import (
	"container/list"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// maxAnonymous is the largest number of connections of anonymous clients.
	maxAnonymous = 2048
	// anonymousTimeout is how long an anonymous client may take for the first request, and for the body and
	// the answer of each request.
	anonymousTimeout = 30 * time.Second
	// clientDivisor limits one client to a quarter of the connections. All anonymous connections from one address
	// count as one client.
	clientDivisor = 4
	// MaxPerAddress is the largest number of anonymous connections from one address.
	MaxPerAddress = maxAnonymous / clientDivisor
)

// Limiter counts the connections of a port. Each connection begins as an anonymous connection, until SetClient. If
// there are too many connections, a new connection replaces the connection that has been unused for longest. A
// client with a quarter of all connections replaces only its own connections. An anonymous client never replaces a
// connection of an authenticated client. All methods are safe for concurrent use.
type Limiter struct {
	mu            sync.Mutex
	anonymous     pool
	authenticated pool
	closed        bool
}

// New returns a limiter for a port with at most maxAuthenticated connections of authenticated clients; 0: no limit.
func New(maxAuthenticated int) *Limiter {
	return &Limiter{anonymous: newPool(maxAnonymous), authenticated: newPool(maxAuthenticated)}
}

// Add counts a new connection until it is closed. It returns nil if the limiter is closed.
func (l *Limiter) Add(conn net.Conn) *Conn { return l.add(conn, conn.RemoteAddr().String()) }

// add is Add for a client at the address remote.
func (l *Limiter) add(conn net.Conn, remote string) *Conn {
	c := &Conn{Conn: conn, limiter: l, address: NameOfAddress(remote)}
	if !l.move(c, &l.anonymous, c.address) {
		conn.Close()
		return nil
	}
	return c
}

// Listen counts the connections of a listener.
func (l *Limiter) Listen(from net.Listener) net.Listener { return &listener{from, l} }

type listener struct {
	net.Listener
	limiter *Limiter
}

func (l *listener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if c := l.limiter.Add(conn); c != nil {
			return c, nil
		}
	}
}

// Close closes all anonymous connections, and makes the limiter refuse new connections.
func (l *Limiter) Close() {
	l.mu.Lock()
	l.closed = true
	var open []*Conn
	for e := l.anonymous.conns.Front(); e != nil; e = e.Next() {
		open = append(open, e.Value.(*Conn))
	}
	l.mu.Unlock()
	for _, c := range open {
		_ = c.Close()
	}
}

// move moves a connection to a pool; nil: the connection isn't counted any more. If the pool is full, move returns
// false, and the connection stays in its old pool.
func (l *Limiter) move(c *Conn, to *pool, clients ...string) bool {
	replaced, ok := l.exchange(c, to, clients)
	if replaced != nil {
		replaced.Conn.Close()
	}
	return ok
}

// exchange is move, but returns the replaced connection instead of closing it.
func (l *Limiter) exchange(c *Conn, to *pool, clients []string) (replaced *Conn, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if to == nil {
		c.leavePool()
		return nil, true
	}
	if to == &l.anonymous && l.closed {
		return nil, false
	}

	needed := c.weight()
	if c.pool == to && slices.Equal(c.clients, clients) {
		needed = 0 // the pool counts the connection already
	}
	if replaced, ok = to.makeRoom(clients, needed); !ok {
		return nil, false
	}

	if replaced == c { // the client of the connection has changed
		replaced = nil
	}

	c.leavePool()
	to.add(c, clients)
	c.busy = to == &l.authenticated
	if to == &l.anonymous {
		c.startTimer()
	}
	return replaced, true
}

// pool is a set of connections. The mutex of the limiter protects it.
type pool struct {
	max     int            // 0: no limit
	conns   list.List      // of *Conn, the longest unused first
	size    int            // sum of the weights of conns; a connection weighs its open requests, at least 1
	clients map[string]int // sum of the weights of the connections of each client, by name
}

func newPool(most int) pool { return pool{max: most, clients: map[string]int{}} }

// count adds to the number of connections of the pool and of some clients.
func (p *pool) count(clients []string, number int) {
	p.size += number
	for _, client := range clients {
		if p.clients[client] += number; p.clients[client] == 0 {
			delete(p.clients, client)
		}
	}
}

// makeRoom makes room for a number of new connections of a client. replaced is the idle connection that must be closed
// for the new connections; nil: there was room. ok is false if all connections of the pool, or all of the client, are busy.
func (p *pool) makeRoom(clients []string, needed int) (replaced *Conn, ok bool) {
	// clients has the names of one client, such as its workspace and then its user. Each name may have half as many
	// connections as the name before it.
	full, most := "", p.max/clientDivisor // full is a name at its limit
	for _, client := range clients {
		if p.clients[client]+needed > max(1, most) {
			full = client
		}
		most /= 2
	}

	if p.max == 0 || full == "" && p.size+needed <= p.max {
		return nil, true
	}

	for e := p.conns.Front(); e != nil; e = e.Next() {
		if c := e.Value.(*Conn); !c.busy && (full == "" || slices.Contains(c.clients, full)) {
			c.leavePool()
			return c, true
		}
	}
	return nil, false
}

func (p *pool) add(c *Conn, clients []string) {
	p.count(clients, c.weight())
	c.pool, c.clients, c.element = p, clients, p.conns.PushBack(c)
}

// NameOfAddress returns the name of an anonymous client: the IPv4 address, or the /64 network of an IPv6 address,
// because an IPv6 host has many addresses.
func NameOfAddress(remote string) string {
	host, _, _ := net.SplitHostPort(remote) // all clients without a valid address share one name
	address, err := netip.ParseAddr(host)
	if err == nil && address.Unmap().Is6() {
		if network, err := address.Prefix(64); err == nil {
			return "network " + network.String()
		}
	}
	return "address " + host
}
