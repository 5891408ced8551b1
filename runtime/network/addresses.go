package network

import (
	"net/netip"
	"slices"

	"berth/internal/message"
	"berth/runtime"
)

// freeAddress returns an address in the container subnet that none of the containers in records has. It continues from
// the last address it assigned instead of reusing one right away, so that late packets for a previous owner don't reach
// a new container.
//
// overlaps lists the host's other networks that overlap the subnet. If one of them is smaller than the subnet, its
// addresses are skipped.
func (n *Networks) freeAddress(records map[string]record, overlaps []usedNetwork) (netip.Addr, error) {
	used := map[netip.Addr]bool{}
	for _, r := range records {
		used[r.Address] = true
	}

	first := n.gateway.Next()
	start := first
	if last := n.lastAssignedAddress(used); last.IsValid() && n.isAssignable(last.Next()) {
		start = last.Next()
	}

	// Try each address once, wrapping around at the end of the subnet.
	address := start
	for {
		inOtherNetwork := slices.ContainsFunc(overlaps, func(u usedNetwork) bool {
			return u.prefix.Bits() > n.subnet.Bits() && u.prefix.Contains(address)
		})
		if !used[address] && !inOtherNetwork {
			n.lastAddress = address
			return address, nil
		}

		address = address.Next()
		if !n.isAssignable(address) {
			address = first
		}

		if address == start {
			return netip.Addr{}, message.Errorf("%w in %s (%d in use)", runtime.ErrNoAddress, n.subnet, len(used)).
				Advise("Configure a larger network.subnet")
		}
	}
}

// lastAssignedAddress returns the address that freeAddress assigned last. After a restart or a subnet change, that's
// unknown, so it returns the subnet's highest used address instead, or the zero Addr if none is used.
func (n *Networks) lastAssignedAddress(used map[netip.Addr]bool) netip.Addr {
	if n.lastAddress.IsValid() {
		return n.lastAddress
	}

	var highest netip.Addr
	for address := range used {
		if n.subnet.Contains(address) && (!highest.IsValid() || highest.Less(address)) {
			highest = address
		}
	}
	return highest
}

// isAssignable reports whether address can be given to a container. That's any address in the subnet except the network
// address, the gateway and the broadcast address.
func (n *Networks) isAssignable(address netip.Addr) bool {
	beforeBroadcast := n.subnet.Contains(address.Next())
	return beforeBroadcast && n.gateway.Less(address)
}
