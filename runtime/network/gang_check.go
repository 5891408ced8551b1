package network

import (
	"fmt"
	"regexp"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"berth/model/message"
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
		return message.Errorf("container subnet %s overlaps gang subnet %s: %w", n.subnet, runtime.GangSubnet(), runtime.ErrUnavailable).
			Advise("Change network.subnet")
	}
	self := gang.Members[gang.Rank]
	for id, r := range records {
		if other := r.Spec.Gang; id != spec.ID && other != nil && other.Members[other.Rank].VNI == self.VNI {
			return fmt.Errorf("network %s is still using VNI %d: %w", id, self.VNI, runtime.ErrUnavailable)
		}
	}
	if len(remoteHosts(gang)) == 0 {
		return nil
	}
	if routes, err := netlink.RouteGet(self.Host.AsSlice()); err != nil || len(routes) == 0 || routes[0].Type != unix.RTN_LOCAL {
		return message.Errorf("gang address %s isn't assigned to this node: %w", self.Host, runtime.ErrUnavailable).
			Advise("Set network.gang_address to one of the node's addresses")
	}
	return nil
}

var memberName = regexp.MustCompile(`^[a-zA-Z0-9_.-]+$`)

// validateGang returns runtime.ErrInvalid for a gang that can't have a network. The addresses come from other nodes,
// which may be hostile.
func (n *Networks) validateGang(gang *runtime.GangSpec) error {
	most := 1<<(32-runtime.GangSubnet().Bits()) - 2 // without the network and broadcast addresses
	if size := len(gang.Members); gang.Rank < 0 || gang.Rank >= size || size > most {
		return fmt.Errorf("rank %d or gang size %d is out of range (max size %d): %w", gang.Rank, size, most, runtime.ErrInvalid)
	}
	hasRemote := len(remoteHosts(gang)) > 0
	for rank, member := range gang.Members {
		isTaken := slices.ContainsFunc(gang.Members[:rank], func(m runtime.GangMember) bool { return m.VNI == member.VNI })
		isReachable := member.Host.Is4() && member.Host.IsGlobalUnicast() && !n.subnet.Contains(member.Host)
		switch {
		case !memberName.MatchString(member.Name):
			return fmt.Errorf("name %q for rank %d must be a host name: %w", member.Name, rank, runtime.ErrInvalid)
		case member.VNI == 0 || member.VNI > maxVNI || isTaken:
			return fmt.Errorf("VNI %d for %s must be unique and between 1 and %d: %w", member.VNI, member.Name, maxVNI, runtime.ErrInvalid)
		case hasRemote && !isReachable:
			return message.Errorf("the node running %s has gang address %s, which other nodes can't reach: %w",
				member.Name, member.Host, runtime.ErrInvalid).Advise("Set network.gang_address on that node")
		}
	}
	return nil
}
