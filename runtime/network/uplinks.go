package network

import (
	"errors"
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// The firewall lets containers send only through interfaces that lead to other hosts: physical interfaces, those with a
// kind in lanKinds, and uplinks. An interface's kind is the type given to "ip link add".

// lanKinds lists the kinds of virtual interface that lead to a physical network. Physical interfaces have no kind. All
// other kinds lead to containers or virtual machines on this host (bridge, veth, tun) or to a VPN (wireguard, tun).
var lanKinds = []string{"bond", "hsr", "ipoib", "ipvlan", "macsec", "macvlan", "team", "vlan"}

// uplinks returns the sorted names of the interfaces that lead to other hosts regardless of their kind. An uplink
// either has a default route, or has a port that leads to a physical network. The second case covers the many hosts
// that have their address on a bridge.
func uplinks() ([]string, error) {
	links, err := listLinks()
	if err != nil {
		return nil, err
	}

	routes, err := allRoutes()
	if err != nil {
		return nil, fmt.Errorf("list routes: %w", err)
	}

	isUplink := map[int]bool{} // keyed by interface index
	for _, link := range links {
		master := link.Attrs().MasterIndex
		leadsToLAN := link.Type() == "device" || slices.Contains(lanKinds, link.Type())
		if master != 0 && leadsToLAN {
			isUplink[master] = true
		}
	}

	for _, route := range routes {
		// A /1 counts as a default route, because some full-tunnel VPNs use two routes that each cover half of all
		// addresses.
		defaultRoute := route.Type == unix.RTN_UNICAST && prefixLength(route) <= 1
		if !defaultRoute {
			continue
		}
		isUplink[route.LinkIndex] = true
		for _, hop := range route.MultiPath {
			isUplink[hop.LinkIndex] = true
		}
	}

	var names []string
	for _, link := range links {
		if isUplink[link.Attrs().Index] {
			names = append(names, link.Attrs().Name)
		}
	}

	slices.Sort(names)
	return names, nil
}

// exceptionsToKinds returns the sorted names of the interfaces whose kind doesn't tell whether they're on a physical
// network. physical has the bridges that hold a NIC, and the veth that stands in for the NIC of a host that's itself a
// container. virtual has interfaces such as a VLAN on a bridge of virtual machines.
func exceptionsToKinds() (physical, virtual []string, err error) {
	uplinkNames, err := uplinks()
	if err != nil {
		return nil, nil, err
	}
	links, err := listLinks()
	if err != nil {
		return nil, nil, err
	}

	isVirtual := map[int]bool{} // keyed by interface index
	for _, link := range links {
		attrs := link.Attrs()
		switch kind := link.Type(); {
		case kind == "device" || slices.Contains(lanKinds, kind):
		case kind == "dsa": // a port of a built-in switch
			physical = append(physical, attrs.Name)
		case slices.Contains([]string{"bridge", "openvswitch", "veth"}, kind) && slices.Contains(uplinkNames, attrs.Name):
			physical = append(physical, attrs.Name)
		case kind != "veth": // there's no telling where a veth leads, so a VLAN on one is judged by its own kind
			isVirtual[attrs.Index] = true // including a VPN that has the default route
		}
	}

	for _, link := range links {
		attrs := link.Attrs()
		hasLocalParent := slices.Contains(lanKinds, link.Type()) && attrs.NetNsID < 0
		if hasLocalParent && isVirtual[attrs.ParentIndex] {
			virtual = append(virtual, attrs.Name)
		}
	}

	slices.Sort(physical)
	slices.Sort(virtual)
	return physical, virtual, nil
}

// allRoutes returns the IPv4 and IPv6 routes from all routing tables. It retries if a concurrent change interrupts the
// netlink dump.
func allRoutes() (routes []netlink.Route, err error) {
	const attempts = 5

	anyTable := &netlink.Route{Table: unix.RT_TABLE_UNSPEC}
	for range attempts {
		routes, err = netlink.RouteListFiltered(netlink.FAMILY_ALL, anyTable, netlink.RT_FILTER_TABLE)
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
