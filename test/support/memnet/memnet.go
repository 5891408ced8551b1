// Package memnet is an in-memory network for tests in simulated time (testing/synctest). As with TCP, bytes arrive in
// order after a delay, and are held during a partition. Unlike TCP, there are no acknowledgments, so writes never block
// and a one-way partition doesn't affect the other direction.
package memnet

import (
	"cmp"
	"context"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"
)

const (
	// latency is the minimum one-way delay. A packet can take up to twice as long.
	latency = 100 * time.Microsecond
	// retransmission is the delay after a packet is first lost. It doubles with each further loss.
	retransmission = 200 * time.Millisecond
	// backlog is how many connections can be waiting for Accept.
	backlog = 1024
)

// Path is one direction between two hosts.
type Path struct{ From, To netip.Addr }

// Network connects simulated hosts, which are identified by IP address. Each node of a berth cluster runs on one of
// the hosts; see Place. All methods are safe for concurrent use.
type Network struct {
	// Seed determines the delays. A test should derive its own random choices from it too.
	Seed uint64

	// mu guards the fields below, and all listeners and connections. It is never held while waiting.
	mu        sync.Mutex
	random    *rand.Rand
	hosts     map[string]netip.Addr // the host of each node, keyed by node ID
	listeners map[netip.AddrPort]*listener
	conns     map[*conn]bool
	loss      map[Path]int // packet loss, in percent
	states    map[netip.Addr]State
	received  map[netip.Addr]int // bytes sent to each host so far
	lost      int                // number of packets lost so far
	lastPort  uint16             // counter for ephemeral ports
}

// New returns an empty network whose random delays and losses are derived from seed.
func New(seed uint64) *Network {
	return &Network{
		Seed:      seed,
		random:    rand.New(rand.NewPCG(seed, 0)),
		hosts:     map[string]netip.Addr{},
		listeners: map[netip.AddrPort]*listener{},
		conns:     map[*conn]bool{},
		loss:      map[Path]int{},
		received:  map[netip.Addr]int{},
		states:    map[netip.Addr]State{},
	}
}

// Place sets the host that a node's outgoing connections come from. The default is 127.0.0.1.
func (n *Network) Place(node string, host netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.hosts[node] = host
}

// Drop makes the given paths lose a percentage of their packets until Heal is called. Lost packets arrive late, as if
// retransmitted. At 100 percent, a path is cut and nothing gets through.
func (n *Network) Drop(percent int, paths ...Path) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, p := range paths {
		n.loss[p] = percent
	}
	n.wakeReaders()
}

// Heal undoes all calls to Drop.
func (n *Network) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.loss)
	n.wakeReaders()
}

// Lost returns how many packets have been lost or sent on a cut path so far.
func (n *Network) Lost() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.lost
}

// Received returns how many bytes have been sent to a host so far.
func (n *Network) Received(host netip.Addr) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.received[host]
}

func (n *Network) wakeReaders() {
	for c := range n.conns {
		c.wake()
	}
}

// State determines how a host responds to its peers.
type State int

// The states of a host.
const (
	Up   State = iota
	Down       // its process was killed, so connections are closed and refused
	Off        // it has no power, so peers get no response until its state changes
)

// SetState changes the state of a host. Any state but Up closes the host's end of its connections. Heal doesn't undo
// SetState.
func (n *Network) SetState(host netip.Addr, s State) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.states[host] = s
	for c := range n.conns {
		if s != Up && c.local.Addr() == host {
			c.close()
		}
		c.wake()
	}
}

// delay returns how long the next packet takes on a path, and counts any losses in n.lost. If the path is cut, the
// delay doesn't include the time until it heals.
func (n *Network) delay(p Path) time.Duration {
	d := latency + time.Duration(n.random.Int64N(int64(latency)))
	if n.isCut(p) {
		n.lost++
		return d
	}

	// Each time the packet is lost, it is retransmitted with exponential backoff.
	for backoff := retransmission; backoff < time.Minute; backoff *= 2 {
		roll := n.random.IntN(100)
		if roll >= n.loss[p] {
			break
		}
		n.lost++
		d += backoff
	}
	return d
}

// isCut reports whether no packets can get through on a path.
func (n *Network) isCut(p Path) bool {
	return n.loss[p] == 100 || n.states[p.From] == Off || n.states[p.To] == Off
}

// freePort returns the next ephemeral port, which is 32768 or higher.
func (n *Network) freePort(host netip.Addr) netip.AddrPort {
	n.lastPort++
	return netip.AddrPortFrom(host, n.lastPort|1<<15)
}

// callError wraps err the way package net does for a failed system call.
func callError(call string, err error) error {
	return &net.OpError{Op: call, Net: "tcp", Err: os.NewSyscallError(call, err)}
}

// Listen listens on an address of the form IP:PORT. Port 0 picks a free port.
func (n *Network) Listen(address string) (net.Listener, error) {
	at, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}

	n.mu.Lock()
	defer n.mu.Unlock()

	if at.Port() == 0 {
		at = n.freePort(at.Addr())
	}
	if n.listeners[at] != nil {
		return nil, callError("bind", syscall.EADDRINUSE)
	}

	n.listeners[at] = &listener{n: n, at: at, waiting: make(chan *conn, backlog)}
	return n.listeners[at], nil
}

// Dial connects the node with the given ID to IP:PORT. If the path is cut, it retries every second until ctx is done.
func (n *Network) Dial(ctx context.Context, node, address string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}

	// Convert an IPv4-mapped IPv6 address to plain IPv4.
	to = netip.AddrPortFrom(to.Addr().Unmap(), to.Port())

	wait := 2 * latency // the first attempt takes a round trip
	for {
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: ctx.Err()}
		}

		c, err := n.connect(node, to)
		if c != nil || err != nil {
			return c, err
		}
		wait = time.Second // the attempt got no response
	}
}

// connect makes one connection attempt. It returns nil, nil if the attempt gets no response, because the path is cut in
// either direction. If the dialing host isn't up itself, the attempt is refused instead.
func (n *Network) connect(node string, to netip.AddrPort) (net.Conn, error) {
	n.mu.Lock()
	defer n.mu.Unlock()

	from := cmp.Or(n.hosts[node], netip.AddrFrom4([4]byte{127, 0, 0, 1}))
	cut := n.isCut(Path{from, to.Addr()}) || n.isCut(Path{to.Addr(), from})
	if n.states[from] == Up && cut {
		n.lost++
		return nil, nil
	}

	l := n.listeners[to]
	bothUp := n.states[from] == Up && n.states[to.Addr()] == Up
	if l == nil || !bothUp || len(l.waiting) == backlog {
		return nil, callError("connect", syscall.ECONNREFUSED)
	}

	client := &conn{n: n, local: n.freePort(from)}
	client.peer = &conn{n: n, local: to, peer: client}
	n.conns[client] = true
	n.conns[client.peer] = true
	l.waiting <- client.peer
	return client, nil
}

// listener implements net.Listener for a Network.
type listener struct {
	n       *Network
	at      netip.AddrPort
	waiting chan *conn // the server's ends of the connections that haven't been accepted yet
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.at) }

func (l *listener) Accept() (net.Conn, error) {
	if c, ok := <-l.waiting; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (l *listener) Close() error {
	l.n.mu.Lock()
	defer l.n.mu.Unlock()
	if l.n.listeners[l.at] != l {
		return net.ErrClosed // an earlier call to Close has unregistered l
	}

	delete(l.n.listeners, l.at)
	close(l.waiting)
	for c := range l.waiting {
		c.close()
	}
	return nil
}
