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

// Interface is a network interface of this host with one of its addresses.
type Interface struct {
	Name      string
	Address   string
	SpeedMbit int64 // of the fastest network card below the interface; 0: unknown, or there is no card
	MTU       int
}

// FindInterfaces returns the interface that has the given address (used). If other interfaces with a global address of
// the same IP version are faster, it also returns the fastest of them (faster). An interface that isn't found is the
// zero value.
func FindInterfaces(address netip.Addr) (used, faster Interface, err error) {
	links, err := listLinks()
	if err != nil {
		return used, faster, err
	}
	addresses, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
	if err != nil {
		return used, faster, fmt.Errorf("list node addresses: %w", err)
	}
	used, faster = hostLinks{links, readCardSpeed}.compare(addresses, address)
	return used, faster, nil
}

// hostLinks are the interfaces of a host.
type hostLinks struct {
	all       []netlink.Link
	cardSpeed func(name string) int64
}

func (h hostLinks) compare(addresses []netlink.Addr, usedAddress netip.Addr) (used, faster Interface) {
	for _, a := range addresses {
		address, _ := netip.AddrFromSlice(a.IP) // an invalid address matches no case below
		address = address.Unmap()
		switch i := h.describe(a.LinkIndex, address); {
		case address == usedAddress:
			used = i
		case address.IsGlobalUnicast() && address.Is4() == usedAddress.Is4() && i.SpeedMbit > faster.SpeedMbit:
			faster = i
		}
	}

	// An interface without a speed may be a VPN that the operator wants, or the fast card of a virtual machine. So no
	// other interface is suggested for it.
	if used.SpeedMbit == 0 || faster.SpeedMbit <= used.SpeedMbit {
		return used, Interface{}
	}
	return used, faster
}

// describe returns the zero value if no interface has the index.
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

// maxNesting is the kernel's limit for interfaces on top of each other.
const maxNesting = 8

// speedOf returns the speed of the fastest working card below an interface. The speed that the kernel reports for a
// virtual interface means nothing: each veth pair claims 10 Gbit/s, and one connection uses one card of a bond.
func (h hostLinks) speedOf(link netlink.Link, depth int) (mbit int64) {
	attrs := link.Attrs()
	if attrs.Flags&net.FlagUp == 0 || attrs.RawFlags&unix.IFF_RUNNING == 0 || depth > maxNesting {
		return 0
	}
	if link.Type() == "device" || link.Type() == "ipoib" {
		return h.cardSpeed(attrs.Name)
	}

	hasParent := slices.Contains(lanKinds, link.Type()) && attrs.NetNsID < 0 // the parent of a veth is its other end
	for _, lower := range h.all {
		if lower.Attrs().MasterIndex == attrs.Index || hasParent && lower.Attrs().Index == attrs.ParentIndex {
			mbit = max(mbit, h.speedOf(lower, depth+1))
		}
	}
	return mbit
}

// readCardSpeed returns 0 if the driver of the card doesn't know the speed.
func readCardSpeed(name string) int64 {
	text, _ := os.ReadFile(filepath.Join("/sys/class/net", name, "speed")) // #nosec G304 -- the name is from the kernel
	mbit, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 32)
	if err != nil {
		return 0
	}
	return max(mbit, 0)
}
