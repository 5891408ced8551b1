package network

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Interface is one of this host's network interfaces, together with one of its addresses.
type Interface struct {
	Name    string
	Address string

	// SpeedMbit is the speed of the fastest NIC underneath the interface, or 0 if it's unknown or there is no NIC.
	SpeedMbit int64

	MTU int
}

// FindInterfaces looks for a faster alternative to the interface that has the given address. used is the interface with
// that address. faster is the fastest interface with a global address of the same IP version, if it beats used. Each
// result is the zero value if there's no such interface.
func FindInterfaces(address netip.Addr) (used, faster Interface, err error) {
	links, err := listLinks()
	if err != nil {
		return used, faster, err
	}
	addresses, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
	if err != nil {
		return used, faster, fmt.Errorf("list node addresses: %w", err)
	}

	host := hostLinks{all: links, nicSpeed: readNICSpeed}
	used, faster = host.compare(addresses, address)
	return used, faster, nil
}

// hostLinks holds a host's interfaces, and a way to look up a NIC's speed in Mbit/s.
type hostLinks struct {
	all      []netlink.Link
	nicSpeed func(name string) int64
}

// compare implements FindInterfaces, given all of the host's addresses.
func (h hostLinks) compare(addresses []netlink.Addr, usedAddress netip.Addr) (used, faster Interface) {
	for _, a := range addresses {
		address, _ := netip.AddrFromSlice(a.IP) // an invalid address matches no case below
		address = address.Unmap()
		iface := h.describe(a.LinkIndex, address)

		usable := address.IsGlobalUnicast() && address.Is4() == usedAddress.Is4()
		switch {
		case address == usedAddress:
			used = iface
		case usable && iface.SpeedMbit > faster.SpeedMbit:
			faster = iface
		}
	}

	// Don't suggest replacing an interface with no known speed. It may be a VPN that the operator chose on purpose, or
	// a virtual machine's fast NIC.
	if used.SpeedMbit == 0 || faster.SpeedMbit <= used.SpeedMbit {
		return used, Interface{}
	}
	return used, faster
}

// describe returns the interface with the given index, or the zero value if there is none.
func (h hostLinks) describe(index int, address netip.Addr) Interface {
	at := slices.IndexFunc(h.all, func(l netlink.Link) bool { return l.Attrs().Index == index })
	if at < 0 {
		return Interface{}
	}
	link := h.all[at]
	return Interface{
		Name:      link.Attrs().Name,
		Address:   address.String(),
		SpeedMbit: h.speedOf(link, 0),
		MTU:       link.Attrs().MTU,
	}
}

// maxNesting is the kernel's limit on how deeply interfaces can be stacked.
const maxNesting = 8

// speedOf returns the speed of the fastest working NIC underneath link. The speed that the kernel reports for a virtual
// interface is meaningless: every veth pair claims 10 Gbit/s, and a single connection uses only one NIC in a bond.
func (h hostLinks) speedOf(link netlink.Link, depth int) (mbit int64) {
	attrs := link.Attrs()
	working := attrs.Flags&net.FlagUp != 0 && attrs.RawFlags&unix.IFF_RUNNING != 0
	if !working || depth > maxNesting {
		return 0
	}
	if link.Type() == "device" || link.Type() == "ipoib" {
		return h.nicSpeed(attrs.Name)
	}

	// Descend into the link's ports (as in a bridge or bond) and its parent (as in a VLAN). Only the kinds in lanKinds
	// have a real parent; a veth's is just its other end. NetNsID is negative if the parent is in this namespace.
	hasParent := slices.Contains(lanKinds, link.Type()) && attrs.NetNsID < 0
	for _, lower := range h.all {
		port := lower.Attrs().MasterIndex == attrs.Index
		parent := hasParent && lower.Attrs().Index == attrs.ParentIndex
		if port || parent {
			mbit = max(mbit, h.speedOf(lower, depth+1))
		}
	}
	return mbit
}

// readNICSpeed returns a NIC's speed in Mbit/s, or 0 if it can't be read or the driver doesn't know it.
func readNICSpeed(name string) int64 {
	path := filepath.Join("/sys/class/net", name, "speed")
	text, err := os.ReadFile(path) // #nosec G304 -- the name is from the kernel
	if err != nil {
		return 0
	}
	mbit, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 32)
	if err != nil {
		return 0
	}
	return max(mbit, 0)
}
