package network

import (
	"errors"
	"os"
	"slices"
	"strconv"

	"github.com/vishvananda/netlink"
)

// When two ranks of a gang run on the same host, a veth pair connects their network namespaces directly. See gang.go
// for an overview of gang networks.

// localRanks returns the other ranks in r's gang that have a namespace on this host. Ranks left over from an earlier
// attempt of the gang have different VNIs in their Ranks list, so they don't match.
func (n *Networks) localRanks(r record, records map[string]record) (ranks []record) {
	gang := r.Spec.Gang
	for id, other := range records {
		g := other.Spec.Gang
		if g == nil || g.Rank == gang.Rank || !slices.Equal(g.Ranks, gang.Ranks) {
			continue
		}
		if g.Ranks[g.Rank].Host == gang.Ranks[gang.Rank].Host && isNetNS(n.nsPath(id)) {
			ranks = append(ranks, other)
		}
	}
	return ranks
}

// rankLinkName returns the name of the interface that leads to a rank on the same host.
func rankLinkName(to record) string { return "rank" + strconv.Itoa(to.Spec.Gang.Rank) }

// connectRanks connects two ranks on this host with a veth pair that has no IP addresses. VXLAN doesn't work here:
// within one host, the kernel delivers a packet with the sender's route still attached, and the receiver drops it.
func (n *Networks) connectRanks(a, b record, mtu int) error {
	pathA := n.nsPath(a.Spec.ID)
	pathB := n.nsPath(b.Spec.ID)
	if !hasLinks(pathA, a.visibleAddress(), rankLinkName(b)) || !hasLinks(pathB, b.visibleAddress(), rankLinkName(a)) {
		nsB, err := os.Open(pathB) // #nosec G304 -- below RunDir
		if err != nil {
			return err
		}
		defer nsB.Close()

		attrs := netlink.NewLinkAttrs()
		attrs.Name, attrs.MTU, attrs.HardwareAddr = rankLinkName(b), mtu, macOf(a.visibleAddress())
		veth := netlink.NewVeth(attrs)
		veth.PeerName, veth.PeerHardwareAddr, veth.PeerMTU = rankLinkName(a), macOf(b.visibleAddress()), uint32(mtu) // #nosec G115 -- at most 65535
		veth.PeerNamespace = netlink.NsFd(int(nsB.Fd()))

		// An existing end of the pair is stale: its peer is in an earlier namespace of the other rank.
		if err := inNetNS(pathB, func() error { return removeLink(veth.PeerName) }); err != nil {
			return err
		}
		if err := inNetNS(pathA, func() error { return errors.Join(removeLink(attrs.Name), netlink.LinkAdd(veth)) }); err != nil {
			return err
		}
	}
	return errors.Join(inNetNS(pathB, func() error { return routeToRank(b, a) }), inNetNS(pathA, func() error { return routeToRank(a, b) }))
}

// routeToRank runs in the namespace of a rank, and sends the packets for another rank through their veth pair.
func routeToRank(from, to record) error {
	link, err := netlink.LinkByName(rankLinkName(to))
	if err != nil {
		return err
	}

	return errors.Join(
		netlink.LinkSetUp(link),
		netlink.NeighSet(neighbour(link, to.visibleAddress())),
		netlink.RouteReplace(&netlink.Route{
			LinkIndex: link.Attrs().Index,
			Dst:       singleAddressNetwork(to.visibleAddress()),
			Src:       from.visibleAddress().AsSlice(),
			Scope:     netlink.SCOPE_LINK,
		}),
	)
}
