package network

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"text/template"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"berth/internal/message"
	"berth/runtime"
)

// A gang is a group of cooperating containers that share a private network. Each container is called a rank, and is
// identified by its index. A rank's network namespace has these interfaces:
//   - eth0 has the rank's address in the gang. It reaches ranks on other hosts through VXLAN. Each rank has its own
//     VXLAN network identifier (VNI).
//   - rankN is a veth pair to rank N, if that rank is on the same host (see gang_samehost.go).
//   - wan leads to the host's bridge, and carries all other traffic.

const (
	wanInterface  = "wan"  // a rank's interface to the bridge
	idleInterface = "idle" // the unused other end of eth0, when the whole gang is on one host
	vxlanOverhead = 50     // bytes of IPv4, UDP, VXLAN and Ethernet headers added to each packet
	maxVNI        = 1<<24 - 1
)

//go:embed rank.nft.tmpl
var rankRulesText string

var rankRulesTemplate = template.Must(template.New("member.nft").Parse(rankRulesText))

// connectGang creates the missing parts of the network for the rank that r describes: the firewall rules in its
// namespace ns, eth0, and the veth pairs to the other ranks on this host.
func (n *Networks) connectGang(ctx context.Context, ns *os.File, r record, records map[string]record) error {
	gang := r.Spec.Gang
	mtu := gangMTU(gang)

	var rules strings.Builder
	err := rankRulesTemplate.Execute(&rules, map[string]any{
		"Gang":           containerInterface,
		"WAN":            wanInterface,
		"Rank":           r.visibleAddress(),
		"Address":        r.Address,
		"CheckedMark":    checkedMark,
		"ConnectionRate": connectionRate(),
	})
	if err != nil {
		return err
	}

	// Apply the rules before any packets can flow, and check whether eth0 already exists.
	var link netlink.Link
	err = inNetNS(ns.Name(), func() (err error) {
		if _, err := run(ctx, rules.String(), "nft", "-f", "-"); err != nil {
			return fmt.Errorf("apply rules in network namespace: %w", err)
		}
		link, err = findLink(containerInterface)
		return err
	})
	if err != nil {
		return err
	}
	eth0Exists := link != nil

	// If the whole gang is on this host, eth0 is a veth pair that carries no packets. Otherwise it's a VXLAN interface.
	if len(remoteHosts(gang)) == 0 {
		err = inNetNS(ns.Name(), func() error { return ensureIdlePair(eth0Exists, r, mtu) })
	} else if !eth0Exists {
		err = n.makeVXLAN(ns, r, mtu)
	}
	if err != nil {
		return err
	}
	if err := inNetNS(ns.Name(), func() error { return n.configureGangLink(gang) }); err != nil {
		return err
	}

	for _, other := range n.localRanks(r, records) {
		if !hasAddress(n.nsPath(other.Spec.ID), other.visibleAddress()) {
			continue // the other rank creates the pair when its own network is set up
		}
		if err := n.connectRanks(r, other, mtu); err != nil {
			return fmt.Errorf("connect to %s on this node: %w", other.Spec.ID, err)
		}
	}
	return nil
}

// remoteHosts returns the addresses of the gang's other hosts, sorted and without duplicates.
func remoteHosts(gang *runtime.GangSpec) (hosts []netip.Addr) {
	for _, rank := range gang.Ranks {
		if rank.Host != gang.Ranks[gang.Rank].Host {
			hosts = append(hosts, rank.Host)
		}
	}
	slices.SortFunc(hosts, netip.Addr.Compare)
	return slices.Compact(hosts)
}

// gangMTU returns the size of the largest packet that still fits through the routes to all of the gang's other hosts
// once the VXLAN headers are added.
func gangMTU(gang *runtime.GangSpec) int {
	var sizes []int
	for _, host := range remoteHosts(gang) {
		routes, _ := netlink.RouteGet(host.AsSlice()) // PingGang reports hosts that have no route
		for _, route := range routes {
			if link, err := netlink.LinkByIndex(route.LinkIndex); err == nil {
				sizes = append(sizes, min(link.Attrs().MTU, unix.IP_MAXPACKET))
			}
			if route.MTU > 0 {
				sizes = append(sizes, route.MTU)
			}
		}
	}

	if len(sizes) == 0 {
		return defaultMTU
	}
	return slices.Min(sizes) - vxlanOverhead
}

// ensureIdlePair creates eth0 for a rank in a single-host gang, unless eth0Exists is set, and brings up eth0's peer. It
// must run in the rank's namespace.
//
// In such a gang, eth0 only holds the address, so it's one end of a veth pair that carries no packets. Unlike VXLAN, a
// veth pair needs no extra kernel module, and no UDP port or VNI that another berthd on the host might be using.
func ensureIdlePair(eth0Exists bool, r record, mtu int) error {
	attrs := netlink.NewLinkAttrs()
	attrs.Name = idleInterface
	attrs.MTU = mtu
	veth := netlink.NewVeth(attrs)
	veth.PeerName = containerInterface // the kernel gives the peer the lower index, so eth0 is listed first
	veth.PeerHardwareAddr = macOf(r.visibleAddress())

	if !eth0Exists {
		if err := netlink.LinkAdd(veth); err != nil {
			return fmt.Errorf("create interface %s: %w", containerInterface, err)
		}
	}
	return netlink.LinkSetUp(veth) // some programs skip an interface without a carrier
}

// makeVXLAN creates eth0 for a rank in a multi-host gang. The request is made from the host's namespace, so that's
// where the UDP socket lives. The interface itself is created directly in ns, so a crash leaves nothing on the host.
func (n *Networks) makeVXLAN(ns *os.File, r record, mtu int) error {
	self := r.Spec.Gang.Ranks[r.Spec.Gang.Rank]

	// Start with a temporary name, because older kernels reject a name that's in use on the host, such as eth0.
	attrs := netlink.NewLinkAttrs()
	attrs.Name = "gang" + strings.TrimPrefix(n.linkName(r.Spec.ID), "berth")
	attrs.MTU = mtu
	attrs.HardwareAddr = macOf(r.visibleAddress())
	attrs.Namespace = netlink.NsFd(int(ns.Fd()))
	vxlan := &netlink.Vxlan{
		LinkAttrs: attrs,
		VxlanId:   int(self.VNI),
		SrcAddr:   self.Host.AsSlice(),
		Port:      n.gangPort,
		UDPCSum:   true,
	}

	// A crash may have left an interface with the temporary name.
	if err := inNetNS(ns.Name(), func() error { return removeLink(attrs.Name) }); err != nil {
		return err
	}

	err := netlink.LinkAdd(vxlan)
	if errors.Is(err, unix.EEXIST) {
		return message.Errorf("VNI %d on UDP port %d is used by another process, possibly a second berthd: %w",
			vxlan.VxlanId, n.gangPort, runtime.ErrUnavailable).
			Advise("Give each cluster its own network.gang_port")
	}
	if err != nil {
		return fmt.Errorf("create VXLAN interface with VNI %d (requires the vxlan kernel module): %w",
			vxlan.VxlanId, err)
	}

	return inNetNS(ns.Name(), func() error {
		link, err := netlink.LinkByName(attrs.Name)
		if err != nil {
			return fmt.Errorf("interface %s: %w", attrs.Name, err)
		}
		return netlink.LinkSetName(link, containerInterface)
	})
}

// configureGangLink gives eth0 its address, and static forwarding entries for each rank on another host. eth0 has no
// default destination and doesn't learn addresses, so packets can go only to those ranks. It must run in the rank's
// namespace.
func (n *Networks) configureGangLink(gang *runtime.GangSpec) error {
	link, err := netlink.LinkByName(containerInterface)
	if err != nil {
		return fmt.Errorf("interface %s: %w", containerInterface, err)
	}
	if err := ensureMAC(link, macOf(runtime.RankAddress(gang.Rank))); err != nil {
		return err
	}

	err = netlink.LinkSetUp(link)
	if errors.Is(err, unix.EADDRINUSE) {
		return message.Errorf("gang UDP port %d is used by another process: %w", n.gangPort, runtime.ErrUnavailable).
			Advise("To find it: ss -ulpn")
	}
	if err != nil {
		return fmt.Errorf("bring up %s: %w", containerInterface, err)
	}

	for rank, peer := range gang.Ranks {
		if peer.Host == gang.Ranks[gang.Rank].Host {
			continue
		}

		// One entry maps the peer's MAC address to its host and VNI, and the other maps its IP address to that MAC.
		address := runtime.RankAddress(rank)
		forwarding := &netlink.Neigh{
			LinkIndex:    link.Attrs().Index,
			Family:       unix.AF_BRIDGE,
			Flags:        netlink.NTF_SELF,
			State:        netlink.NUD_PERMANENT,
			HardwareAddr: macOf(address),
			IP:           peer.Host.AsSlice(),
			VNI:          int(peer.VNI),
		}
		arp := arpEntry(link, address)
		err := errors.Join(netlink.NeighSet(forwarding), netlink.NeighSet(arp))
		if err != nil {
			return fmt.Errorf("add forwarding entries for %s to %s: %w", peer.Name, containerInterface, err)
		}
	}

	own := netlink.Addr{IPNet: ipNetwork(runtime.RankAddress(gang.Rank), runtime.GangSubnet().Bits())}
	if err := netlink.AddrReplace(link, &own); err != nil {
		return fmt.Errorf("add address %s to %s: %w", own.IPNet, containerInterface, err)
	}
	return nil
}

// isGangConnected reports whether a rank's interfaces to its gang are intact.
func (n *Networks) isGangConnected(r record, records map[string]record) bool {
	names := []string{containerInterface}
	for _, other := range n.localRanks(r, records) {
		names = append(names, rankLinkName(other))
	}

	path := n.nsPath(r.Spec.ID)
	return hasLinks(path, r.visibleAddress(), names...) && hasAddress(path, r.visibleAddress())
}

// removeGangLinks deletes the interfaces that connect a namespace to its gang. A namespace can outlive its mount point,
// and as long as its VXLAN interface exists, the kernel rejects another one with the same VNI.
func removeGangLinks(nsPath string) error {
	if !isNetNS(nsPath) {
		return nil
	}

	return inNetNS(nsPath, func() error {
		links, err := listLinks()
		if err != nil {
			return err
		}
		links = slices.DeleteFunc(links, func(link netlink.Link) bool {
			return link.Type() != "vxlan" && link.Type() != "veth"
		})
		if len(links) == 0 {
			return nil
		}

		// Delete the interfaces as one group, because each request takes tens of milliseconds and a rank can have 64
		// of them. ENODEV means that an interface was already removed along with its peer.
		const group = 1
		for _, link := range links {
			if err := netlink.LinkSetGroup(link, group); err != nil && !errors.Is(err, unix.ENODEV) {
				return fmt.Errorf("remove interface %s: %w", link.Attrs().Name, err)
			}
		}

		request := nl.NewNetlinkRequest(unix.RTM_DELLINK, unix.NLM_F_ACK)
		request.AddData(nl.NewIfInfomsg(unix.AF_UNSPEC))
		request.AddData(nl.NewRtAttr(unix.IFLA_GROUP, nl.Uint32Attr(group)))
		if _, err := request.Execute(unix.NETLINK_ROUTE, 0); err != nil && !errors.Is(err, unix.ENODEV) {
			return fmt.Errorf("remove gang interfaces: %w", err)
		}
		return nil
	})
}
