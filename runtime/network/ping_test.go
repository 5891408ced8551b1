package network

import (
	"slices"
	"testing"
	"time"

	"berth/runtime"
)

// TestPingGangAcrossFaultyLinks pings a rank on a second host. Both hosts have an MTU of 9000 unless a case changes it.
func TestPingGangAcrossFaultyLinks(t *testing.T) {
	// A case that must fail takes this long. It's three times what minSmallReplies needs.
	const failTimeout = 6 * time.Second

	drop := func(hook, match string) string {
		return "nft 'table ip fault { chain c { type filter hook " + hook + " priority 0; meta l4proto udp " + match + " drop; }; }'"
	}
	wrongMTU := []runtime.UnreachableRank{{Rank: 1, DroppedMTU: 9000}}

	for _, test := range []struct {
		name        string
		onOtherHost string // a shell command
		otherMTU    int    // what the other host says about itself
		want        []runtime.UnreachableRank
	}{
		{"healthy", "true", 9000, nil},
		{"exactly enough", drop("input", "ip length gt 9000"), 9000, nil},
		{"requests are one byte too large", drop("input", "ip length gt 8999"), 9000, wrongMTU},
		{"replies are too large", drop("output", "ip length gt 1500"), 0, wrongMTU},
		{"half of all packets are lost", drop("input", "numgen random mod 2 == 0"), 9000, nil},
		{"the first large packets are lost", drop("input", "ip length gt 1500 numgen inc mod 1000 lt 30"), 9000, nil},
		{"only a few small packets arrive", drop("input", "numgen inc mod 40 != 1"), 9000, []runtime.UnreachableRank{{Rank: 1}}},
		{"the other host has no jumbo frames", "ip link set eth0 mtu 1500", 1500, nil},
		{"the other host claims a tiny MTU", "true", 1, nil},
	} {
		t.Run(test.name, func(t *testing.T) {
			host := addOtherHost(t)
			n := newNetworks(t, nil)
			ranks := newGang("train", 7, thisHost, otherHost)
			attachRank(t, n, rankSpec(ranks, 0))
			addRemoteRank(t, host, ranks, 1)
			shell(t, host, test.onOtherHost)

			timeout := connectTimeout
			if test.want != nil {
				timeout = failTimeout
			}

			got, err := n.PingGang(t.Context(), "vni7", map[int]int{1: test.otherMTU}, timeout)
			if err != nil || !slices.Equal(got, test.want) {
				t.Errorf("got %+v, %v; want %+v", got, err, test.want)
			}
		})
	}
}
