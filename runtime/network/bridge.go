package network

import (
	"context"
	"fmt"
	"net"
	"slices"

	"github.com/vishvananda/netlink"

	"berth/internal/message"
	"berth/runtime"
)

// ensureHost sets up the bridge that all containers share and the sysctls that they need. missing describes each thing
// that ensureHost had to create or fix, so that Repair can report it.
func (n *Networks) ensureHost(ctx context.Context) (bridge netlink.Link, missing []string, err error) {
	// Forwarding comes first, because findForwardingOwner takes an existing bridge for an earlier version's.
	forwarding, err := n.enableForwarding(ctx)
	if err != nil {
		return nil, nil, err
	}

	bridge, created, err := n.ensureBridge()
	if err != nil {
		return nil, nil, err
	}

	changed, err := n.ensureSysctls()
	if err != nil {
		return nil, nil, err
	}
	missing = slices.Concat(forwarding, created, changed)

	if bridge.Attrs().Flags&net.FlagUp == 0 {
		missing = append(missing, "bridge "+n.bridge+" was down")
		if err := netlink.LinkSetUp(bridge); err != nil {
			return nil, nil, fmt.Errorf("bring up %s: %w", n.bridge, err)
		}
	}
	return bridge, missing, nil
}

// ensureBridge creates the bridge and its address if needed. missing describes what it had to create.
func (n *Networks) ensureBridge() (bridge netlink.Link, missing []string, err error) {
	bridge, err = findLink(n.bridge)
	if err != nil {
		return nil, nil, err
	}
	if bridge == nil {
		missing = append(missing, "bridge "+n.bridge)
		bridge, err = n.makeBridge()
		if err != nil {
			return nil, nil, err
		}
	}
	if err := n.checkOwner(bridge); err != nil {
		return nil, nil, err
	}

	addresses, err := netlink.AddrList(bridge, netlink.FAMILY_V4)
	if err != nil {
		return nil, nil, fmt.Errorf("list addresses on %s: %w", n.bridge, err)
	}

	// The bridge's only address should be the gateway. Any other is left over from an earlier configuration.
	want := netlink.Addr{IPNet: ipNetwork(n.gateway, n.subnet.Bits())}
	hasGateway := false
	for _, address := range addresses {
		if address.Equal(want) {
			hasGateway = true
			continue
		}
		if err := netlink.AddrDel(bridge, &address); err != nil {
			return nil, nil, fmt.Errorf("remove %s from %s: %w", address.IPNet, n.bridge, err)
		}
	}

	if !hasGateway {
		if err := n.checkMainRoutes(); err != nil {
			return nil, nil, err
		}
		missing = append(missing, "address "+want.IPNet.String()+" on "+n.bridge)
		if err := netlink.AddrReplace(bridge, &want); err != nil {
			return nil, nil, fmt.Errorf("add address %s to %s: %w", want.IPNet, n.bridge, err)
		}
	}
	return bridge, missing, nil
}

// makeBridge creates the bridge, and sets its interface alias to mark it as ours (see owner).
func (n *Networks) makeBridge() (netlink.Link, error) {
	if err := n.checkMainRoutes(); err != nil {
		return nil, err
	}

	attrs := netlink.NewLinkAttrs()
	attrs.Name = n.bridge
	attrs.MTU = uplinkMTU()
	attrs.HardwareAddr = macOf(n.gateway)
	if err := netlink.LinkAdd(&netlink.Bridge{LinkAttrs: attrs}); err != nil {
		return nil, fmt.Errorf("create bridge %s (requires root and the bridge kernel module): %w", n.bridge, err)
	}

	bridge, err := netlink.LinkByName(n.bridge)
	if err != nil {
		return nil, fmt.Errorf("bridge %s: %w", n.bridge, err)
	}
	if err := netlink.LinkSetAlias(bridge, n.owner()); err != nil {
		return nil, fmt.Errorf("bridge %s: %w", n.bridge, err)
	}

	bridge.Attrs().Alias = n.owner()
	return bridge, nil
}

// owner returns the interface alias that marks a bridge as ours. The alias includes Config.Dir, which keeps two berthd
// processes with different directories from sharing a bridge.
func (n *Networks) owner() string {
	const maxAliasLen = 255 // the kernel's limit
	alias := "berth " + n.dir
	return alias[:min(len(alias), maxAliasLen)]
}

// checkOwner returns an error unless link is a bridge with our alias. A crash in makeBridge can leave the alias unset,
// so a bridge with no alias and the expected MAC address is accepted too.
func (n *Networks) checkOwner(link netlink.Link) error {
	alias := link.Attrs().Alias
	leftByCrash := alias == "" && link.Attrs().HardwareAddr.String() == macOf(n.gateway).String()
	if link.Type() == "bridge" && (alias == n.owner() || leftByCrash) {
		return nil
	}

	return message.Errorf(
		"interface %s already exists and doesn't belong to this berthd (type %s, alias %q, expected %q): %w",
		n.bridge, link.Type(), alias, n.owner(), runtime.ErrUnavailable).
		Advise("Set network.bridge to another name, or remove the interface: ip link del %s", n.bridge)
}
