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

// A gang is a group of cooperating containers, its ranks, which have a private network. The rank of a rank is its index.
// The network namespace of a rank has these interfaces:
//   - eth0 has the address in the gang. It reaches the ranks on other hosts through VXLAN. Each rank has its own VXLAN
//     network identifier (VNI).
//   - rankN is a veth pair to rank N, if that rank is on the same host (gang_samehost.go).
//   - wan leads to the host's bridge, for all other traffic.

const (
	wanInterface  = "wan"  // name of the interface to the bridge in a rank of a gang, whose eth0 leads to the gang
	idleInterface = "idle" // other end of eth0 in a rank whose gang is on one host
	vxlanOverhead = 50     // bytes of the IPv4, UDP, VXLAN and Ethernet headers around each packet
	maxVNI        = 1<<24 - 1
)

//go:embed rank.nft.tmpl
var rankRulesText string

var rankRulesTemplate = template.Must(template.New("member.nft").Parse(rankRulesText))

// connectGang creates the missing parts of a rank's network: the rules in the namespace, eth0, and the veth pairs to
// the ranks on this host.
func (n *Networks) connectGang(ctx context.Context, ns *os.File, r record, records map[string]record) error {
	gang, mtu := r.Spec.Gang, gangMTU(r.Spec.Gang)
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

	var link netlink.Link
	err = inNetNS(ns.Name(), func() error {
		if _, err := run(ctx, rules.String(), "nft", "-f", "-"); err != nil { // before packets can flow
			return fmt.Errorf("apply rules in network namespace: %w", err)
		}
		link, err = findLink(containerInterface)
		return err
	})

	switch {
	case err != nil:
	case len(remoteHosts(gang)) == 0:
		err = inNetNS(ns.Name(), func() error { return ensureIdlePair(link != nil, r, mtu) })
	case link == nil:
		err = n.makeVXLAN(ns, r, mtu)
	}

	if err == nil {
		err = inNetNS(ns.Name(), func() error { return n.configureGangLink(gang) })
	}
	if err != nil {
		return err
	}

	for _, other := range n.localRanks(r, records) {
		if !hasAddress(n.nsPath(other.Spec.ID), other.visibleAddress()) {
			continue // the pair is created when the other rank's network is completed
		}
		if err := n.connectRanks(r, other, mtu); err != nil {
			return fmt.Errorf("connect to %s on this node: %w", other.Spec.ID, err)
		}
	}
	return nil
}

// remoteHosts returns the sorted addresses of the other hosts of a gang.
func remoteHosts(gang *runtime.GangSpec) (hosts []netip.Addr) {
	for _, rank := range gang.Ranks {
		if rank.Host != gang.Ranks[gang.Rank].Host {
			hosts = append(hosts, rank.Host)
		}
	}
	slices.SortFunc(hosts, netip.Addr.Compare)
	return slices.Compact(hosts)
}

// gangMTU returns the size of the largest packet that fits, with the headers of VXLAN, through the routes to all other
// hosts of a gang.
func gangMTU(gang *runtime.GangSpec) int {
	var sizes []int
	for _, host := range remoteHosts(gang) {
		routes, _ := netlink.RouteGet(host.AsSlice()) // PingGang finds a host without a route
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

// ensureIdlePair runs in the namespace of a rank whose gang is on one host. There eth0 only holds the address, so eth0
// is one end of a veth pair that carries no packets. Unlike VXLAN, the pair needs no further module of the kernel, and
// no UDP port and VNI of the host, which another berthd on the host may use.
func ensureIdlePair(exists bool, r record, mtu int) error {
	attrs := netlink.NewLinkAttrs()
	attrs.Name = idleInterface
	attrs.MTU = mtu
	veth := netlink.NewVeth(attrs)
	veth.PeerName = containerInterface // the peer gets the lower index
	veth.PeerHardwareAddr = macOf(r.visibleAddress())
	if !exists {
		if err := netlink.LinkAdd(veth); err != nil {
			return fmt.Errorf("create interface %s: %w", containerInterface, err)
		}
	}
	return netlink.LinkSetUp(veth) // some programs skip an interface without a carrier
}

// makeVXLAN creates eth0 of a rank whose gang has other hosts. The request comes from the namespace of the host, so the
// UDP socket is there. The interface is never in the namespace of the host, so a crash leaves nothing there.
func (n *Networks) makeVXLAN(ns *os.File, r record, mtu int) error {
	gang := r.Spec.Gang
	attrs := netlink.NewLinkAttrs()

	// Older kernels refuse a name that an interface of the host has, such as eth0.
	attrs.Name = "gang" + strings.TrimPrefix(n.linkName(r.Spec.ID), "berth")
	attrs.MTU, attrs.HardwareAddr, attrs.Namespace = mtu, macOf(r.visibleAddress()), netlink.NsFd(int(ns.Fd()))
	vxlan := &netlink.Vxlan{LinkAttrs: attrs, VxlanId: int(gang.Ranks[gang.Rank].VNI), Port: n.gangPort, UDPCSum: true}
	vxlan.SrcAddr = gang.Ranks[gang.Rank].Host.AsSlice()
	if err := inNetNS(ns.Name(), func() error { return removeLink(attrs.Name) }); err != nil { // left by a crash
		return err
	}

	if err := netlink.LinkAdd(vxlan); errors.Is(err, unix.EEXIST) {
		return message.Errorf("VNI %d on UDP port %d is used by another process, possibly a second berthd: %w",
			vxlan.VxlanId, n.gangPort, runtime.ErrUnavailable).Advise("Give each cluster its own network.gang_port")
	} else if err != nil {
		return fmt.Errorf("create VXLAN interface with VNI %d (requires the vxlan kernel module): %w", vxlan.VxlanId, err)
	}

	return inNetNS(ns.Name(), func() error {
		link, err := netlink.LinkByName(attrs.Name)
		if err != nil {
			return fmt.Errorf("interface %s: %w", attrs.Name, err)
		}
		return netlink.LinkSetName(link, containerInterface)
	})
}

// configureGangLink runs in the namespace of a rank, and gives eth0 its address and a static entry for each rank on
// another host. eth0 has no default destination and learns no addresses, so packets go to these ranks only.
func (n *Networks) configureGangLink(gang *runtime.GangSpec) error {
	link, err := netlink.LinkByName(containerInterface)
	if err != nil {
		return fmt.Errorf("interface %s: %w", containerInterface, err)
	}
	if err := ensureMAC(link, macOf(runtime.RankAddress(gang.Rank))); err != nil {
		return err
	}

	if err := netlink.LinkSetUp(link); errors.Is(err, unix.EADDRINUSE) {
		return message.Errorf("gang UDP port %d is used by another process: %w", n.gangPort, runtime.ErrUnavailable).
			Advise("To find it: ss -ulpn")
	} else if err != nil {
		return fmt.Errorf("bring up %s: %w", containerInterface, err)
	}

	for rank, peer := range gang.Ranks {
		if peer.Host == gang.Ranks[gang.Rank].Host {
			continue
		}

		address := runtime.RankAddress(rank)
		err := errors.Join(
			netlink.NeighSet(&netlink.Neigh{
				LinkIndex:    link.Attrs().Index,
				Family:       unix.AF_BRIDGE,
				Flags:        netlink.NTF_SELF,
				State:        netlink.NUD_PERMANENT,
				HardwareAddr: macOf(address),
				IP:           peer.Host.AsSlice(),
				VNI:          int(peer.VNI),
			}),
			netlink.NeighSet(neighbour(link, address)),
		)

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

// removeGangLinks deletes the interfaces between a namespace and its gang. The namespace and its interfaces can still
// exist after its file was removed, and the kernel would then refuse a second interface with the same VNI.
func removeGangLinks(nsPath string) error {
	if !isNetNS(nsPath) {
		return nil
	}

	return inNetNS(nsPath, func() error {
		links, err := listLinks()
		links = slices.DeleteFunc(links, func(link netlink.Link) bool { return link.Type() != "vxlan" && link.Type() != "veth" })
		if err != nil || len(links) == 0 {
			return err
		}

		// Delete all interfaces as one group: each request takes tens of milliseconds, and a rank can have 64
		// interfaces.
		const group = 1
		for _, link := range links {
			if err := netlink.LinkSetGroup(link, group); err != nil && !errors.Is(err, unix.ENODEV) { // ENODEV: removed with its peer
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
