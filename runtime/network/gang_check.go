package network

import (
	"fmt"
	"regexp"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"berth/internal/message"
	"berth/runtime"
)

// checkGang returns an error if spec describes a gang rank that this host can't attach. A gang is a group of containers
// that share a private network, and a rank is one of them. records describes this host's existing container networks.
func (n *Networks) checkGang(spec runtime.NetworkSpec, records map[string]record) error {
	gang := spec.Gang
	if gang == nil {
		return nil
	}
	if err := n.validateGang(gang); err != nil {
		return err
	}
	if n.subnet.Overlaps(runtime.GangSubnet()) {
		return message.Errorf("container subnet %s overlaps gang subnet %s: %w",
			n.subnet, runtime.GangSubnet(), runtime.ErrUnavailable).
			Advise("Change network.subnet")
	}

	// The rank's VXLAN network identifier (VNI) must be unique on this host.
	self := gang.Ranks[gang.Rank]
	for id, r := range records {
		other := r.Spec.Gang
		if id == spec.ID || other == nil {
			continue
		}
		if other.Ranks[other.Rank].VNI == self.VNI {
			return fmt.Errorf("network %s is still using VNI %d: %w", id, self.VNI, runtime.ErrUnavailable)
		}
	}

	if len(remoteHosts(gang)) == 0 {
		return nil
	}

	// The other hosts send this rank's packets to self.Host, so that must be one of this host's addresses.
	routes, err := netlink.RouteGet(self.Host.AsSlice())
	if err != nil || len(routes) == 0 || routes[0].Type != unix.RTN_LOCAL {
		return message.Errorf("gang address %s isn't assigned to this node: %w", self.Host, runtime.ErrUnavailable).
			Advise("Set network.gang_address to one of the node's addresses")
	}
	return nil
}

var rankName = regexp.MustCompile(`^[a-zA-Z0-9_.-]+$`)

// validateGang returns an error wrapping runtime.ErrInvalid if gang has an invalid size, name, VNI or address. The
// addresses come from other nodes, which may be hostile.
func (n *Networks) validateGang(gang *runtime.GangSpec) error {
	maxSize := 1<<(32-runtime.GangSubnet().Bits()) - 2 // without the network and broadcast addresses
	size := len(gang.Ranks)
	if gang.Rank < 0 || gang.Rank >= size || size > maxSize {
		return fmt.Errorf("rank %d or gang size %d is out of range (max size %d): %w",
			gang.Rank, size, maxSize, runtime.ErrInvalid)
	}

	hasRemote := len(remoteHosts(gang)) > 0
	for rank, peer := range gang.Ranks {
		earlier := gang.Ranks[:rank]
		duplicateVNI := slices.ContainsFunc(earlier, func(m runtime.GangRank) bool { return m.VNI == peer.VNI })
		reachable := peer.Host.Is4() && peer.Host.IsGlobalUnicast() && !n.subnet.Contains(peer.Host)
		switch {
		case !rankName.MatchString(peer.Name):
			return fmt.Errorf("name %q for rank %d must be a host name: %w", peer.Name, rank, runtime.ErrInvalid)
		case peer.VNI == 0 || peer.VNI > maxVNI || duplicateVNI:
			return fmt.Errorf("VNI %d for %s must be unique and between 1 and %d: %w",
				peer.VNI, peer.Name, maxVNI, runtime.ErrInvalid)
		case hasRemote && !reachable:
			return message.Errorf("the node running %s has gang address %s, which other nodes can't reach: %w",
				peer.Name, peer.Host, runtime.ErrInvalid).Advise("Set network.gang_address on that node")
		}
	}
	return nil
}
