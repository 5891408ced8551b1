package network

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"
)

// Repair implements runtime.Networks. It restores what other programs have removed or changed, and returns descriptions of
// these parts: nftables rules, iptables chains, the bridge with its kernel parameters, and the interfaces of containers.
// If nothing is missing, Repair only runs two programs that list rules and reads a few files.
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

// reconnect connects interfaces that are no longer part of the bridge, that have lost their packet filter (gate.go), or
// that no longer lead to their gang.
func (n *Networks) reconnect(ctx context.Context, bridge netlink.Link, records map[string]record) (missing []string, err error) {
	links, err := listLinks()
	if err != nil {
		return nil, err
	}
	isConnected := map[string]bool{}
	for _, link := range links {
		isConnected[link.Attrs().Name] = isBridgePortUp(link, bridge) && hasGate(link)
	}
	var errs []error // an error in one network doesn't stop the repair of the other networks
	for id, r := range records {
		isIntact := isConnected[n.linkName(id)] && (r.Spec.Gang == nil || n.isGangConnected(bridge, r, records))
		if isIntact || !isNetNS(n.nsPath(id)) || !n.isAssignable(r.Address) {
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
