package network

import (
	"errors"
	"os"
	"slices"
	"strconv"

	"github.com/vishvananda/netlink"
)

// A gang is a group of cooperating containers, its members; the rank of a member is its index. Any two members on the same
// host have a veth pair between their network namespaces. A record describes the network of one container.

// localMembers returns the other members of a gang that have a namespace on this host. Members of an earlier attempt of
// the gang have other VXLAN ids in their list Members, so they don't match.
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
			LinkIndex: link.Attrs().Index, Dst: singleAddressNetwork(to.visibleAddress()), Src: from.visibleAddress().AsSlice(), Scope: netlink.SCOPE_LINK,
		}),
	)
}
