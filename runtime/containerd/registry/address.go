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

// privateNetworks are networks without public hosts, in addition to those of netip.Addr.IsPrivate.
var privateNetworks = []netip.Prefix{
	netip.MustParsePrefix("100.64.0.0/10"), netip.MustParsePrefix("192.0.0.0/24"), netip.MustParsePrefix("198.18.0.0/15"),
	netip.MustParsePrefix("240.0.0.0/4"), netip.MustParsePrefix("64:ff9b:1::/48"), netip.MustParsePrefix("fec0::/10"),
}

// isPrivate reports whether an address isn't public, or belongs to a network of this host.
func isPrivate(ip netip.Addr) bool {
	ip = runtime.PlainAddress(ip)
	contains := func(network netip.Prefix) bool { return network.Contains(ip) }
	return ip.IsPrivate() || slices.ContainsFunc(privateNetworks, contains) || slices.ContainsFunc(hostNetworks(), contains)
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
