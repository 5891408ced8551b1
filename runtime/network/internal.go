package network

import (
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"berth/runtime"
)

// DenyList returns the networks that the operator has blocked, along with the exceptions.
func (n *Networks) DenyList() runtime.DenyList { return n.policy.Load().DenyList() }

// IsInternal reports whether the firewall keeps containers from an address even without network.deny. That's the case
// for reserved addresses, the host's own, and those behind a virtual interface, such as other containers'.
func (n *Networks) IsInternal(address netip.Addr) bool {
	if runtime.IsReserved(address) || address.IsUnspecified() {
		return true
	}

	routes, err := netlink.RouteGet(address.AsSlice())
	if err != nil || len(routes) == 0 {
		return false // without a route, the address isn't on this host
	}
	if routes[0].Type == unix.RTN_LOCAL {
		return true // one of the host's own addresses
	}

	link, err := netlink.LinkByIndex(routes[0].LinkIndex)
	if err != nil || link.Attrs().Name == n.bridge {
		return true
	}

	allowed := slices.ContainsFunc(n.policy.Load().allow, func(p netip.Prefix) bool { return p.Contains(address) })
	leadsToLAN := link.Type() == "device" || slices.Contains(lanKinds, link.Type()) // "device" is a physical interface
	if allowed || leadsToLAN {
		return false
	}

	// Any other virtual interface is internal, unless it's known to lead to other hosts.
	names, err := uplinks()
	return err != nil || !slices.Contains(names, link.Attrs().Name)
}
