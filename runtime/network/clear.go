package network

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/vishvananda/netlink"
)

// Clear removes everything that this package created on the host: container networks, firewall rules, bridges and
// directories. Call it when berth is uninstalled.
//
// Forwarding stays on, because Docker or a VPN may rely on it by now. So the routing rule stays too.
func (n *Networks) Clear(ctx context.Context) error {
	n.mu.Lock()
	defer n.mu.Unlock()

	if err := n.removeBridges(ctx); err != nil {
		return err
	}

	if err := removeUnusedFilterTable(ctx); err != nil {
		return err
	}

	ids, err := n.knownIDs()
	if err != nil {
		return err
	}

	for _, id := range ids {
		// The firewall rules are already gone. Passing nil for the records keeps remove from applying them again.
		if err := n.remove(ctx, id, nil); err != nil {
			return fmt.Errorf("network %s: %w", id, err)
		}
	}

	return errors.Join(
		os.RemoveAll(n.dir),
		os.RemoveAll(n.subnetFile()),
		os.RemoveAll(n.forwardingFile()),
		os.RemoveAll(filepath.Join(n.runDir, "netns")),
		os.RemoveAll(filepath.Join(n.runDir, "sys")),
	)
}

// removeBridges removes every bridge that was created with this Config.Dir, along with its ports and firewall rules.
// That includes bridges left over from an earlier setting of Config.Bridge. If another berthd owns the configured
// bridge, that bridge and its rules are left alone.
func (n *Networks) removeBridges(ctx context.Context) error {
	links, err := listLinks()
	if err != nil {
		return err
	}

	// The rules may still exist even if the configured bridge is gone.
	var errs []error
	bridgeExists := slices.ContainsFunc(links, func(l netlink.Link) bool { return l.Attrs().Name == n.bridge })
	if !bridgeExists {
		errs = append(errs, n.firewall.removeRules(ctx))
	}

	for _, bridge := range links {
		if n.checkOwner(bridge) != nil {
			continue // not a bridge, or not ours
		}

		// A bridge's interface alias names its owner, but a crash can leave the alias unset. Remove a bridge without an
		// alias only if it has the configured name.
		name := bridge.Attrs().Name
		if bridge.Attrs().Alias == "" && name != n.bridge {
			continue
		}

		for _, port := range links {
			if port.Attrs().MasterIndex == bridge.Attrs().Index && port.Type() == "veth" {
				errs = append(errs, removeLink(port.Attrs().Name))
			}
		}

		fw := &firewall{bridge: name}
		errs = append(errs, fw.removeRules(ctx), removeLink(name))
	}
	return errors.Join(errs...)
}
