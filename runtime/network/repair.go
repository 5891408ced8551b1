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

// Repair implements runtime.Networks. It restores what other programs have removed or changed, and returns descriptions of
// these parts: nftables rules, iptables chains, the bridge with its kernel parameters, and the interfaces of containers.
// If nothing is missing, Repair only runs two programs that list rules, and reads the state of the interfaces.
//
// Without containers, Repair restores only the nftables table, and only if this process has set it. The table is needed
// even then: it keeps the users of this host from sending into the private networks of gangs (groups of cooperating
// containers).
//
// A missing network namespace can't be restored, because only its container still has access to it.
func (n *Networks) Repair(ctx context.Context) ([]string, error) {
	n.mu.Lock()
	defer n.mu.Unlock()

	records, err := n.records()
	if err != nil || len(records) == 0 && n.firewall.applied == "" {
		return nil, err
	}

	if len(records) == 0 {
		if err := n.moveIdleBridge(ctx, records); err != nil {
			return nil, err
		}
	}

	text, err := n.renderRules(ctx, records)
	if err != nil {
		return nil, err
	}

	rules, err := n.firewall.repair(ctx, text)
	if err != nil || len(records) == 0 {
		return rules, err
	}

	chains, err := n.ensureChains(ctx, records)
	if err != nil {
		return rules, err
	}

	bridge, missing, err := n.ensureHost()
	if err != nil {
		return slices.Concat(rules, chains), err
	}

	links, err := n.reconnect(ctx, bridge, records)
	return slices.Concat(rules, chains, missing, links), err
}

// reconnect repairs the interfaces of each container that has lost its connection to the bridge or to its gang.
func (n *Networks) reconnect(ctx context.Context, bridge netlink.Link, records map[string]record) (missing []string, err error) {
	ports, err := intactPorts(bridge)
	if err != nil {
		return nil, err
	}
	neighbours, err := staticNeighbours(bridge)
	if err != nil {
		return nil, err
	}

	var errs []error // an error in one network doesn't stop the repair of the other networks
	for id, r := range records {
		if !isNetNS(n.nsPath(id)) || !n.isAssignable(r.Address) {
			continue
		}
		hostSideIntact := ports[n.linkName(id)] && neighbours[r.Address]
		if hostSideIntact && n.isInsideIntact(r, records) {
			continue
		}

		if err := n.connect(ctx, bridge, r, records); err != nil {
			errs = append(errs, fmt.Errorf("network %s: %w", id, err))
			continue
		}
		missing = append(missing, "interface for "+id)
	}
	return missing, errors.Join(errs...)
}

// intactPorts returns the names of the bridge's ports that are up, and have their packet filter (gate.go) and the
// bridge's MAC address (bypassBridge).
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

// staticNeighbours returns the addresses that have their static ARP entry on the bridge. The kernel drops these entries
// when the bridge goes down or its MAC address changes. Without one, a container could answer ARP for another's address,
// and a rank is unreachable, because none of its interfaces has the address.
func staticNeighbours(bridge netlink.Link) (map[netip.Addr]bool, error) {
	entries, err := netlink.NeighList(bridge.Attrs().Index, netlink.FAMILY_V4)
	// An interrupted dump may lack entries. That only causes a repair that wasn't needed.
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
