package connlimit

import (
	"net"
	"net/http"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"berth/test/support/tier"
)

// testConn is a connection from an address.
type testConn struct {
	net.Conn
	from   string
	closed atomic.Bool
}

func (c *testConn) RemoteAddr() net.Addr { return testAddr(c.from) }
func (c *testConn) Close() error         { c.closed.Store(true); return nil }

type testAddr string

func (testAddr) Network() string  { return "tcp" }
func (a testAddr) String() string { return string(a) }

func connect(l *Limiter, from string) (*Conn, *testConn) {
	raw := &testConn{from: from + ":1"}
	return l.Add(raw), raw
}

// An address can fill its own part of the places, and not those of others.
func TestUnauthenticatedClientsOfOneAddress(t *testing.T) {
	l := New(0)
	_, other := connect(l, "192.0.2.1")
	_, oldest := connect(l, "192.0.2.2")
	_, second := connect(l, "192.0.2.2")
	for range MaxPerAddress - 2 {
		connect(l, "192.0.2.2")
	}
	if oldest.closed.Load() {
		t.Fatalf("with %d connections the oldest is closed", MaxPerAddress)
	}
	connect(l, "192.0.2.2")
	if !oldest.closed.Load() || second.closed.Load() || other.closed.Load() {
		t.Errorf("one more has closed the oldest %v, the second %v, that of another address %v", oldest.closed.Load(), second.closed.Load(), other.closed.Load())
	}
}

func TestUnauthenticatedClientsOfManyAddresses(t *testing.T) {
	l := New(0)
	c, known := connect(l, "192.0.2.1")
	if !c.SetClient("ann") {
		t.Fatal("ann has no place")
	}
	_, oldest := connect(l, "192.0.2.1")
	for i := range maxAnonymous - 1 {
		connect(l, "10.0."+strconv.Itoa(i/250)+"."+strconv.Itoa(i%250))
	}
	if oldest.closed.Load() {
		t.Fatalf("with %d strangers the oldest is closed", maxAnonymous)
	}
	connect(l, "198.51.100.1")
	if !oldest.closed.Load() || known.closed.Load() {
		t.Errorf("one more has closed the oldest %v, and the connection of a known caller %v", oldest.closed.Load(), known.closed.Load())
	}
}

func TestKnownCallers(t *testing.T) {
	l := New(8) // two for each caller
	identify := func(name string) (*Conn, *testConn, bool) {
		c, raw := connect(l, "192.0.2.1")
		return c, raw, c.SetClient(name)
	}
	first, firstRaw, _ := identify("ann")
	_, secondRaw, _ := identify("ann")
	if _, _, ok := identify("ann"); ok || firstRaw.closed.Load() || secondRaw.closed.Load() {
		t.Errorf("a third request at a time: %v, it has closed others: %v %v", ok, firstRaw.closed.Load(), secondRaw.closed.Load())
	}
	first.onStateChange(http.StateIdle)
	if _, _, ok := identify("ann"); !ok || !firstRaw.closed.Load() || secondRaw.closed.Load() {
		t.Errorf("with an idle connection: %v, closed: %v %v", ok, firstRaw.closed.Load(), secondRaw.closed.Load())
	}
	for _, name := range []string{"bob", "carl", "dora"} {
		for range 2 {
			if _, _, ok := identify(name); !ok {
				t.Errorf("%s has no place beside ann", name)
			}
		}
	}
	last, lastRaw, ok := identify("eve")
	if ok || lastRaw.closed.Load() {
		t.Errorf("a ninth request: %v, closed %v", ok, lastRaw.closed.Load())
	}
	secondRaw.Close()
	if l.authenticated.conns.Front().Value.(*Conn).Close(); !last.SetClient("eve") {
		t.Error("a closed connection still has its place")
	}
}

// A caller with two names has half of what all callers with the first name have.
func TestPartsOfACaller(t *testing.T) {
	l := New(32) // eight for the group, four for each part
	open := func(names ...string) (n int) {
		for range 32 {
			if c, _ := connect(l, "192.0.2.1"); c.SetClient(names...) {
				n++
			}
		}
		return n
	}
	for _, step := range []struct {
		names []string
		want  int
	}{{[]string{"team", "ann in team"}, 4}, {[]string{"team", "bob in team"}, 4}, {[]string{"team", "carl in team"}, 0}, {[]string{"ann"}, 8}} {
		if n := open(step.names...); n != step.want {
			t.Errorf("%v has %d connections, want %d", step.names, n, step.want)
		}
	}
}

// An HTTP/2 connection counts as a connection for each request that is being handled.
func TestRequestsOfOneConnection(t *testing.T) {
	tier.Invariant(t)
	l := New(16) // four for each caller
	c, _ := connect(l, "192.0.2.1")
	for i := range 5 {
		c.countRequest(1)
		if ok := c.SetClient("ann"); ok != (i < 4) {
			t.Errorf("request %d: %v", i+1, ok)
		}
	}
	c.countRequest(-1)
	other, _ := connect(l, "192.0.2.1")
	if other.SetClient("ann") || !other.SetClient("bob") {
		t.Error("ann has a place beside four requests, or bob has none")
	}
	c.countRequest(-1)
	if !other.SetClient("ann") {
		t.Error("ann has no place after the end of a request")
	}
	c.Close()
	other.Close()
	if l.authenticated.size != 0 || len(l.authenticated.clients) != 0 {
		t.Errorf("after the end of all connections: %d, %v", l.authenticated.size, l.authenticated.clients)
	}
}

// A stranger has 30 seconds for each request; idle time doesn't count.
func TestUnauthenticatedClientTimeout(t *testing.T) {
	for name, test := range map[string]struct {
		after func(*Conn)
		want  bool // closed
	}{
		"sends nothing":           {func(*Conn) {}, true},
		"is a node":               {func(c *Conn) { c.StopCounting() }, false},
		"is known":                {func(c *Conn) { c.SetClient("ann") }, false},
		"isn't known after all":   {func(c *Conn) { c.SetClient("ann"); c.ClearClient() }, true},
		"has got the answer":      {func(c *Conn) { c.onStateChange(http.StateIdle) }, false},
		"sends another body":      {func(c *Conn) { c.onStateChange(http.StateIdle); c.onStateChange(http.StateActive) }, true},
		"is known, sends another": {func(c *Conn) { c.SetClient("ann"); c.onStateChange(http.StateActive) }, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, raw := connect(New(0), "192.0.2.1")
			time.Sleep(anonymousTimeout - 1)
			synctest.Wait()
			if raw.closed.Load() {
				t.Errorf("%s: closed before the timeout", name)
			}
			test.after(c)
			time.Sleep(anonymousTimeout)
			synctest.Wait()
			if raw.closed.Load() != test.want {
				t.Errorf("%s: closed %v, want %v", name, raw.closed.Load(), test.want)
			}
		})
	}
}

func TestClose(t *testing.T) {
	l := New(0)
	_, unauthenticated := connect(l, "192.0.2.1")
	c, known := connect(l, "192.0.2.1")
	c.SetClient("ann")
	l.Close()
	if later, raw := connect(l, "192.0.2.1"); later != nil || !raw.closed.Load() || !unauthenticated.closed.Load() || known.closed.Load() {
		t.Errorf("a later connection %v, closed %v; a stranger's closed %v; a known caller's closed %v",
			later, raw.closed.Load(), unauthenticated.closed.Load(), known.closed.Load())
	}
}

func TestSourceOf(t *testing.T) {
	for remote, want := range map[string]string{
		"192.0.2.1:80": "address 192.0.2.1", "[::ffff:192.0.2.1]:80": "address ::ffff:192.0.2.1",
		"[2001:db8:1:2:3::4]:80": "network 2001:db8:1:2::/64", "@": "address ",
	} {
		if got := NameOfAddress(remote); got != want {
			t.Errorf("%s: %q, want %q", remote, got, want)
		}
	}
}
