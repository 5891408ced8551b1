package network

import (
	"net"
	"net/netip"
	"testing"

	"github.com/vishvananda/netlink"
)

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

// The firewall rules match on the bridge, and rely on its ports being isolated. So an interface that didn't become an
// isolated port must not carry any traffic.
func TestPortStaysDownIfItCannotJoinTheBridge(t *testing.T) {
	n := newNetworks(t, nil)
	mustRun(t, "ip", "link", "add", "outer", "type", "veth", "peer", "name", "notabridge")
	defer mustRun(t, "ip", "link", "del", "outer")
	link := func(name string) netlink.Link {
		link, err := netlink.LinkByName(name)
		if err != nil {
			t.Fatal(err)
		}
		return link
	}

	if err := n.attachToBridge(link("notabridge"), link("outer"), n.gateway.Next()); err == nil {
		t.Fatal("attachToBridge succeeded without a bridge")
	}
	if link("outer").Attrs().Flags&net.FlagUp != 0 {
		t.Error("the interface is up, although it isn't an isolated port")
	}
}
