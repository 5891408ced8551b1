package network

import (
	"errors"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"berth/runtime"
	"berth/runtime/runtimetest"
	"berth/test/support/tier"
)

// TestRoCEInterfaces checks that containers find each other on the card, as the kernel does for an RDMA connection, and
// that sockets can't use the card. test/vm checks RDMA itself.
func TestRoCEInterfaces(t *testing.T) {
	tier.Invariant(t)
	n := newNetworks(t, nil)
	var ranks []runtime.Attachment
	for _, id := range []string{"first", "second"} {
		attach(t, n, id) // a changed spec replaces the attachment
		a, err := n.Attach(t.Context(), runtime.NetworkSpec{ID: id, Hostname: id, RoCEInterfaces: []string{"up0"}})
		if err != nil {
			t.Fatal(err)
		}
		ranks = append(ranks, a)
	}
	first, peer := ranks[0].NetNS, netip.MustParsePrefix(ranks[1].RoCERange).Addr().Next()
	if got, want := visibleAddresses(t, ranks[1].NetNS), []string{ranks[1].Address}; !slices.Equal(got, want) {
		t.Errorf("programs see the addresses %v, want %v", got, want)
	}
	if err := sendThroughCard(first, netip.MustParseAddr(internet)); !errors.Is(err, unix.EPERM) {
		t.Errorf("a packet to the LAN: %v", err)
	}
	if err := sendThroughCard(first, peer); !errors.Is(err, unix.EPERM) {
		t.Errorf("a packet to another container: %v", err)
	}

	// Without its own rules, the first container stands for any host of the LAN.
	if err := inNetNS(first, func() error { return command("nft", "delete", "table", "inet", "berth-roce") }); err != nil {
		t.Fatal(err)
	}
	var server net.PacketConn
	err := inNetNS(ranks[1].NetNS, func() (err error) {
		server, err = net.ListenPacket("udp6", "[::]:9")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	runtimetest.Eventually(t, "the first container knows the hardware address of the second", func() bool {
		return sendThroughCard(first, peer) == nil && hasNeighbour(first, peer)
	})
	if err := server.SetDeadline(time.Now().Add(refusalTimeout)); err != nil {
		t.Fatal(err)
	}
	if _, sender, err := server.ReadFrom(make([]byte, 1)); err == nil {
		t.Errorf("a packet from %s has arrived through the card", sender)
	}

	if _, err := n.Attach(t.Context(), runtime.NetworkSpec{ID: "third", RoCEInterfaces: []string{"missing0"}}); err == nil {
		t.Error("a container has an interface on a missing card")
	}
	if ids, err := n.List(t.Context()); err != nil || len(ids) != 2 {
		t.Errorf("the attachments are %v, %v", ids, err)
	}
}

// visibleAddresses returns the addresses that hostname -I prints.
func visibleAddresses(t *testing.T, ns string) (visible []string) {
	t.Helper()
	err := inNetNS(ns, func() error {
		addresses, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
		for _, a := range addresses {
			if !a.IP.IsLoopback() && !a.IP.IsLinkLocalUnicast() {
				visible = append(visible, a.IP.String())
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return visible
}

// sendThroughCard sends a packet from a socket that is bound to rdma0, which needs neither a route nor a capability.
func sendThroughCard(ns string, host netip.Addr) error {
	return inNetNS(ns, func() error {
		family, to := unix.AF_INET6, unix.Sockaddr(&unix.SockaddrInet6{Port: 9, Addr: host.As16()})
		if host.Is4() {
			family, to = unix.AF_INET, &unix.SockaddrInet4{Port: 9, Addr: host.As4()}
		}
		socket, err := unix.Socket(family, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			return err
		}
		defer unix.Close(socket)
		return errors.Join(unix.BindToDevice(socket, "rdma0"), unix.Sendto(socket, []byte("x"), 0, to))
	})
}

func hasNeighbour(ns string, address netip.Addr) (has bool) {
	_ = inNetNS(ns, func() error {
		neighbours, err := netlink.NeighList(0, netlink.FAMILY_V6)
		has = slices.ContainsFunc(neighbours, func(n netlink.Neigh) bool { return n.IP.Equal(address.AsSlice()) && len(n.HardwareAddr) > 0 })
		return err
	})
	return has
}
