package network

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

const defaultMTU = 1500

// maxDumpAttempts is how many times a netlink listing (a dump) is tried if concurrent changes keep interrupting it.
const maxDumpAttempts = 100

// macOf derives a MAC address from an IPv4 address, by adding a fixed, locally administered prefix.
func macOf(address netip.Addr) net.HardwareAddr {
	b := address.As4()
	return net.HardwareAddr{0x0a, 0x59, b[0], b[1], b[2], b[3]}
}

func hasMAC(link netlink.Link, mac net.HardwareAddr) bool {
	return bytes.Equal(link.Attrs().HardwareAddr, mac)
}

// ensureMAC restores an interface's MAC address if another program has changed it. Setting the address makes the kernel
// drop the interface's ARP entries, including the static ones.
func ensureMAC(link netlink.Link, mac net.HardwareAddr) error {
	if hasMAC(link, mac) {
		return nil
	}
	if err := netlink.LinkSetHardwareAddr(link, mac); err != nil {
		return fmt.Errorf("set MAC address of %s: %w", link.Attrs().Name, err)
	}
	return nil
}

// findLink returns the named interface, or nil if it doesn't exist.
func findLink(name string) (netlink.Link, error) {
	link, err := netlink.LinkByName(name)
	if _, missing := errors.AsType[netlink.LinkNotFoundError](err); missing {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("interface %s: %w", name, err)
	}
	return link, nil
}

// listLinks returns the interfaces in the current network namespace. It retries if a concurrent change interrupts the
// netlink dump.
func listLinks() ([]netlink.Link, error) {
	for tries := 1; ; tries++ {
		links, err := netlink.LinkList()
		if err == nil {
			return links, nil
		}
		if !errors.Is(err, netlink.ErrDumpInterrupted) || tries == maxDumpAttempts {
			return nil, fmt.Errorf("list network interfaces: %w", err)
		}
	}
}

// uplinkMTU returns the MTU of the interface with the host's default route, up to defaultMTU.
func uplinkMTU() int {
	routes, _ := netlink.RouteList(nil, netlink.FAMILY_V4) // without routes, the result is defaultMTU
	for _, route := range routes {
		defaultRoute := route.Dst == nil || route.Dst.IP.IsUnspecified()
		if !defaultRoute {
			continue
		}
		if link, err := netlink.LinkByIndex(route.LinkIndex); err == nil {
			return min(link.Attrs().MTU, defaultMTU)
		}
	}
	return defaultMTU
}

// arpEntry returns a static ARP entry on link that maps address to the MAC address derived from it.
func arpEntry(link netlink.Link, address netip.Addr) *netlink.Neigh {
	return &netlink.Neigh{
		LinkIndex:    link.Attrs().Index,
		Family:       netlink.FAMILY_V4,
		State:        netlink.NUD_PERMANENT,
		IP:           address.AsSlice(),
		HardwareAddr: macOf(address),
	}
}

// singleAddressNetwork returns the /32 network for address.
func singleAddressNetwork(address netip.Addr) *net.IPNet { return ipNetwork(address, 32) }

func ipNetwork(address netip.Addr, bits int) *net.IPNet {
	return &net.IPNet{IP: address.AsSlice(), Mask: net.CIDRMask(bits, 32)}
}

// hasAddress reports whether eth0 in the namespace at nsPath has address. An error counts as not found.
func hasAddress(nsPath string, address netip.Addr) bool {
	found := false
	_ = inNetNS(nsPath, func() error {
		link, err := netlink.LinkByName(containerInterface)
		if err != nil {
			return err
		}

		// An interrupted dump returns partial results along with its error, and a match among them still counts.
		addresses, err := netlink.AddrList(link, netlink.FAMILY_V4)
		found = slices.ContainsFunc(addresses, func(a netlink.Addr) bool { return a.IP.Equal(address.AsSlice()) })
		return err
	})
	return found
}

// removeLink removes an interface and its peer. A missing interface is not an error.
func removeLink(name string) error {
	link, err := findLink(name)
	if err != nil || link == nil {
		return err
	}

	// ENODEV means that the interface has just disappeared along with its peer's namespace.
	if err := netlink.LinkDel(link); err != nil && !errors.Is(err, unix.ENODEV) {
		return fmt.Errorf("remove interface %s: %w", name, err)
	}
	return nil
}

func setLoopbackUp() error {
	link, err := netlink.LinkByName("lo")
	if err != nil {
		return err
	}
	return netlink.LinkSetUp(link)
}

// hasLinks reports whether all the named interfaces exist in the namespace at nsPath, are up, and have the MAC address
// derived from address.
func hasLinks(nsPath string, address netip.Addr, names ...string) bool {
	// The specific errors below don't matter. Any error means false.
	err := inNetNS(nsPath, func() error {
		for _, name := range names {
			link, err := netlink.LinkByName(name)
			if err != nil {
				return err
			}
			if link.Attrs().RawFlags&unix.IFF_UP == 0 {
				return unix.ENETDOWN
			}
			if !hasMAC(link, macOf(address)) {
				return unix.EADDRNOTAVAIL
			}
		}
		return nil
	})
	return err == nil
}
