package network

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
)

// Repair implements runtime.Networks. It restores whatever other programs have removed or changed, and returns a
// description of each part that it fixed. It covers the nftables rules, the iptables chains, the bridge and its
// sysctls, and the containers' interfaces. If nothing is wrong, it only lists the rules and reads the interfaces'
// state.
//
// With no containers, Repair restores only the routing rule (see forwarding.go) and, if this process created it, the
// bridge's nftables table. The table is needed even then, because it keeps this host's users from sending packets into
// the private networks of gangs (groups of containers that can span hosts).
//
// A missing network namespace can't be restored, because only its container still has access to it.
func (n *Networks) Repair(ctx context.Context) ([]string, error) {
	n.mu.Lock()
	defer n.mu.Unlock()

	fixedRouting, routingErr := n.ensureRoutingRule(ctx)
	fixed, err := n.repairContainerNetwork(ctx)
	return slices.Concat(fixedRouting, fixed), errors.Join(routingErr, err)
}

// repairContainerNetwork is Repair without the routing rule.
func (n *Networks) repairContainerNetwork(ctx context.Context) ([]string, error) {
	records, err := n.records()
	if err != nil {
		return nil, err
	}

	idle := len(records) == 0
	if idle {
		if !n.firewall.inUse {
			return nil, nil
		}
		if err := n.moveIdleBridge(ctx, records); err != nil {
			return nil, err
		}
	}

	text, err := n.renderRules(ctx, records)
	if err != nil {
		return nil, err
	}
	fixedRules, err := n.firewall.repair(ctx, text)
	if err != nil {
		return fixedRules, err
	}
	if idle {
		return fixedRules, nil // the rest only matters to containers
	}

	fixedChains, err := n.ensureChains(ctx, records)
	if err != nil {
		return fixedRules, err
	}

	bridge, fixedHost, err := n.ensureHost(ctx)
	if err != nil {
		return slices.Concat(fixedRules, fixedChains), err
	}

	fixedLinks, err := n.reconnect(ctx, bridge, records)
	return slices.Concat(fixedRules, fixedChains, fixedHost, fixedLinks), err
}

// reconnect repairs the interfaces of each container that has lost its connection to the bridge or to its gang. It
// returns a description of each repair.
func (n *Networks) reconnect(
	ctx context.Context, bridge netlink.Link, records map[string]record,
) (fixed []string, err error) {
	ports, err := intactPorts(bridge)
	if err != nil {
		return nil, err
	}
	hasARPEntry, err := staticARPEntries(bridge)
	if err != nil {
		return nil, err
	}

	var errs []error // a failure in one network doesn't stop the others from being repaired
	for id, r := range records {
		if !isNetNS(n.nsPath(id)) || !n.isAssignable(r.Address) {
			continue // can't be repaired
		}
		hostSideIntact := ports[n.linkName(id)] && hasARPEntry[r.Address]
		if hostSideIntact && n.isInsideIntact(r, records) {
			continue
		}

		if err := n.connect(ctx, bridge, r, records); err != nil {
			errs = append(errs, fmt.Errorf("network %s: %w", id, err))
			continue
		}
		fixed = append(fixed, "interface for "+id)
	}
	return fixed, errors.Join(errs...)
}

// intactPorts returns the names of the bridge's healthy ports. Such a port is up, has its packet filter (see gate.go),
// and has the bridge's MAC address, which bypassBridge needs.
func intactPorts(bridge netlink.Link) (map[string]bool, error) {
	links, err := listLinks()
	if err != nil {
		return nil, err
	}

	ports := map[string]bool{}
	for _, link := range links {
		if isBridgePortUp(link, bridge) && hasMAC(link, bridge.Attrs().HardwareAddr) && hasGate(link) {
			ports[link.Attrs().Name] = true
		}
	}
	return ports, nil
}

// staticARPEntries returns the addresses that have a correct static ARP entry on the bridge. The kernel drops these
// entries when the bridge goes down or its MAC address changes. Without them, one container could answer ARP for
// another's address. A container in a gang would also be unreachable: its bridge address isn't assigned to any of its
// interfaces, so it never answers ARP for that address.
func staticARPEntries(bridge netlink.Link) (map[netip.Addr]bool, error) {
	entries, err := netlink.NeighList(bridge.Attrs().Index, netlink.FAMILY_V4)
	// An interrupted dump may be missing entries, which at worst causes an unnecessary repair.
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return nil, fmt.Errorf("list neighbors of %s: %w", bridge.Attrs().Name, err)
	}

	addresses := map[netip.Addr]bool{}
	for _, entry := range entries {
		address, ok := netip.AddrFromSlice(entry.IP.To4())
		if ok && entry.State == netlink.NUD_PERMANENT && bytes.Equal(entry.HardwareAddr, macOf(address)) {
			addresses[address] = true
		}
	}
	return addresses, nil
}

// isInsideIntact reports whether the interfaces in a container's namespace are up and have their MAC addresses.
func (n *Networks) isInsideIntact(r record, records map[string]record) bool {
	if !hasLinks(n.nsPath(r.Spec.ID), r.Address, r.bridgeInterface()) {
		return false
	}
	return r.Spec.Gang == nil || n.isGangConnected(r, records)
}
