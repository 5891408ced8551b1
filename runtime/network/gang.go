package network

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"text/template"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"berth/runtime"
)

const (
	wanInterface  = "wan"  // name of the interface to the bridge in a member of a gang, whose eth0 leads to the gang
	idleInterface = "idle" // other end of eth0 in a member whose gang is on one host
	vxlanOverhead = 50     // bytes of the IPv4, UDP, VXLAN and Ethernet headers around each packet
	maxVNI        = 1<<24 - 1
)

//go:embed member.nft.tmpl
var memberRulesText string

var memberRulesTemplate = template.Must(template.New("member.nft").Parse(memberRulesText))

var memberName = regexp.MustCompile(`^[a-zA-Z0-9_.-]+$`)

// remoteHosts returns the sorted addresses of the other hosts of a gang.
func remoteHosts(gang *runtime.GangSpec) (hosts []netip.Addr) {
	for _, member := range gang.Members {
		if member.Host != gang.Members[gang.Rank].Host {
			hosts = append(hosts, member.Host)
		}
	}
	slices.SortFunc(hosts, netip.Addr.Compare)
	return slices.Compact(hosts)
}

// validateGang returns runtime.ErrInvalid for a gang that can't have a network. The addresses come from other nodes,
// which may be hostile.
func (n *Networks) validateGang(gang *runtime.GangSpec) error {
	most := 1<<(32-runtime.GangSubnet().Bits()) - 2
	if size := len(gang.Members); gang.Rank < 0 || gang.Rank >= size || size > most {
		return fmt.Errorf("rank %d in a gang of %d members: want a rank below the size, and at most %d members: %w", gang.Rank, size, most, runtime.ErrInvalid)
	}
	hasRemote := len(remoteHosts(gang)) > 0
	for rank, member := range gang.Members {
		isTaken := slices.ContainsFunc(gang.Members[:rank], func(m runtime.GangMember) bool { return m.VNI == member.VNI })
		switch {
		case !memberName.MatchString(member.Name):
			return fmt.Errorf("name %q of member %d: want a host name: %w", member.Name, rank, runtime.ErrInvalid)
		case member.VNI == 0 || member.VNI > maxVNI || isTaken:
			return fmt.Errorf("VNI %d of %s: want 1 to %d, and another VNI for each member: %w", member.VNI, member.Name, maxVNI, runtime.ErrInvalid)
		case hasRemote && (!member.Host.Is4() || !member.Host.IsGlobalUnicast() || n.subnet.Contains(member.Host)):
			return fmt.Errorf("other hosts can't reach the host of %s at the address %s: set network.gang_address there: %w",
				member.Name, member.Host, runtime.ErrInvalid)
		}
	}
	return nil
}

// checkGang returns an error if this host can't attach the member of a gang that spec describes.
func (n *Networks) checkGang(spec runtime.NetworkSpec, records map[string]record) error {
	gang := spec.Gang
	if gang == nil {
		return nil
	}
	if err := n.validateGang(gang); err != nil {
		return err
	}
	if n.subnet.Overlaps(runtime.GangSubnet()) {
		return fmt.Errorf("the containers' network %s overlaps with %s, the network of gangs: change network.subnet: %w",
			n.subnet, runtime.GangSubnet(), runtime.ErrUnavailable)
	}
	self := gang.Members[gang.Rank]
	for id, r := range records {
		if other := r.Spec.Gang; id != spec.ID && other != nil && other.Members[other.Rank].VNI == self.VNI {
			return fmt.Errorf("network %s still has the VNI %d: %w", id, self.VNI, runtime.ErrUnavailable)
		}
	}
	if len(remoteHosts(gang)) == 0 {
		return nil
	}
	if routes, err := netlink.RouteGet(self.Host.AsSlice()); err != nil || len(routes) == 0 || routes[0].Type != unix.RTN_LOCAL {
		return fmt.Errorf("this host has no address %s for the packets of gangs: set network.gang_address to an address of this host: %w",
			self.Host, runtime.ErrUnavailable)
	}
	return nil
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
		return usualMTU
	}
	return slices.Min(sizes) - vxlanOverhead
}

// connectGang creates the missing parts of a member's network: the rules in the namespace, eth0, and the veth pairs to
// the members on this host.
func (n *Networks) connectGang(ctx context.Context, ns *os.File, r record, records map[string]record) error {
	gang, mtu := r.Spec.Gang, gangMTU(r.Spec.Gang)
	var rules strings.Builder
	err := memberRulesTemplate.Execute(&rules, map[string]any{
		"Gang": containerInterface, "WAN": wanInterface, "Member": r.visibleAddress(), "Address": r.Address,
		"CheckedMark": checkedMark, "ConnectionRate": connectionRate(),
	})
	if err != nil {
		return err
	}
	var link netlink.Link
	err = inNetNS(ns.Name(), func() error {
		if _, err := run(ctx, rules.String(), "nft", "-f", "-"); err != nil { // before packets can flow
			return fmt.Errorf("set the rules inside the namespace: %w", err)
		}
		link, err = findLink(containerInterface)
		return err
	})
	switch {
	case err != nil:
	case len(remoteHosts(gang)) == 0:
		err = inNetNS(ns.Name(), func() error { return ensureIdlePair(link != nil, mtu) })
	case link == nil:
		err = n.makeVXLAN(ns, r, mtu)
	}
	if err == nil {
		err = inNetNS(ns.Name(), func() error { return n.configureGangLink(gang) })
	}
	if err != nil {
		return err
	}
	for _, other := range n.localMembers(r, records) {
		if !hasAddress(n.nsPath(other.Spec.ID), other.visibleAddress()) {
			continue // the pair is created when the other member's network is completed
		}
		if err := n.connectMembers(r, other, mtu); err != nil {
			return fmt.Errorf("connect to %s on this host: %w", other.Spec.ID, err)
		}
	}
	return nil
}

// ensureIdlePair runs in the namespace of a member whose gang is on one host. There eth0 only holds the address, so eth0
// is one end of a veth pair that carries no packets. Unlike VXLAN, the pair needs no further module of the kernel, and
// no UDP port and VNI of the host, which another berthd on the host may use.
func ensureIdlePair(exists bool, mtu int) error {
	attrs := netlink.NewLinkAttrs()
	attrs.Name, attrs.MTU = idleInterface, mtu
	veth := netlink.NewVeth(attrs)
	veth.PeerName = containerInterface // the peer gets the lower index
	if !exists {
		if err := netlink.LinkAdd(veth); err != nil {
			return fmt.Errorf("make interface %s: %w", containerInterface, err)
		}
	}
	return netlink.LinkSetUp(veth) // some programs skip an interface without a carrier
}

// makeVXLAN creates eth0 of a member whose gang has other hosts. The request comes from the namespace of the host, so the
// UDP socket is there. The interface is never in the namespace of the host, so a crash leaves nothing there.
func (n *Networks) makeVXLAN(ns *os.File, r record, mtu int) error {
	gang := r.Spec.Gang
	attrs := netlink.NewLinkAttrs()
	// Older kernels refuse a name that an interface of the host has, such as eth0.
	attrs.Name = "gang" + strings.TrimPrefix(n.linkName(r.Spec.ID), "berth")
	attrs.MTU, attrs.HardwareAddr, attrs.Namespace = mtu, macOf(r.visibleAddress()), netlink.NsFd(int(ns.Fd()))
	vxlan := &netlink.Vxlan{LinkAttrs: attrs, VxlanId: int(gang.Members[gang.Rank].VNI), Port: n.gangPort, UDPCSum: true}
	vxlan.SrcAddr = gang.Members[gang.Rank].Host.AsSlice()
	if err := inNetNS(ns.Name(), func() error { return removeLink(attrs.Name) }); err != nil { // left by a crash
		return err
	}
	if err := netlink.LinkAdd(vxlan); errors.Is(err, unix.EEXIST) {
		return fmt.Errorf("another program of this host, such as a second berthd, uses the VNI %d at the UDP port %d: "+
			"give each cluster its own network.gang_port: %w",
			vxlan.VxlanId, n.gangPort, runtime.ErrUnavailable)
	} else if err != nil {
		return fmt.Errorf("make a VXLAN interface with the VNI %d (needs the kernel's module vxlan): %w", vxlan.VxlanId, err)
	}
	return inNetNS(ns.Name(), func() error {
		link, err := netlink.LinkByName(attrs.Name)
		if err != nil {
			return fmt.Errorf("interface %s: %w", attrs.Name, err)
		}
		return netlink.LinkSetName(link, containerInterface)
	})
}

// configureGangLink runs in the namespace of a member, and gives eth0 its address and a static entry for each member on
// another host. eth0 has no default destination and learns no addresses, so packets go to these members only.
func (n *Networks) configureGangLink(gang *runtime.GangSpec) error {
	link, err := netlink.LinkByName(containerInterface)
	if err != nil {
		return fmt.Errorf("interface %s: %w", containerInterface, err)
	}
	if err := netlink.LinkSetUp(link); errors.Is(err, unix.EADDRINUSE) {
		return fmt.Errorf("another program of this host uses the UDP port %d of gangs; `ss -ulpn` names the program: %w", n.gangPort, runtime.ErrUnavailable)
	} else if err != nil {
		return fmt.Errorf("set %s up: %w", containerInterface, err)
	}
	for rank, member := range gang.Members {
		if member.Host == gang.Members[gang.Rank].Host {
			continue
		}
		address := runtime.MemberAddress(rank)
		err := errors.Join(
			netlink.NeighSet(&netlink.Neigh{
				LinkIndex: link.Attrs().Index, Family: unix.AF_BRIDGE, Flags: netlink.NTF_SELF, State: netlink.NUD_PERMANENT,
				HardwareAddr: macOf(address), IP: member.Host.AsSlice(), VNI: int(member.VNI),
			}),
			netlink.NeighSet(neighbour(link, address)),
		)
		if err != nil {
			return fmt.Errorf("add the entries for %s to %s: %w", member.Name, containerInterface, err)
		}
	}
	own := netlink.Addr{IPNet: ipNetwork(runtime.MemberAddress(gang.Rank), runtime.GangSubnet().Bits())}
	if err := netlink.AddrReplace(link, &own); err != nil {
		return fmt.Errorf("give %s the address %s: %w", containerInterface, own.IPNet, err)
	}
	return nil
}

// localMembers returns the other members of a gang that have a namespace on this host. Members of an earlier attempt of
// the gang have other VNIs, so they don't count.
func (n *Networks) localMembers(r record, records map[string]record) (members []record) {
	gang := r.Spec.Gang
	for id, other := range records {
		g := other.Spec.Gang
		if g == nil || g.Rank == gang.Rank || !slices.Equal(g.Members, gang.Members) {
			continue
		}
		if g.Members[g.Rank].Host == gang.Members[gang.Rank].Host && isNetNS(n.nsPath(id)) {
			members = append(members, other)
		}
	}
	return members
}

// memberLinkName returns the name of the interface that leads to a member on the same host.
func memberLinkName(to record) string { return "member" + strconv.Itoa(to.Spec.Gang.Rank) }

// connectMembers connects two members on this host by a veth pair without addresses. VXLAN can't be used: within
// a host, the kernel hands a packet over with the route of the sender, and the receiver drops the packet.
func (n *Networks) connectMembers(a, b record, mtu int) error {
	pathA, pathB := n.nsPath(a.Spec.ID), n.nsPath(b.Spec.ID)
	if !hasLinks(pathA, memberLinkName(b)) || !hasLinks(pathB, memberLinkName(a)) {
		nsB, err := os.Open(pathB) // #nosec G304 -- below RunDir
		if err != nil {
			return err
		}
		defer nsB.Close()
		attrs := netlink.NewLinkAttrs()
		attrs.Name, attrs.MTU, attrs.HardwareAddr = memberLinkName(b), mtu, macOf(a.visibleAddress())
		veth := netlink.NewVeth(attrs)
		veth.PeerName, veth.PeerHardwareAddr, veth.PeerMTU = memberLinkName(a), macOf(b.visibleAddress()), uint32(mtu) // #nosec G115 -- at most 65535
		veth.PeerNamespace = netlink.NsFd(int(nsB.Fd()))
		// An existing end of the pair is stale: its peer is in an earlier namespace of the other member.
		if err := inNetNS(pathB, func() error { return removeLink(veth.PeerName) }); err != nil {
			return err
		}
		if err := inNetNS(pathA, func() error { return errors.Join(removeLink(attrs.Name), netlink.LinkAdd(veth)) }); err != nil {
			return err
		}
	}
	return errors.Join(inNetNS(pathB, func() error { return routeToMember(b, a) }), inNetNS(pathA, func() error { return routeToMember(a, b) }))
}

// routeToMember runs in the namespace of a member, and sends the packets for another member through their veth pair.
func routeToMember(from, to record) error {
	link, err := netlink.LinkByName(memberLinkName(to))
	if err != nil {
		return err
	}
	return errors.Join(
		netlink.LinkSetUp(link),
		netlink.NeighSet(neighbour(link, to.visibleAddress())),
		netlink.RouteReplace(&netlink.Route{
			LinkIndex: link.Attrs().Index, Dst: hostNetwork(to.visibleAddress()), Src: from.visibleAddress().AsSlice(), Scope: netlink.SCOPE_LINK,
		}),
	)
}

// hasLinks reports whether all named interfaces exist in a namespace and are up.
func hasLinks(nsPath string, names ...string) bool {
	return inNetNS(nsPath, func() error {
		for _, name := range names {
			link, err := netlink.LinkByName(name)
			if err != nil {
				return err
			}
			if link.Attrs().RawFlags&unix.IFF_UP == 0 {
				return unix.ENETDOWN
			}
		}
		return nil
	}) == nil
}

// isGangConnected reports whether a member has its interfaces to the gang, and whether the bridge knows the hardware
// address of the member. The member can't answer ARP for an address that none of its interfaces has.
func (n *Networks) isGangConnected(bridge netlink.Link, r record, records map[string]record) bool {
	path := n.nsPath(r.Spec.ID)
	entries, _ := netlink.NeighList(bridge.Attrs().Index, netlink.FAMILY_V4) // after an error, the result is false
	isKnown := slices.ContainsFunc(entries, func(e netlink.Neigh) bool { return e.State == netlink.NUD_PERMANENT && e.IP.Equal(r.Address.AsSlice()) })
	names := []string{containerInterface}
	for _, other := range n.localMembers(r, records) {
		names = append(names, memberLinkName(other))
	}
	return isKnown && hasLinks(path, names...) && hasAddress(path, r.visibleAddress())
}

// removeGangLinks deletes the interfaces between a namespace and its gang. The namespace can outlive its name, and the
// kernel refuses a second interface with the same VNI.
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
		// A deletion takes tens of milliseconds, for one interface as for a group, and a member can have 64 interfaces.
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
			return fmt.Errorf("remove the interfaces to the gang: %w", err)
		}
		return nil
	})
}
