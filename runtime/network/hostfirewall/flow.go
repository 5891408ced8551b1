package hostfirewall

import (
	"fmt"
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"
)

// Flow is a new connection that has to get through the host's firewall.
type Flow struct {
	protocol string // "tcp" or "udp"
	port     int
	from     endpoint
	to       *endpoint // nil if the connection is to the host itself
}

// An endpoint is a machine or a container, as the host sees it.
type endpoint struct {
	address netip.Addr
	link    string     // the host's interface that leads to it
	local   netip.Addr // the host's address on that interface
}

// Internet stands for any machine beyond the host's default route. The address is reserved for documentation.
var Internet = netip.MustParseAddr("203.0.113.113")

// Incoming returns a connection from another machine to a port of the host. It returns false if there is nothing to
// test, because peer isn't an IPv4 address, is the host itself, or has no route.
func Incoming(protocol string, port int, peer netip.Addr) (Flow, bool) {
	from, ok := findEndpoint(peer)
	return Flow{protocol: protocol, port: port, from: from}, ok
}

// Outgoing returns an HTTPS connection to the internet from a container in subnet. It returns false if the host has no
// default route.
func Outgoing(bridge string, subnet netip.Prefix) (Flow, bool) {
	gateway := subnet.Masked().Addr().Next()
	container := endpoint{address: gateway.Next(), link: bridge, local: gateway}
	to, ok := findEndpoint(Internet)
	return Flow{protocol: "tcp", port: 443, from: container, to: &to}, ok
}

// isIncoming reports whether the connection is to the host itself, and not from a container to the internet.
func (f Flow) isIncoming() bool { return f.to == nil }

// Peer returns the address that the connection comes from.
func (f Flow) Peer() netip.Addr { return f.from.address }

// Port returns the port as firewalls write it, such as "7181/tcp".
func (f Flow) Port() string { return fmt.Sprintf("%d/%s", f.port, f.protocol) }

// findEndpoint looks up the host's route to another machine.
func findEndpoint(address netip.Addr) (endpoint, bool) {
	if !address.Is4() {
		return endpoint{}, false
	}

	routes, err := netlink.RouteGet(address.AsSlice())
	if err != nil || len(routes) == 0 {
		return endpoint{}, false
	}
	link, err := net.InterfaceByIndex(routes[0].LinkIndex)
	if err != nil || link.Flags&net.FlagLoopback != 0 {
		return endpoint{}, false
	}

	local, ok := netip.AddrFromSlice(routes[0].Src)
	return endpoint{address: address, link: link.Name, local: local.Unmap()}, ok
}

// Neighbor returns the address of an imaginary machine on the same network as local, which is one of the host's
// addresses. If there is no such network, it returns Internet.
func Neighbor(local netip.Addr) netip.Addr {
	addresses, _ := net.InterfaceAddrs() // after an error, no network is found
	for _, address := range addresses {
		network, err := netip.ParsePrefix(address.String())
		if err != nil || network.Addr() != local {
			continue
		}
		if member, ok := Member(network); ok {
			return member
		}
	}
	return Internet
}

// Member returns an address in network that isn't the host's, or false if there is none.
func Member(network netip.Prefix) (netip.Addr, bool) {
	// Prefer the second host to the first, which is usually a router. The network's own address is the last resort.
	base := network.Masked().Addr()
	for _, address := range []netip.Addr{base.Next().Next(), base.Next(), base} {
		if _, ok := findEndpoint(address); ok && network.Contains(address) {
			return address, true
		}
	}
	return netip.Addr{}, false
}
