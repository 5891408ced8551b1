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
	// maxAnonymous limits the total number of anonymous connections.
	maxAnonymous = 2048
	// anonymousTimeout is how long an anonymous client has to send its first request. The timeout restarts with each
	// request, and then covers sending the body and reading the response.
	anonymousTimeout = 30 * time.Second
	// clientDivisor limits one client to a quarter of the connections. All anonymous connections from one address
	// count as one client.
	clientDivisor = 4
	// MaxPerAddress limits the number of anonymous connections from one address.
	MaxPerAddress = maxAnonymous / clientDivisor
)

// Limiter limits the connections to a port. Every connection is anonymous until Conn.SetClient is called. At the limit,
// a new connection evicts the one that has been idle longest. A client that has used up its own share can only evict
// its own connections, and an anonymous client never evicts an authenticated one.
//
// A client goes by a list of names, from the broadest to the narrowest, and its connections count toward all of them.
// The first name's share is a quarter of the limit, and each later name gets half as much as the one before. With a
// limit of 800 and the names [workspace, user], the workspace can have 200 connections, and the user 100. An anonymous
// client has just one name (see NameOfAddress).
//
// All methods are safe for concurrent use.
type Limiter struct {
	mu            sync.Mutex
	anonymous     pool
	authenticated pool
	closed        bool
}

// New returns a limiter that allows maxAuthenticated authenticated connections, or any number if it's 0.
func New(maxAuthenticated int) *Limiter {
	return &Limiter{anonymous: newPool(maxAnonymous), authenticated: newPool(maxAuthenticated)}
}

// Add counts a new connection until it is closed. It returns nil if the limiter is closed.
func (l *Limiter) Add(conn net.Conn) *Conn { return l.add(conn, conn.RemoteAddr().String()) }

// add is like Add, but takes the client's address explicitly.
func (l *Limiter) add(conn net.Conn, remote string) *Conn {
	c := &Conn{Conn: conn, limiter: l, address: NameOfAddress(remote)}
	if !l.move(c, &l.anonymous, c.address) {
		conn.Close()
		return nil
	}
	return c
}

// Listen wraps a listener so that the connections it accepts are counted.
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

// move moves c to the target pool, where it counts toward each of the given client names. If target is nil, move stops
// counting c. If the pool is full, move returns false and leaves c where it was.
func (l *Limiter) move(c *Conn, target *pool, clients ...string) bool {
	evicted, ok := l.exchange(c, target, clients)
	if evicted != nil {
		evicted.Conn.Close()
	}
	return ok
}

// exchange is the part of move that runs under the lock. It returns the evicted connection for move to close.
func (l *Limiter) exchange(c *Conn, target *pool, clients []string) (evicted *Conn, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if target == nil {
		c.leavePool()
		return nil, true
	}
	if target == &l.anonymous && l.closed {
		return nil, false
	}

	needed := c.weight()
	if c.pool == target && slices.Equal(c.clients, clients) {
		needed = 0 // the pool already counts the connection
	}

	evicted, ok = target.freeSlots(clients, needed)
	if !ok {
		return nil, false
	}
	if evicted == c { // c has taken its own old slot, under other names, so it must stay open
		evicted = nil
	}

	c.leavePool()
	target.add(c, clients)
	c.busy = target == &l.authenticated // a client authenticates during a request, so it's waiting for a response
	if target == &l.anonymous {
		c.startTimer()
	}
	return evicted, true
}

// pool is a set of connections that share a limit. It's guarded by Limiter.mu.
type pool struct {
	// max is the number of slots, which limits size. Zero means unlimited.
	max int
	// conns holds *Conn values, least recently used first.
	conns list.List
	// size is the number of slots in use. A connection takes one slot per request in flight, and at least one.
	size int
	// clients is the number of slots that each client uses, keyed by name.
	clients map[string]int
}

func newPool(limit int) pool { return pool{max: limit, clients: map[string]int{}} }

// count adds delta slots, which may be negative, to the totals of the pool and of each client.
func (p *pool) count(clients []string, delta int) {
	p.size += delta
	for _, client := range clients {
		p.clients[client] += delta
		if p.clients[client] == 0 {
			delete(p.clients, client)
		}
	}
}

// freeSlots makes room for the client with the given names to take needed more slots. If it has to evict an idle
// connection, it returns that connection, and the caller must close it. ok is false if every connection that could be
// evicted is busy.
func (p *pool) freeSlots(clients []string, needed int) (evicted *Conn, ok bool) {
	if p.max == 0 {
		return nil, true
	}

	atLimit := p.nameAtLimit(clients, needed)
	if atLimit == "" && p.size+needed <= p.max {
		return nil, true
	}

	// A client that is at its limit can only evict its own connections.
	for e := p.conns.Front(); e != nil; e = e.Next() {
		c := e.Value.(*Conn)
		if c.busy {
			continue
		}
		if atLimit == "" || slices.Contains(c.clients, atLimit) {
			c.leavePool()
			return c, true
		}
	}
	return nil, false
}

// nameAtLimit returns the narrowest of a client's names whose share (see Limiter) has no room for needed more slots. It
// returns "" if they all have room.
func (p *pool) nameAtLimit(names []string, needed int) (atLimit string) {
	share := p.max / clientDivisor
	for _, name := range names {
		if p.clients[name]+needed > max(1, share) {
			atLimit = name
		}
		share /= 2
	}
	return atLimit
}

func (p *pool) add(c *Conn, clients []string) {
	p.count(clients, c.weight())
	c.pool = p
	c.clients = clients
	c.element = p.conns.PushBack(c)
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
