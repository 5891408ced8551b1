package network

import (
	"strings"
	"syscall"
	"testing"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// udev assigns a MAC address to every new interface of the host that was created without one. It may do so after berth
// has set its own, so an interface must have its final address when the kernel first announces it.
func TestInterfacesAreCreatedWithTheirMAC(t *testing.T) {
	addOtherHost(t)
	n := newNetworks(t, nil)
	events, err := nl.Subscribe(unix.NETLINK_ROUTE, unix.RTNLGRP_LINK)
	if err != nil {
		t.Fatal(err)
	}
	defer events.Close()
	if err := events.SetReceiveBufferSize(4<<20, true); err != nil {
		t.Fatal(err)
	}

	attach(t, n, "plain")
	ranks := newGang("train", 1, thisHost, thisHost, otherHost)
	attachRank(t, n, rankSpec(ranks, 0))
	attachRank(t, n, rankSpec(ranks, 1))
	mustRun(t, "ip", "link", "add", "last", "type", "bridge")
	defer mustRun(t, "ip", "link", "del", "last")

	first := firstMACs(t, events, "last")
	for _, name := range []string{n.bridge, n.linkName("plain")} {
		if first[name] == "" {
			t.Errorf("%s wasn't announced: %v", name, first)
		}
	}
	for name, mac := range first {
		if want := macOf(n.gateway).String(); mac != want && (name == n.bridge || strings.HasPrefix(name, "berth")) {
			t.Errorf("%s was created with address %s, want %s", name, mac, want)
		}
		if strings.HasPrefix(name, "gang") || strings.HasPrefix(name, "rank") {
			t.Errorf("%s passed through the host's namespace, where udev can change it", name)
		}
	}
}

// firstMACs returns the address with which each interface was first announced, up to the interface named last.
func firstMACs(t *testing.T, events *nl.NetlinkSocket, last string) map[string]string {
	macs := map[string]string{}
	for {
		messages, _, err := events.Receive()
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range messages {
			if m.Header.Type != syscall.RTM_NEWLINK {
				continue
			}
			link, err := netlink.LinkDeserialize(nil, m.Data)
			if err != nil {
				t.Fatal(err)
			}
			name := link.Attrs().Name
			if name == last {
				return macs
			}
			if macs[name] == "" {
				macs[name] = link.Attrs().HardwareAddr.String()
			}
		}
	}
}

func TestRepairRestoresMACs(t *testing.T) {
	serveWorld(t)
	addOtherHost(t)
	var cfg Config
	n := newNetworks(t, func(c *Config) { cfg = *c })
	plain := attach(t, n, "plain", local(31001, 80))
	ranks := newGang("train", 1, thisHost, thisHost, otherHost)
	first, second := attachRank(t, n, rankSpec(ranks, 0)), attachRank(t, n, rankSpec(ranks, 1))
	rankID := rankSpec(ranks, 0).ID

	// The repairs are made by a berthd that has restarted since it attached the containers.
	restarted := newNetworks(t, func(c *Config) { *c = cfg })
	if _, err := restarted.Repair(t.Context()); err != nil {
		t.Fatal(err)
	}

	for _, test := range []struct{ name, netNS, link, owner string }{
		{"host's end", "", n.linkName("plain"), "plain"},
		{"container's end", plain.NetNS, containerInterface, "plain"},
		{"host's end of a rank", "", n.linkName(rankID), rankID},
		{"rank's end", first.NetNS, wanInterface, rankID},
		{"VXLAN", first.NetNS, containerInterface, rankID},
		{"pair between ranks", first.NetNS, "rank1", "vni"}, // either rank,
		{"bridge", "", n.bridge, "plain"},
	} {
		t.Run(test.name, func(t *testing.T) {
			shell(t, test.netNS, "ip link set "+test.link+" address 02:00:00:00:00:94")

			repaired, err := restarted.Repair(t.Context())
			if err != nil || !strings.Contains(strings.Join(repaired, "\n"), "interface for "+test.owner) {
				t.Fatalf("Repair: %q, %v, want the interface for %s", repaired, err, test.owner)
			}
			if repaired, err := restarted.Repair(t.Context()); len(repaired) > 0 || err != nil {
				t.Errorf("the second Repair: %q, %v", repaired, err)
			}

			reaches(t, "", "127.0.0.1:31001", "plain")
			reaches(t, plain.NetNS, at(internet, 80), internet)
			reaches(t, first.NetNS, at(internet, 80), internet)
			wantConnected(t, ranks, first.NetNS, second.NetNS)
		})
	}
}
