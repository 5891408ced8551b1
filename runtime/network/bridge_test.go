package network

import (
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
