package network

import (
	"fmt"
	"regexp"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"berth/runtime"
)

// A gang is a group of cooperating containers, its members; the rank of a member is its index. Members on different hosts
// reach each other through VXLAN, where each member has its own network identifier (VNI).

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
		return fmt.Errorf("this node has no address %s for the packets of gangs: set network.gang_address to an address of this node: %w",
			self.Host, runtime.ErrUnavailable)
	}
	return nil
}

var memberName = regexp.MustCompile(`^[a-zA-Z0-9_.-]+$`)

// validateGang returns runtime.ErrInvalid for a gang that can't have a network. The addresses come from other nodes,
// which may be hostile.
func (n *Networks) validateGang(gang *runtime.GangSpec) error {
	most := 1<<(32-runtime.GangSubnet().Bits()) - 2 // without the network and broadcast addresses
	if size := len(gang.Members); gang.Rank < 0 || gang.Rank >= size || size > most {
		return fmt.Errorf("rank %d in a gang of %d jobs: want a rank below the size, and at most %d jobs: %w", gang.Rank, size, most, runtime.ErrInvalid)
	}
	hasRemote := len(remoteHosts(gang)) > 0
	for rank, member := range gang.Members {
		isTaken := slices.ContainsFunc(gang.Members[:rank], func(m runtime.GangMember) bool { return m.VNI == member.VNI })
		isReachable := member.Host.Is4() && member.Host.IsGlobalUnicast() && !n.subnet.Contains(member.Host)
		switch {
		case !memberName.MatchString(member.Name):
			return fmt.Errorf("name %q of rank %d: want a host name: %w", member.Name, rank, runtime.ErrInvalid)
		case member.VNI == 0 || member.VNI > maxVNI || isTaken:
			return fmt.Errorf("VNI %d of %s: want 1 to %d, and another VNI for each job: %w", member.VNI, member.Name, maxVNI, runtime.ErrInvalid)
		case hasRemote && !isReachable:
			return fmt.Errorf("other nodes can't reach the node of %s at the address %s: set network.gang_address there: %w",
				member.Name, member.Host, runtime.ErrInvalid)
		}
	}
	return nil
}
