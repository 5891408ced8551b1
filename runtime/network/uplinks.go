package network

import (
	"errors"
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// The firewall lets containers send only through interfaces that lead to other hosts: physical interfaces, lanKinds and
// uplinks. The kind of an interface is its type in "ip link add".

// lanKinds are the kinds of virtual interfaces that lead to a physical network. Physical interfaces
// have no kind. Behind all other kinds are containers and virtual machines of this host (bridge,
// veth, tun) or a VPN (wireguard, tun).
var lanKinds = []string{"bond", "hsr", "ipoib", "ipvlan", "macsec", "macvlan", "team", "vlan"}

// uplinks returns the sorted names of the interfaces that lead to other hosts whatever their kind is:
// interfaces with a default route, and interfaces, such as bridges, with a port that leads to a
// physical network. Many hosts have their addresses on bridges.
func uplinks() ([]string, error) {
	links, err := listLinks()
	if err != nil {
		return nil, err
	}

	routes, err := allRoutes()
	if err != nil {
		return nil, fmt.Errorf("list routes: %w", err)
	}

	indexes := map[int]bool{}
	for _, link := range links {
		if master := link.Attrs().MasterIndex; master != 0 && (link.Type() == "device" || slices.Contains(lanKinds, link.Type())) {
			indexes[master] = true
		}
	}

	for _, route := range routes {
		// Some VPNs for all traffic have two routes, for half of all addresses each.
		if route.Type != unix.RTN_UNICAST || prefixLength(route) > 1 {
			continue
		}
		indexes[route.LinkIndex] = true
		for _, hop := range route.MultiPath {
			indexes[hop.LinkIndex] = true
		}
	}

	var names []string
	for _, link := range links {
		if indexes[link.Attrs().Index] {
			names = append(names, link.Attrs().Name)
		}
	}

	slices.Sort(names)
	return names, nil
}

// allRoutes returns the routes of all tables. A change of the routes interrupts the netlink dump; then allRoutes tries
// again.
func allRoutes() (routes []netlink.Route, err error) {
	for range 5 {
		routes, err = netlink.RouteListFiltered(netlink.FAMILY_ALL, &netlink.Route{Table: unix.RT_TABLE_UNSPEC}, netlink.RT_FILTER_TABLE)
		if !errors.Is(err, netlink.ErrDumpInterrupted) {
			break
		}
	}
	return routes, err
}

func prefixLength(route netlink.Route) int {
	if route.Dst == nil {
		return 0
	}
	ones, _ := route.Dst.Mask.Size()
	return ones
}
