package network

import (
	"net/netip"
	"slices"

	"berth/internal/message"
	"berth/runtime"
)

// freeAddress returns an unused address, searching from the last assigned address, so that late
// packets for the previous owner of an address reach nobody. Other networks inside the subnet are left out.
func (n *Networks) freeAddress(records map[string]record, overlaps []usedNetwork) (netip.Addr, error) {
	used := map[netip.Addr]bool{}
	for _, r := range records {
		used[r.Address] = true
	}

	last := n.lastAddress
	if !last.IsValid() { // after a restart or a change of the subnet: take the highest address in use
		for address := range used {
			if n.subnet.Contains(address) && (!last.IsValid() || last.Less(address)) {
				last = address
			}
		}
	}

	first := n.gateway.Next()
	start := first
	if last.IsValid() && n.isAssignable(last.Next()) {
		start = last.Next()
	}

	for address := start; ; {
		foreign := slices.ContainsFunc(overlaps, func(u usedNetwork) bool { return u.prefix.Bits() > n.subnet.Bits() && u.prefix.Contains(address) })
		if !used[address] && !foreign {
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

// isAssignable reports whether the address may be assigned to a container: not the address of the
// network, of the host or the broadcast address (the last one).
func (n *Networks) isAssignable(address netip.Addr) bool {
	return n.subnet.Contains(address.Next()) && n.gateway.Less(address)
}
