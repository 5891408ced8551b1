package network

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"berth/internal/retry"
)

// Each container has a veth pair. The outer end is a port on the host's bridge, and the inner end is eth0 in the
// container. The exception is a gang rank, which is one of a group of containers that share a private network. There,
// eth0 leads to the private network, and the inner end is named wan.

// containerInterface is the name of the network interface in containers.
const containerInterface = "eth0"

// linkName returns the name of the host's end of a container's veth pair. The name is unique for each ID and bridge,
// and fits the kernel's limit of 15 characters.
func (n *Networks) linkName(id string) string {
	sum := sha256.Sum256([]byte(n.bridge + "/" + id))
	return "berth" + hex.EncodeToString(sum[:5])
}

// connect connects a container's namespace to the bridge and, for a gang rank, to its gang. It creates only the parts
// that are missing.
func (n *Networks) connect(ctx context.Context, bridge netlink.Link, r record, records map[string]record) error {
	ns, err := os.Open(n.nsPath(r.Spec.ID))
	if err != nil {
		return err
	}
	defer ns.Close()

	// Connect the gang first, so that eth0 gets the lowest index. Some programs just use the first interface.
	if r.Spec.Gang != nil {
		if err := n.connectGang(ctx, ns, r, records); err != nil {
			return err
		}
	}

	outer, err := findLink(n.linkName(r.Spec.ID))
	if err != nil {
		return err
	}
	if outer == nil {
		outer, err = n.makeVeth(bridge, ns, r)
		if err != nil {
			return err
		}
	}

	if err := inNetNS(ns.Name(), func() error { return n.configureInside(bridge, r) }); err != nil {
		return fmt.Errorf("configure network namespace: %w", err)
	}
	if err := n.attachToBridge(bridge, outer, r.Address); err != nil {
		return err
	}

	// Wait until every interface on the path can send. The bridge has a carrier only once a port does, so it goes last.
	if err := inNetNS(ns.Name(), func() error { return waitForCarrier(ctx, r.bridgeInterface()) }); err != nil {
		return err
	}
	if err := waitForCarrier(ctx, outer.Attrs().Name); err != nil {
		return err
	}
	return waitForCarrier(ctx, n.bridge)
}

// waitForCarrier waits until an interface that was just brought up can send. The kernel notices a carrier in the
// background, and drops packets until then. On a busy node, that could include a container's first DNS query.
//
// It gives up without an error after about two seconds, because a lost packet does less harm than a failed start.
func waitForCarrier(ctx context.Context, name string) error {
	const (
		interval = 2 * time.Millisecond
		attempts = 1000
	)

	for range attempts {
		link, err := netlink.LinkByName(name)
		if err != nil {
			return fmt.Errorf("interface %s: %w", name, err)
		}
		if link.Attrs().RawFlags&unix.IFF_RUNNING != 0 {
			return nil
		}
		if !retry.Sleep(ctx, interval, nil) {
			return ctx.Err()
		}
	}
	return nil
}

// makeVeth creates a container's veth pair and returns the host's end.
func (n *Networks) makeVeth(bridge netlink.Link, ns *os.File, r record) (netlink.Link, error) {
	attrs := netlink.NewLinkAttrs()
	attrs.Name = n.linkName(r.Spec.ID)
	attrs.MTU = bridge.Attrs().MTU
	// Set the MAC address now. Otherwise udev would assign one in the background, and could overwrite an address that
	// we set later.
	attrs.HardwareAddr = bridge.Attrs().HardwareAddr

	veth := netlink.NewVeth(attrs)
	veth.PeerName = r.bridgeInterface()
	veth.PeerHardwareAddr = macOf(r.Address)
	veth.PeerMTU = uint32(attrs.MTU) // #nosec G115 -- at most 1500
	veth.PeerNamespace = netlink.NsFd(int(ns.Fd()))
	if err := netlink.LinkAdd(veth); err != nil {
		return nil, fmt.Errorf("create interface %s: %w", attrs.Name, err)
	}

	outer, err := netlink.LinkByName(attrs.Name)
	if err != nil {
		return nil, fmt.Errorf("interface %s: %w", attrs.Name, err)
	}
	return outer, nil
}

// attachToBridge connects outer, the host's end of a veth pair, to the bridge. The port is isolated, so its frames
// reach only the host. The container's address is set statically and never learned, so one container can't take over
// another's.
func (n *Networks) attachToBridge(bridge, outer netlink.Link, address netip.Addr) error {
	// Install the filter that drops packets the firewall hasn't checked (see gate.go) before any packets can flow.
	if err := setGate(outer); err != nil {
		return err
	}

	// bypassBridge works only if the port has the bridge's MAC address.
	if err := ensureMAC(outer, bridge.Attrs().HardwareAddr); err != nil {
		return err
	}

	if err := joinBridge(bridge, outer, address); err != nil {
		return fmt.Errorf("connect %s to %s: %w", outer.Attrs().Name, n.bridge, err)
	}

	_ = bypassBridge(bridge, outer) // optional, so a kernel without act_mirred still runs containers
	return nil
}

// joinBridge makes outer an isolated port with static entries for address. It stops at the first error, because an
// interface that's up without being an isolated port would get around the firewall rules.
func joinBridge(bridge, outer netlink.Link, address netip.Addr) error {
	if err := netlink.LinkSetMaster(outer, bridge); err != nil {
		return err
	}
	if err := netlink.LinkSetIsolated(outer, true); err != nil {
		return err
	}
	if err := netlink.LinkSetLearning(outer, false); err != nil {
		return err
	}
	if err := netlink.LinkSetUp(outer); err != nil {
		return err
	}

	// The kernel removes this forwarding entry together with the interface.
	forwarding := &netlink.Neigh{
		LinkIndex:    outer.Attrs().Index,
		Family:       unix.AF_BRIDGE,
		Flags:        netlink.NTF_MASTER,
		State:        netlink.NUD_NOARP,
		HardwareAddr: macOf(address),
	}
	if err := netlink.NeighSet(forwarding); err != nil {
		return err
	}
	return netlink.NeighSet(arpEntry(bridge, address))
}

// bypassBridge redirects a container's IP packets from outer straight to the host. This matters for packets to a port
// that's published on the same host: br_netfilter, which Docker loads, would bridge them instead of routing them, and
// the isolated ports would drop them. The host accepts redirected packets only if outer has the bridge's MAC address.
func bypassBridge(bridge, outer netlink.Link) error {
	redirect := netlink.NewMirredAction(bridge.Attrs().Index)
	redirect.MirredAction = netlink.TCA_INGRESS_REDIR
	filter := &netlink.U32{
		Actions: []netlink.Action{redirect},
		FilterAttrs: netlink.FilterAttrs{
			LinkIndex: outer.Attrs().Index,
			Parent:    netlink.HANDLE_MIN_INGRESS,
			Priority:  1,
			Protocol:  unix.ETH_P_IP,
		},
	}

	_ = netlink.FilterDel(filter) // there may be an old filter, which could point to a deleted bridge
	return netlink.FilterAdd(filter)
}

// removeARPEntry removes the bridge's static ARP entry for address. A missing entry is not an error.
func (n *Networks) removeARPEntry(address netip.Addr) error {
	bridge, err := findLink(n.bridge)
	if err != nil || bridge == nil {
		return err
	}
	if err := netlink.NeighDel(arpEntry(bridge, address)); err != nil && !errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("remove neighbor %s from %s: %w", address, n.bridge, err)
	}
	return nil
}

// configureInside configures the container's end of the veth pair, and must run in the container's namespace.
//
// The address is a /32, so packets for other containers also go to the host, which rejects them right away. In a gang
// rank, the interface has no address at all, because the rank's processes must see only their gang address. The NAT
// rules in rank.nft.tmpl translate between the gang address and the bridge address.
func (n *Networks) configureInside(bridge netlink.Link, r record) error {
	name := r.bridgeInterface()
	source := r.visibleAddress().AsSlice()
	link, err := netlink.LinkByName(name)
	if err != nil {
		return fmt.Errorf("interface %s: %w", name, err)
	}
	if err := ensureMAC(link, macOf(r.Address)); err != nil {
		return err
	}
	if err := netlink.LinkSetUp(link); err != nil {
		return fmt.Errorf("bring up %s: %w", name, err)
	}

	if r.Spec.Gang == nil {
		if err := netlink.AddrReplace(link, &netlink.Addr{IPNet: singleAddressNetwork(r.Address)}); err != nil {
			return fmt.Errorf("configure %s with address %s: %w", name, r.Address, err)
		}
	}

	// The gateway's ARP entry is static, so that a repair after the bridge's MAC address has changed takes effect at
	// once. A rank also needs it, because a host with rp_filter ignores ARP requests from the gang address.
	gateway := arpEntry(link, n.gateway)
	gateway.HardwareAddr = bridge.Attrs().HardwareAddr
	if err := netlink.NeighSet(gateway); err != nil {
		return fmt.Errorf("add gateway %s to %s: %w", n.gateway, name, err)
	}

	// Add a route to the gateway, and a default route through it.
	index := link.Attrs().Index
	routes := []netlink.Route{
		{LinkIndex: index, Src: source, Dst: singleAddressNetwork(n.gateway), Scope: netlink.SCOPE_LINK},
		{LinkIndex: index, Src: source, Gw: n.gateway.AsSlice()},
	}
	for _, route := range routes {
		if err := netlink.RouteReplace(&route); err != nil {
			return fmt.Errorf("route %v: %w", route, err)
		}
	}
	return nil
}
