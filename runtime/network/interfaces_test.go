package network

import (
	"net"
	"net/netip"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"berth/test/support/need"
)

func TestFasterInterface(t *testing.T) {
	type row struct {
		name, kind, address string
		master, parent      int // index, from 1
		down                bool
	}
	slow := row{name: "slow", kind: "device", address: "10.0.0.5"}
	for name, test := range map[string]struct {
		rows   []row
		faster string
	}{
		"card":                  {[]row{slow, {name: "fast", kind: "device", address: "10.1.0.5"}}, "fast"},
		"InfiniBand":            {[]row{slow, {name: "fast", kind: "ipoib", address: "10.1.0.5"}}, "fast"},
		"fastest of two":        {[]row{slow, {name: "fast", kind: "device", address: "10.1.0.5"}, {name: "medium", kind: "device", address: "10.2.0.5"}}, "fast"},
		"card without address":  {[]row{slow, {name: "fast", kind: "device"}}, ""},
		"link-local address":    {[]row{slow, {name: "fast", kind: "device", address: "169.254.0.5"}}, ""},
		"IPv6 address":          {[]row{slow, {name: "fast", kind: "device", address: "fd00::5"}}, ""},
		"card without carrier":  {[]row{slow, {name: "fast", kind: "device", address: "10.1.0.5", down: true}}, ""},
		"VLAN on the same card": {[]row{slow, {name: "v", kind: "vlan", address: "10.1.0.5", parent: 1}}, ""},
		"bridge on a VLAN on a bond": {[]row{slow, {name: "fast", kind: "device", master: 3}, {name: "b", kind: "bond"},
			{name: "v", kind: "vlan", parent: 3, master: 5}, {name: "br", kind: "bridge", address: "10.1.0.5"}}, "br"},
		"bridge of containers": {[]row{slow, {name: "fast", kind: "device"}, {name: "docker0", kind: "bridge", address: "172.17.0.1"},
			{name: "medium", kind: "veth", master: 3, parent: 2}}, ""},
		"gangs use a VPN": {[]row{{name: "wg0", kind: "wireguard", address: "10.0.0.5"}, {name: "fast", kind: "device", address: "10.1.0.5"}}, ""},
	} {
		host := hostLinks{nicSpeed: func(name string) int64 {
			return map[string]int64{"slow": 1000, "medium": 10_000, "fast": 100_000}[name]
		}}
		var addresses []netlink.Addr
		for i, r := range test.rows {
			attrs := netlink.LinkAttrs{Index: i + 1, Name: r.name, MasterIndex: r.master, ParentIndex: r.parent, NetNsID: -1, MTU: 9000, Flags: net.FlagUp}
			if !r.down {
				attrs.RawFlags = unix.IFF_RUNNING
			}
			host.all = append(host.all, &netlink.GenericLink{LinkAttrs: attrs, LinkType: r.kind})
			if r.address != "" {
				addresses = append(addresses, netlink.Addr{LinkIndex: i + 1, IPNet: &net.IPNet{IP: net.ParseIP(r.address)}})
			}
		}
		var want Interface
		if test.faster != "" {
			want = Interface{Name: test.faster, Address: "10.1.0.5", SpeedMbit: 100_000, MTU: 9000}
		}
		if used, faster := host.compare(addresses, netip.MustParseAddr("10.0.0.5")); used.Name != test.rows[0].name || faster != want {
			t.Errorf("%s: used %+v, faster %+v, want faster %+v", name, used, faster, want)
		}
	}
}

func TestFindInterfaces(t *testing.T) {
	need.Root(t)
	used, faster, err := FindInterfaces(netip.MustParseAddr(uplinkAddress))
	if want := (Interface{Name: "up0", Address: uplinkAddress, MTU: 1400}); err != nil || used != want || faster != (Interface{}) {
		t.Errorf("used %+v, faster %+v, error %v; want only %+v", used, faster, err, want)
	}
}
