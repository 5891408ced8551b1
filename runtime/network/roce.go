package network

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"berth/runtime"
)

// RoCE (RDMA over Ethernet) derives its addresses from the IP addresses of a NIC's interfaces. A container that uses
// RoCE therefore needs an interface of its own on each NIC. These are macvlan interfaces named rdma0, rdma1 and so on.
// DESIGN.md explains the addresses and the rules.

const rocePrefix = "rdma"

// roceRules drops all IP traffic on the RoCE interfaces except neighbor discovery, because that traffic would bypass
// the host's firewall. RDMA still works, because the NIC sends and receives its packets without involving the kernel.
const roceRules = `table inet berth-roce {
	chain check {
		icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert, mld-listener-query, mld-listener-report, mld2-listener-report } accept
		drop
	}
	chain incoming {
		type filter hook prerouting priority raw
		iifname "` + rocePrefix + `*" jump check
	}
	chain outgoing {
		type filter hook postrouting priority raw
		oifname "` + rocePrefix + `*" jump check
	}
}
`

// roceSysctls are applied to each RoCE interface, in this order. In each name, %s stands for the interface.
var roceSysctls = []struct{ name, value string }{
	{"net/ipv4/conf/%s/arp_ignore", "8"},    // don't answer ARP for the container's IPv4 addresses
	{"net/ipv6/conf/%s/addr_gen_mode", "1"}, // don't derive an address from the MAC address
	{"net/ipv6/conf/%s/accept_ra", "0"},     // ignore router advertisements
	{"net/ipv6/conf/%s/disable_ipv6", "0"},  // enable IPv6, which is off in the rest of the namespace
}

// roceRange returns the /96 network reserved for a container's RoCE addresses, or the zero Prefix if it has no RoCE
// interfaces. The last 80 bits of the prefix come from a hash of the container's ID, so addresses need no allocation.
func roceRange(spec runtime.NetworkSpec) netip.Prefix {
	if len(spec.RoCEInterfaces) == 0 {
		return netip.Prefix{}
	}

	sum := sha256.Sum256([]byte(spec.ID))
	address := [16]byte{0xfe, 0x80}
	copy(address[2:12], sum[:])
	address[2] |= 0x80 // stay out of fe80::/64, which NCCL won't use
	return netip.PrefixFrom(netip.AddrFrom16(address), 96)
}

// addRoCEInterfaces creates the RoCE interfaces in a new network namespace. They disappear with the namespace.
func (n *Networks) addRoCEInterfaces(ctx context.Context, spec runtime.NetworkSpec) error {
	if len(spec.RoCEInterfaces) == 0 {
		return nil
	}

	ns, err := os.Open(n.nsPath(spec.ID))
	if err != nil {
		return err
	}
	defer ns.Close()

	// Apply the rules first, so that the interfaces are never unfiltered.
	err = inNetNS(ns.Name(), func() error {
		_, err := run(ctx, roceRules, "nft", "-f", "-")
		return err
	})
	if err != nil {
		return fmt.Errorf("apply RoCE rules: %w", err)
	}

	address := roceRange(spec).Addr()
	for i, nic := range spec.RoCEInterfaces {
		address = address.Next()
		if err := addRoCEInterface(ns, nic, rocePrefix+strconv.Itoa(i), address); err != nil {
			return fmt.Errorf("create RoCE interface on %s (requires IPv6 and the macvlan kernel module): %w",
				nic, err)
		}
	}
	return nil
}

// addRoCEInterface creates a macvlan interface on the named NIC, and configures it inside ns.
func addRoCEInterface(ns *os.File, nic, name string, address netip.Addr) error {
	parent, err := netlink.LinkByName(nic)
	if err != nil {
		return err
	}

	// Start with a temporary name. Older kernels reject a name that's in use on the host, and some hosts have an rdma0.
	attrs := netlink.NewLinkAttrs()
	attrs.Name = "berth-new-roce"
	attrs.ParentIndex = parent.Attrs().Index
	attrs.Namespace = netlink.NsFd(int(ns.Fd()))
	if err := netlink.LinkAdd(&netlink.Macvlan{LinkAttrs: attrs, Mode: netlink.MACVLAN_MODE_BRIDGE}); err != nil {
		return err
	}

	return inNetNS(ns.Name(), func() error {
		link, err := netlink.LinkByName(attrs.Name)
		if err != nil {
			return err
		}
		if err := netlink.LinkSetName(link, name); err != nil {
			return err
		}

		for _, setting := range roceSysctls {
			if _, err := setSysctl(fmt.Sprintf(setting.name, name), setting.value); err != nil {
				return err
			}
		}

		if err := netlink.LinkSetUp(link); err != nil {
			return err
		}

		return netlink.AddrAdd(link, &netlink.Addr{
			IPNet: &net.IPNet{IP: address.AsSlice(), Mask: net.CIDRMask(10, 128)}, // link-local, fe80::/10
			Flags: unix.IFA_F_NODAD,
		})
	})
}
