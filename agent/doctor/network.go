package doctor

import (
	"context"
	"encoding/binary"
	"math/bits"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"berth/model"
)

// nftProbe is a ruleset that uses the same features as berth's firewall. With nft -c, the kernel checks it without
// applying it.
const nftProbe = `table inet berth-doctor {
	map ports { type ipv4_addr . inet_service : ipv4_addr . inet_service; }
	set rates { type ipv4_addr; size 65535; flags dynamic, timeout; timeout 1m; }
	chain publish {
		type nat hook prerouting priority dstnat; policy accept;
		dnat ip to ip daddr . tcp dport map @ports
		fib daddr type local accept
	}
	chain through {
		type filter hook forward priority filter; policy accept;
		ct direction reply accept
		ct status & confirmed == 0 update @rates { ip saddr limit rate over 500/second } drop
		meta oifkind != "vlan" reject with icmpx type admin-prohibited
	}
	chain leaving {
		type nat hook postrouting priority srcnat; policy accept;
		ip saddr 192.0.2.0/24 masquerade
	}
}`

// countProbe is a ruleset that tests whether the kernel can count connections (nft_connlimit). berth works without
// that feature.
const countProbe = "table inet berth-doctor { chain count { ct count over 1 drop; }; }"

// checkFirewall checks that nft and iptables work, and that the kernel accepts the kinds of rules that berth uses.
func (e *checker) checkFirewall(ctx context.Context) {
	if missing := e.missingPrograms("nft", "iptables", "iptables-restore"); missing != "" {
		e.fail("firewall-tools", e.installCommand("nftables iptables"), "can't set firewall rules: missing %s", missing)
		return
	}
	if e.skipUnlessRoot("firewall-tools") {
		return
	}

	if _, err := e.Run(ctx, e.findProgram("nft"), "-c", nftProbe); err != nil {
		e.fail("firewall-tools",
			"install your distribution's full kernel (nf_tables, nft_nat, nft_masq, nft_fib_inet, nft_reject_inet)",
			"kernel rejected berth's firewall rules: %v", err)
		return
	}
	if _, err := e.Run(ctx, e.findProgram("iptables"), "-w", "5", "-S", "FORWARD"); err != nil {
		e.fail("firewall-tools", "run iptables -S FORWARD for details (Debian's iptables package works with nf_tables)",
			"iptables failed: %v", err)
		return
	}

	if _, err := e.Run(ctx, e.findProgram("nft"), "--check", countProbe); err != nil {
		e.warn("firewall-tools", "install a kernel that includes the nft_connlimit module",
			"kernel doesn't support connection limits, so one container could fill the node's conntrack table")
		return
	}
	e.ok("firewall-tools", "nft and iptables are working")
}

// checkForwarding checks that IP forwarding is on, once berthd has set up the container network.
func (e *checker) checkForwarding(context.Context) {
	if e.read("/proc/sys/net/ipv4/ip_forward") == "1" {
		e.ok("forwarding", "net.ipv4.ip_forward is on")
		return
	}

	networkSetUp := e.daemonPid() != 0 && e.exists("/proc/sys/net/ipv4/conf/"+e.Bridge)
	if networkSetUp {
		e.warn("forwarding", "sysctl -w net.ipv4.ip_forward=1",
			"something turned net.ipv4.ip_forward off, so containers have no network until berthd turns it back on "+
				"(look for it in /etc/sysctl.conf and /etc/sysctl.d)")
		return
	}
	e.ok("forwarding",
		"net.ipv4.ip_forward is off; berthd will enable it when needed (make sure nothing in sysctl.d turns it back off)")
}

// checkRoutes checks that the configured subnet doesn't overlap any of the host's routes. berthd separately checks the
// subnet that it actually uses.
func (e *checker) checkRoutes(context.Context) {
	if !e.Subnet.IsValid() {
		e.ok("subnet", "berthd picks an unused subnet automatically")
		return
	}

	for line := range strings.Lines(e.read("/proc/net/route")) {
		fields := strings.Fields(line) // Iface Destination Gateway Flags RefCnt Use Metric Mask ...
		if len(fields) < 8 {
			continue
		}
		iface := fields[0]
		if iface == e.Bridge {
			continue // berth's own route to the container subnet
		}

		// Ignore routes wider than /8. They're the default route, or the two halves that some VPNs replace it with.
		route := routePrefix(fields[1], fields[7])
		if route.Bits() >= 8 && route.Overlaps(e.Subnet) {
			// Without the setting, berthd picks a subnet that's free.
			e.fail("subnet", setCommand("network.subnet", "")+andRestart,
				"container subnet %s overlaps the route to %s on %s", e.Subnet, route, iface)
			return
		}
	}
	e.ok("subnet", "%s doesn't overlap any routes", e.Subnet)
}

// suggestDNSServer replaces the general advice on a DNS problem with a command, if the host's router resolves names.
func (e *checker) suggestDNSServer(ctx context.Context) {
	i := slices.IndexFunc(e.checks, func(c model.Check) bool { return c.Name == "dns" })
	if i < 0 {
		return
	}

	for line := range strings.Lines(e.read("/proc/net/route")) {
		fields := strings.Fields(line) // Iface Destination Gateway ...
		isDefaultRoute := len(fields) >= 3 && fields[1] == "00000000"
		if !isDefaultRoute {
			continue
		}

		router := routePrefix(fields[2], "0").Addr()
		if !router.IsUnspecified() && e.ResolvesNames(ctx, router) {
			e.checks[i].Fix = setCommand("network.dns", `["`+router.String()+`"]`) + " && systemctl reload berthd"
			return
		}
	}
}

// routePrefix parses a destination and mask from /proc/net/route. They're in hex and in the machine's byte order, which
// is little endian on all supported machines. For anything else, such as the header line, it returns an invalid prefix.
func routePrefix(destination, mask string) netip.Prefix {
	address, err := strconv.ParseUint(destination, 16, 32)
	if err != nil || len(destination) != 8 {
		return netip.Prefix{}
	}
	maskBits, err := strconv.ParseUint(mask, 16, 32)
	if err != nil {
		return netip.Prefix{}
	}

	octets := binary.LittleEndian.AppendUint32(nil, uint32(address))
	ip := netip.AddrFrom4([4]byte(octets))
	return netip.PrefixFrom(ip, bits.OnesCount64(maskBits))
}
