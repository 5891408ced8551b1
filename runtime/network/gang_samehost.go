package network

import (
	"errors"
	"os"
	"slices"
	"strconv"

	"github.com/vishvananda/netlink"
)

// A gang is a group of containers, called ranks, that share a private network (see gang.go). Ranks on different hosts
// talk through VXLAN. When two ranks run on the same host, a veth pair connects their network namespaces directly.

// localRanks returns the other ranks in r's gang that have a namespace on this host. Two records belong to the same
// gang if their Ranks lists are equal. That excludes leftovers from an earlier attempt to run the gang, because their
// lists have different VXLAN network identifiers.
func (n *Networks) localRanks(r record, records map[string]record) (ranks []record) {
	gang := r.Spec.Gang
	for id, other := range records {
		otherGang := other.Spec.Gang
		if otherGang == nil || otherGang.Rank == gang.Rank || !slices.Equal(otherGang.Ranks, gang.Ranks) {
			continue
		}

		sameHost := gang.Ranks[otherGang.Rank].Host == gang.Ranks[gang.Rank].Host
		if sameHost && isNetNS(n.nsPath(id)) {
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

	paired := hasLinks(pathA, a.visibleAddress(), rankLinkName(b)) &&
		hasLinks(pathB, b.visibleAddress(), rankLinkName(a))
	if !paired {
		if err := n.makeRankPair(a, b, mtu); err != nil {
			return err
		}
	}

	errB := inNetNS(pathB, func() error { return routeToRank(b, a) })
	errA := inNetNS(pathA, func() error { return routeToRank(a, b) })
	return errors.Join(errB, errA)
}

// makeRankPair creates the veth pair between two ranks on this host.
func (n *Networks) makeRankPair(a, b record, mtu int) error {
	nsB, err := os.Open(n.nsPath(b.Spec.ID)) // #nosec G304 -- below RunDir
	if err != nil {
		return err
	}
	defer nsB.Close()

	attrs := netlink.NewLinkAttrs()
	attrs.Name = rankLinkName(b)
	attrs.MTU = mtu
	attrs.HardwareAddr = macOf(a.visibleAddress())

	veth := netlink.NewVeth(attrs)
	veth.PeerName = rankLinkName(a)
	veth.PeerHardwareAddr = macOf(b.visibleAddress())
	veth.PeerMTU = uint32(mtu) // #nosec G115 -- at most 65535
	veth.PeerNamespace = netlink.NsFd(int(nsB.Fd()))

	// If either end already exists, it's stale: its peer is in the other rank's previous namespace.
	if err := inNetNS(nsB.Name(), func() error { return removeLink(veth.PeerName) }); err != nil {
		return err
	}
	return inNetNS(n.nsPath(a.Spec.ID), func() error {
		if err := removeLink(attrs.Name); err != nil {
			return err
		}
		return netlink.LinkAdd(veth)
	})
}

// routeToRank adds a route that sends packets for the rank to through the veth pair between the two ranks. It must run
// in the namespace of the rank from.
func routeToRank(from, to record) error {
	link, err := netlink.LinkByName(rankLinkName(to))
	if err != nil {
		return err
	}

	route := &netlink.Route{
		LinkIndex: link.Attrs().Index,
		Dst:       singleAddressNetwork(to.visibleAddress()),
		Src:       from.visibleAddress().AsSlice(),
		Scope:     netlink.SCOPE_LINK,
	}
	return errors.Join(
		netlink.LinkSetUp(link),
		netlink.NeighSet(arpEntry(link, to.visibleAddress())),
		netlink.RouteReplace(route),
	)
}
