package network

import (
	"net/netip"
	"testing"

	"github.com/vishvananda/netlink"

	"berth/runtime"
)

func TestLimitsOfPorts(t *testing.T) {
	for port, want := range map[int]bool{0: false, 1: true, 65535: true, 65536: false} {
		if isValidPort(port) != want {
			t.Errorf("port %d: want %t", port, want)
		}
	}
	for addresses, want := range map[[2]string]bool{{"0.0.0.0", "10.0.0.1"}: true, {"10.0.0.1", "0.0.0.0"}: true, {"10.0.0.1", "10.0.0.2"}: false} {
		if collide(runtime.PublishedPort{HostIP: addresses[0], HostPort: 80}, runtime.PublishedPort{HostIP: addresses[1], HostPort: 80}) != want {
			t.Errorf("%s: want %t", addresses, want)
		}
	}
}

func TestLimitsOfAddresses(t *testing.T) {
	cfg := Config{Dir: "d", RunDir: "r", Bridge: "b", Subnet: "10.0.0.0/7", Deny: []string{"172.31.9.0/24"}, Allow: []string{"172.31.9.1/32"}}
	if _, err := New(cfg); err == nil {
		t.Error("a subnet larger than /8 is accepted")
	}
	cfg.Subnet = "10.0.0.0/8"
	n, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	for address, want := range map[string]bool{"10.0.0.1": false, "10.0.0.2": true, "10.255.255.254": true, "10.255.255.255": false} {
		if n.isUsable(netip.MustParseAddr(address)) != want {
			t.Errorf("%s for a container: want %t", address, want)
		}
	}
	for address, want := range map[string]bool{"0.0.0.0": false, "10.200.0.2": false, "172.31.9.1": true, "172.31.9.2": false} {
		if n.reachableFilter()(netip.MustParseAddr(address)) != want {
			t.Errorf("%s as a DNS server: want %t", address, want)
		}
	}
}

// TestOwnerOfBridge checks that berth neither changes nor deletes the interfaces of other programs.
func TestOwnerOfBridge(t *testing.T) {
	n := &Networks{dir: "/d", gateway: netip.MustParseAddr("10.0.0.1")}
	marked, own := netlink.LinkAttrs{Alias: n.owner()}, macOf(n.gateway)
	for link, want := range map[netlink.Link]bool{
		&netlink.Bridge{LinkAttrs: marked}:                                               true,
		&netlink.Dummy{LinkAttrs: marked}:                                                false,
		&netlink.Bridge{}:                                                                false,
		&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{HardwareAddr: own}}:                 true,
		&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{HardwareAddr: own, Alias: "other"}}: false,
	} {
		if err := n.checkOwner(link); (err == nil) != want {
			t.Errorf("%s %q %s: %v", link.Type(), link.Attrs().Alias, link.Attrs().HardwareAddr, err)
		}
	}
}
