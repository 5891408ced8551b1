package registry

import (
	"errors"
	"net"
	"net/netip"
	"slices"

	"berth/runtime"
)

// errForbidden reports that a pull may not connect to an address. The error doesn't contain the address, and users get
// the same message as for a failed DNS lookup, so that a user can't learn what exists in the networks of this host.
var errForbidden = errors.New("an address that this pull may not reach")

// isPrivate reports whether an address isn't public, or belongs to a network of this host.
func isPrivate(ip netip.Addr) bool {
	ip = runtime.PlainAddress(ip)
	contains := func(network netip.Prefix) bool { return network.Contains(ip) }
	return !runtime.IsPublic(ip) || slices.ContainsFunc(hostNetworks(), contains)
}

// hostNetworks returns the networks of this host's interfaces.
func hostNetworks() []netip.Prefix {
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		return []netip.Prefix{netip.MustParsePrefix("0.0.0.0/0"), netip.MustParsePrefix("::/0")} // without the list, no address is known to be public
	}
	var networks []netip.Prefix
	for _, address := range addresses {
		if network, err := netip.ParsePrefix(address.String()); err == nil {
			networks = append(networks, network)
		}
	}
	return networks
}
