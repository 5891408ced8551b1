package hostfirewall

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	goruntime "runtime"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
)

const (
	// attemptTimeout is how long to wait for a packet. It never leaves the kernel, so it arrives at once or not at all.
	attemptTimeout = 400 * time.Millisecond
	// warmUpAttempts allows for the second or so that a new interface can take to start carrying packets.
	warmUpAttempts = 25
	// probeAttempts allows for one attempt to time out because the machine is busy.
	probeAttempts = 2
)

// Blocks reports whether the rules keep a connection from being made.
func (r Ruleset) Blocks(ctx context.Context, f Flow) (bool, error) {
	var sets string
	if strings.Contains(r.text, "--match-set") {
		var err error
		if sets, err = run(ctx, "", "ipset", "save"); err != nil {
			return false, err
		}
	}

	var s sandbox
	defer s.close()
	if err := s.build(f, r.text); err != nil {
		return false, fmt.Errorf("create a test network: %w", err)
	}

	// Connect without the rules first. After that, a failure can only be due to them.
	if err := s.connect(ctx, f, warmUpAttempts); err != nil {
		return false, fmt.Errorf("connect in the test network: %w", err)
	}
	if err := within(s.host, func() error { return r.load(ctx, sets) }); err != nil {
		return false, fmt.Errorf("copy the rules: %w", err)
	}

	blocked := s.connect(ctx, f, probeAttempts) != nil
	return blocked, ctx.Err()
}

// A sandbox imitates the host and both ends of a Flow, with network namespaces that have no connection to the real one.
type sandbox struct {
	host, client, server netns.NsHandle
	target               string   // the address that the client connects to
	inbox                net.Conn // the server's socket for a UDP flow
	resources            []io.Closer
}

func (s *sandbox) close() {
	for _, resource := range s.resources {
		_ = resource.Close() // nothing was written that could be lost
	}
}

// build creates the namespaces, and starts listening. rules is the text of the rules that will be loaded.
func (s *sandbox) build(f Flow, rules string) (err error) {
	if s.host, err = s.newNamespace(); err != nil {
		return err
	}
	if s.client, err = s.attach(f.from); err != nil {
		return err
	}

	s.server = s.host
	address := f.from.local
	if !f.isIncoming() {
		if s.server, err = s.attach(*f.to); err != nil {
			return err
		}
		address = f.to.address
	}
	s.target = net.JoinHostPort(address.String(), fmt.Sprint(f.port))

	interfaces, err := net.Interfaces()
	if err != nil {
		return err
	}
	if err := within(s.host, func() error { return prepareHost(interfaces, rules) }); err != nil {
		return err
	}
	return within(s.server, func() error { return s.listen(f.protocol) })
}

// prepareHost turns on forwarding, and creates the real host's interfaces that rules mention, because nft refuses some
// rules for an interface that doesn't exist.
func prepareHost(interfaces []net.Interface, rules string) error {
	for _, i := range interfaces {
		if !strings.Contains(rules, i.Name) {
			continue
		}
		err := netlink.LinkAdd(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: i.Name}})
		if err != nil && !errors.Is(err, os.ErrExist) {
			return fmt.Errorf("create interface %s: %w", i.Name, err)
		}
	}
	return os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0o600)
}

func (s *sandbox) newNamespace() (ns netns.NsHandle, err error) {
	err = onOwnThread(func() (err error) {
		ns, err = netns.New()
		return err
	})
	if err != nil {
		return ns, err
	}
	s.resources = append(s.resources, &ns)
	return ns, nil
}

// attach creates a namespace for an endpoint, and connects it to the sandbox's host.
func (s *sandbox) attach(e endpoint) (netns.NsHandle, error) {
	ns, err := s.newNamespace()
	if err != nil {
		return ns, err
	}

	const farEnd = "probe"
	err = within(s.host, func() error {
		pair := &netlink.Veth{LinkAttrs: netlink.NewLinkAttrs(), PeerName: farEnd, PeerNamespace: netlink.NsFd(ns)}
		pair.Name = e.link
		if err := netlink.LinkAdd(pair); err != nil {
			return err
		}
		return configure(e.link, e.local, e.address)
	})
	if err != nil {
		return ns, err
	}

	return ns, within(ns, func() error {
		if err := configure(farEnd, e.address, e.local); err != nil {
			return err
		}
		return netlink.RouteAdd(&netlink.Route{Gw: e.local.AsSlice()})
	})
}

// configure brings up one end of a point-to-point link.
func configure(name string, own, other netip.Addr) error {
	link, err := netlink.LinkByName(name)
	if err != nil {
		return err
	}

	address := &netlink.Addr{IPNet: netlink.NewIPNet(own.AsSlice()), Peer: netlink.NewIPNet(other.AsSlice())}
	if err := netlink.AddrAdd(link, address); err != nil {
		return err
	}
	return netlink.LinkSetUp(link)
}

func (s *sandbox) listen(protocol string) error {
	if protocol == "udp" {
		inbox, err := net.ListenUDP("udp4", net.UDPAddrFromAddrPort(netip.MustParseAddrPort(s.target)))
		if err != nil {
			return err
		}
		s.inbox = inbox
		s.resources = append(s.resources, inbox)
		return nil
	}

	// The kernel completes handshakes on its own, so nothing has to accept the connections.
	listener, err := net.Listen("tcp4", s.target)
	if err != nil {
		return err
	}
	s.resources = append(s.resources, listener)
	return nil
}

// connect returns nil if one of the attempts gets through to the server.
func (s *sandbox) connect(ctx context.Context, f Flow, attempts int) (err error) {
	for attempt := range attempts {
		// The text tells this attempt's datagram from a late one that was sent before the rules were loaded. The calls
		// before and after loading them differ in their number of attempts.
		text := fmt.Sprint(attempts, attempt)
		err = within(s.client, func() error { return s.connectOnce(ctx, f.protocol, text) })
		if err == nil || ctx.Err() != nil {
			break
		}
	}
	return err
}

func (s *sandbox) connectOnce(ctx context.Context, protocol, text string) error {
	dialer := net.Dialer{Timeout: attemptTimeout}
	conn, err := dialer.DialContext(ctx, protocol+"4", s.target)
	if err != nil {
		return err
	}
	defer conn.Close()

	// For TCP, the handshake is proof enough. For UDP, a datagram has to arrive.
	if s.inbox == nil {
		return nil
	}

	if _, err := io.WriteString(conn, text); err != nil {
		return err
	}
	if err := s.inbox.SetReadDeadline(time.Now().Add(attemptTimeout)); err != nil {
		return err
	}
	received := make([]byte, 16)
	for {
		n, err := s.inbox.Read(received)
		if err != nil || string(received[:n]) == text {
			return err
		}
	}
}

// within calls work in a network namespace. Sockets and programs that work creates belong to that namespace.
func within(ns netns.NsHandle, work func() error) error {
	return onOwnThread(func() error {
		if err := netns.Set(ns); err != nil {
			return err
		}
		return work()
	})
}

// onOwnThread calls work on a thread that's discarded afterward, so that work can change the thread's namespace.
func onOwnThread(work func() error) error {
	done := make(chan error)
	go func() {
		goruntime.LockOSThread() // never unlocked, so the thread ends with the goroutine
		done <- work()
	}()
	return <-done
}
