package network

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"berth/internal/durablefile"
	"berth/internal/message"
	"berth/runtime"
)

// A host's containers get their addresses from one subnet, which must not overlap any network that the host uses, such
// as a LAN or a VPN. Unless the operator has set the subnet, berthd chooses one. If an overlap appears later, berthd
// switches to another subnet as soon as no containers are running.

// candidateSubnets are tried in this order if Config.Subnet is empty.
var candidateSubnets = []string{
	"10.89.0.0/16",
	"10.189.0.0/16",
	"10.229.0.0/16",
	"172.27.0.0/16",
	"172.23.0.0/16",
	"192.168.208.0/20",
	"198.19.0.0/16", // reserved for benchmarks, so it's free even if a VPN claims every private range
}

// minNetworkBits is the shortest prefix that counts as a network. Anything wider is treated as a default route, because
// VPNs replace the default route with two halves.
const minNetworkBits = 8

// subnetFile returns the path of the file that stores the chosen subnet. Storing it keeps the choice stable even if
// berthd starts before a VPN does.
func (n *Networks) subnetFile() string { return n.dir + ".subnet" }

// parseSubnet parses a container subnet. ok is false unless it's an IPv4 network between /8 and /28.
func parseSubnet(text string) (subnet netip.Prefix, ok bool) {
	subnet, err := netip.ParsePrefix(text)
	if err != nil {
		return netip.Prefix{}, false
	}
	ok = subnet.Addr().Is4() && subnet.Bits() >= 8 && subnet.Bits() <= 28
	return subnet.Masked(), ok
}

// storedSubnet returns the most recently chosen subnet. If that's missing or unreadable, it returns the first
// candidate.
func (n *Networks) storedSubnet() netip.Prefix {
	text, _ := os.ReadFile(n.subnetFile())
	if subnet, ok := parseSubnet(strings.TrimSpace(string(text))); ok {
		return subnet
	}
	return netip.MustParsePrefix(candidateSubnets[0])
}

// Subnet returns the subnet that containers get their addresses from.
func (n *Networks) Subnet() netip.Prefix {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.subnet
}

func (n *Networks) setSubnet(subnet netip.Prefix) {
	n.subnet = subnet
	n.gateway = subnet.Addr().Next()
	n.lastAddress = netip.Addr{}
}

// usedNetwork is a network or address that this host needs for something other than its containers.
type usedNetwork struct {
	prefix netip.Prefix

	// route is the route to prefix, or nil if prefix is the address of a cluster or DNS server.
	route *netlink.Route
}

func (u usedNetwork) String() string {
	if u.route == nil {
		return u.prefix.Addr().String() + " (a cluster or DNS server)"
	}

	via := "a route"
	if link, err := netlink.LinkByIndex(u.route.LinkIndex); err == nil {
		via = link.Attrs().Name
	}
	if table := u.route.Table; table != unix.RT_TABLE_MAIN && table != unix.RT_TABLE_LOCAL {
		via += fmt.Sprintf(", routing table %d", table)
	}
	return fmt.Sprintf("%s (reached via %s)", u.prefix, via)
}

// usedNetworks returns the networks that the container subnet must avoid. The list starts with the destinations of the
// routes in all routing tables, widest first, except for routes through the bridge. The addresses of the cluster and
// DNS servers follow. If the routes can't be listed, usedNetworks returns the servers along with the error.
func (n *Networks) usedNetworks() (used []usedNetwork, err error) {
	bridge, err := findLink(n.bridge)
	if err != nil {
		return nil, err
	}

	routes, routesErr := listIPv4Routes()
	for _, route := range routes {
		bits := prefixLength(route)
		defaultRoute := bits < minNetworkBits
		// A route that doesn't deliver packets, such as a blackhole for unused addresses, isn't a network in use.
		delivers := route.Type == unix.RTN_UNICAST || route.Type == unix.RTN_LOCAL
		viaBridge := bridge != nil && route.LinkIndex == bridge.Attrs().Index
		if defaultRoute || !delivers || viaBridge {
			continue
		}

		if address, ok := netip.AddrFromSlice(route.Dst.IP.To4()); ok {
			used = append(used, usedNetwork{prefix: netip.PrefixFrom(address, bits), route: &route})
		}
	}
	slices.SortStableFunc(used, func(a, b usedNetwork) int { return a.prefix.Bits() - b.prefix.Bits() })

	servers := slices.Concat(n.servers, n.policy.Load().dns)
	for _, path := range n.resolvPaths {
		// Most hosts have only some of these files.
		raw, _ := os.ReadFile(path) // #nosec G304 -- fixed places
		_, nameServers := pickServers(string(raw), netip.Addr.Is4)
		servers = append(servers, nameServers...)
	}
	for _, address := range servers {
		used = append(used, usedNetwork{prefix: netip.PrefixFrom(address, address.BitLen())})
	}

	return used, routesErr
}

// listIPv4Routes returns the IPv4 routes from all routing tables, since Tailscale and wg-quick use their own. It
// retries if a concurrent change interrupts the netlink dump.
func listIPv4Routes() ([]netlink.Route, error) {
	anyTable := &netlink.Route{Table: unix.RT_TABLE_UNSPEC}
	for tries := 1; ; tries++ {
		routes, err := netlink.RouteListFiltered(netlink.FAMILY_V4, anyTable, netlink.RT_FILTER_TABLE)
		if err == nil {
			return routes, nil
		}
		if !errors.Is(err, netlink.ErrDumpInterrupted) || tries == maxDumpAttempts {
			return nil, fmt.Errorf("list routes: %w", err)
		}
	}
}

// overlapping returns the networks in used that overlap subnet.
func overlapping(used []usedNetwork, subnet netip.Prefix) []usedNetwork {
	return slices.DeleteFunc(slices.Clone(used), func(u usedNetwork) bool { return !u.prefix.Overlaps(subnet) })
}

// freeSubnet returns the first candidate that overlaps none of the used networks. ok is false if there is none, or if
// the operator has set the subnet.
func (n *Networks) freeSubnet(used []usedNetwork) (subnet netip.Prefix, ok bool) {
	if !n.choosesSubnet {
		return netip.Prefix{}, false
	}

	for _, text := range candidateSubnets {
		subnet = netip.MustParsePrefix(text)
		if len(overlapping(used, subnet)) == 0 {
			return subnet, true
		}
	}
	return netip.Prefix{}, false
}

// avoidOverlaps switches to a free subnet if the current one overlaps a used network. It doesn't switch if the operator
// has set the subnet or any container still has an address. It returns the overlaps that remain.
func (n *Networks) avoidOverlaps(records map[string]record) ([]usedNetwork, error) {
	used, err := n.usedNetworks()
	if err != nil {
		return nil, err
	}
	overlaps := overlapping(used, n.subnet)
	if len(overlaps) == 0 {
		return nil, nil
	}

	subnet, ok := n.freeSubnet(used)
	if !ok {
		return overlaps, nil
	}

	// Running containers can't be renumbered. Records without a namespace, which a reboot leaves behind, don't count.
	for id := range records {
		if isNetNS(n.nsPath(id)) {
			return overlaps, nil
		}
	}

	if err := n.saveSubnet(subnet); err != nil {
		return nil, fmt.Errorf("save new container subnet: %w", err)
	}
	n.log.Warn("changed container subnet to avoid an overlap",
		"subnet", subnet, "before", n.subnet, "overlapped_with", overlaps[0].String())
	n.setSubnet(subnet)
	return nil, nil
}

// saveSubnet writes subnet to disk for storedSubnet.
func (n *Networks) saveSubnet(subnet netip.Prefix) error {
	if err := os.MkdirAll(filepath.Dir(n.dir), 0o700); err != nil {
		return err
	}
	return durablefile.Write(n.subnetFile(), []byte(subnet.String()+"\n"))
}

// moveIdleBridge moves the bridge to another subnet if the current one overlaps a network that the host uses. The host
// must have no containers.
func (n *Networks) moveIdleBridge(ctx context.Context, records map[string]record) error {
	before := n.subnet
	if _, err := n.avoidOverlaps(records); err != nil {
		return err
	}
	if n.subnet == before {
		return nil
	}

	if _, _, err := n.ensureHost(ctx); err != nil {
		return err
	}
	return n.applyRules(ctx, records)
}

func (n *Networks) overlapError(with usedNetwork) error {
	return message.Errorf("container subnet %s overlaps %s: %w", n.subnet, with, runtime.ErrUnavailable).
		Advise("Set network.subnet to an unused range")
}

// checkMainRoutes returns an error if the bridge's subnet would shadow a route in the main routing table. Routes in
// other tables may apply to only some packets, so those are left to checkRouteTo.
func (n *Networks) checkMainRoutes() error {
	used, err := n.usedNetworks()
	if err != nil {
		return err
	}

	for _, u := range overlapping(used, n.subnet) {
		if u.route != nil && u.route.Table == unix.RT_TABLE_MAIN {
			return n.overlapError(u)
		}
	}
	return nil
}

// checkRouteTo returns an error if the kernel would route packets for a container's address somewhere other than the
// bridge.
func (n *Networks) checkRouteTo(address netip.Addr, bridge netlink.Link) error {
	// If the lookup fails, there's no conflicting route to report.
	routes, _ := netlink.RouteGetWithOptions(address.AsSlice(), &netlink.RouteGetOptions{FIBMatch: true})
	if len(routes) == 0 || routes[0].LinkIndex == bridge.Attrs().Index {
		return nil
	}

	route := routes[0]
	prefix := netip.PrefixFrom(address, prefixLength(route)).Masked()

	// A wider route in the main table is harmless. It can match because the ignore_routes_with_linkdown sysctl makes
	// the kernel ignore the bridge's own route until the bridge has a port.
	if route.Table == unix.RT_TABLE_MAIN && prefix.Bits() < n.subnet.Bits() {
		return nil
	}

	conflict := usedNetwork{prefix: prefix, route: &route}
	isDefaultRoute := prefix.Bits() < minNetworkBits // in a table other than main, as VPNs set up
	if isDefaultRoute {
		return message.Errorf("container traffic is being routed to %s: %w", conflict, runtime.ErrUnavailable).
			Advise("Exclude %s from the VPN, or allow local network access in its settings", n.subnet)
	}
	return n.overlapError(conflict)
}

// SubnetProblem returns a message with advice if another network overlaps the container subnet, or "" if none does.
func (n *Networks) SubnetProblem() string {
	n.mu.Lock()
	defer n.mu.Unlock()

	used, _ := n.usedNetworks() // Attach reports the error
	overlaps := overlapping(used, n.subnet)
	if len(overlaps) == 0 {
		return ""
	}

	advice := "Set network.subnet to an unused range, stop this node's instances, and restart berthd"
	if free, ok := n.freeSubnet(used); ok {
		advice = fmt.Sprintf("berthd will switch to %s once no containers are running on this node", free)
	}
	return fmt.Sprintf("container subnet %s overlaps %s. %s", n.subnet, overlaps[0], advice)
}

// GangSubnetProblem is like SubnetProblem, but checks the subnet that the containers of a gang use to talk to each
// other. That subnet exists only inside their network namespaces.
func (n *Networks) GangSubnetProblem() string {
	n.mu.Lock()
	defer n.mu.Unlock()

	used, _ := n.usedNetworks() // Attach reports the error
	gangs := runtime.GangSubnet()
	if n.subnet.Overlaps(gangs) {
		return fmt.Sprintf(
			"gangs can't start on this node: container subnet %s overlaps gang subnet %s. Change network.subnet",
			n.subnet, gangs)
	}
	if overlaps := overlapping(used, gangs); len(overlaps) > 0 {
		return fmt.Sprintf(
			"gang subnet %s overlaps %s, so gang jobs can't reach external hosts in the overlapping range. "+
				"If the jobs need any of those hosts, move them to another subnet",
			gangs, overlaps[0])
	}
	return ""
}
