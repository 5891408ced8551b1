package network

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/vishvananda/netlink"

	"berth/runtime"
	"berth/test/support/need"
	"berth/test/support/tier"
)

// The gangs of these tests have ranks on the simulated host, and on a second host behind the interface lan0. Package
// network serves only the namespace of its process, so ip commands make the ranks of the second host.
const (
	thisHost  = "10.77.0.1"
	otherHost = "10.77.0.2"
	thirdHost = "10.77.0.3" // another address in the namespace of the second host
)

// addOtherHost creates the second host, with jumbo frames, and returns its namespace.
func addOtherHost(t *testing.T) string {
	t.Helper()
	ns := addNamespace(t, "other")
	mustRun(t, "ip", "link", "add", "lan0", "mtu", "9000", "type", "veth", "peer", "name", "eth0", "mtu", "9000", "netns", ns)
	t.Cleanup(func() { mustRun(t, "ip", "link", "del", "lan0") })
	shell(t, "", "ip addr add "+thisHost+"/24 dev lan0; ip link set lan0 up")
	shell(t, ns, "ip addr add "+otherHost+"/24 dev eth0; ip addr add "+thirdHost+"/24 dev eth0; ip link set eth0 up")
	return ns
}

func addNamespace(t *testing.T, name string) string {
	t.Helper()
	need.Root(t)
	ns := filepath.Join(t.TempDir(), name)
	if err := makeNetNS(ns, ns+".sys", setLoopbackUp); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(removeMountPoint(ns), removeMountPoint(ns+".sys")); err != nil {
			t.Error(err)
		}
	})
	return ns
}

// shell runs commands in a namespace (empty: that of the host) and returns their output.
func shell(t *testing.T, ns, commands string) (output string) {
	t.Helper()
	need.Root(t)
	if err := within(ns, func() (err error) { output, err = run(t.Context(), "", "sh", "-ec", commands); return err }); err != nil {
		t.Fatal(commands, ": ", err)
	}
	return output
}

// newGang returns the ranks NAME-0, NAME-1, … on the hosts, with the VNIs from firstVNI on.
func newGang(name string, firstVNI uint32, hosts ...string) (ranks []runtime.GangRank) {
	for rank, host := range hosts {
		ranks = append(ranks, runtime.GangRank{Name: fmt.Sprint(name, "-", rank), Host: mustAddr(host), VNI: firstVNI + uint32(rank)})
	}
	return ranks
}

func rankSpec(ranks []runtime.GangRank, rank int, ports ...runtime.PublishedPort) runtime.NetworkSpec {
	m := ranks[rank]
	return runtime.NetworkSpec{ID: fmt.Sprint("vni", m.VNI), Hostname: m.Name, Ports: ports, Gang: &runtime.GangSpec{Rank: rank, Ranks: ranks}}
}

// attachRank attaches a rank, and starts a server on port 80 that answers with the id.
func attachRank(t *testing.T, n *Networks, spec runtime.NetworkSpec) runtime.Attachment {
	t.Helper()
	a, err := n.Attach(t.Context(), spec)
	if err != nil {
		t.Fatal(err)
	}
	serve(t, a.NetNS, "0.0.0.0:80", spec.ID)
	return a
}

// addRemoteRank creates a rank on the second host, with a server as attachRank has, and returns its namespace.
func addRemoteRank(t *testing.T, host string, ranks []runtime.GangRank, rank int) string {
	t.Helper()
	ns, address := addNamespace(t, "rank"), runtime.RankAddress(rank)
	shell(t, host, fmt.Sprintf("ip link add gang address %s mtu 8950 netns %s type vxlan id %d dstport %d local %s nolearning",
		macOf(address), ns, ranks[rank].VNI, DefaultGangPort, ranks[rank].Host))
	commands := fmt.Sprintf("ip addr add %s/25 dev gang; ip link set gang up", address)
	for peer, m := range ranks {
		if address := runtime.RankAddress(peer); peer != rank {
			commands += fmt.Sprintf("; bridge fdb add %[1]s dev gang dst %[2]s vni %[3]d; ip neigh add %[4]s lladdr %[1]s dev gang",
				macOf(address), m.Host, m.VNI, address)
		}
	}
	shell(t, ns, commands)
	serve(t, ns, "0.0.0.0:80", rankSpec(ranks, rank).ID)
	return ns
}

func rankAt(rank int) string { return at(runtime.RankAddress(rank).String(), 80) }

// wantConnected checks that each rank, given by its namespace in the order of the ranks, reaches each rank.
func wantConnected(t *testing.T, ranks []runtime.GangRank, namespaces ...string) {
	t.Helper()
	for _, ns := range namespaces {
		for rank := range namespaces {
			if reaches(t, ns, rankAt(rank), rankSpec(ranks, rank).ID); t.Failed() {
				t.FailNow()
			}
		}
	}
}

func TestGang(t *testing.T) {
	serveWorld(t)
	host := addOtherHost(t)
	// New namespaces don't always inherit the strict check of source addresses.
	const strict = "echo 1 >/proc/sys/net/ipv4/conf/all/rp_filter"
	shell(t, "", strict+"; iptables -P INPUT DROP; iptables -A INPUT -m conntrack --ctstate ESTABLISHED -j ACCEPT") // as ufw does
	t.Cleanup(func() {
		mustRun(t, "sh", "-ec", "echo 0 >/proc/sys/net/ipv4/conf/all/rp_filter; iptables -P INPUT ACCEPT; iptables -F INPUT")
	})
	n := newNetworks(t, nil)
	ranks := newGang("train", 7, thisHost, otherHost, thisHost)
	last := attachRank(t, n, rankSpec(ranks, 2))
	if silent, err := n.PingGang(t.Context(), "vni9", nil, 0); !slices.Equal(silent, []runtime.UnreachableRank{{Rank: 0}, {Rank: 1}}) || err != nil {
		t.Errorf("PingGang of the only attached member: %v, %v", silent, err)
	}
	first := attachRank(t, n, rankSpec(ranks, 0, local(31001, 80), runtime.PublishedPort{HostIP: uplinkAddress, HostPort: 31002, Container: 80}))
	shell(t, first.NetNS, strict)
	remote := addRemoteRank(t, host, ranks, 1)
	if silent, err := n.PingGang(t.Context(), "vni9", nil, connectTimeout); len(silent) > 0 || err != nil {
		t.Fatalf("PingGang: %v, %v", silent, err)
	}
	wantConnected(t, ranks, first.NetNS, remote, last.NetNS)
	if count := shell(t, first.NetNS, "cat /proc/sys/net/netfilter/nf_conntrack_count"); count != "0\n" {
		t.Errorf("the member tracks %s connections within its gang", count)
	}
	wantOneAddress(t, first)
	next, full := listenUDP(t, remote), strings.Repeat("x", 8950-28) // without the headers of IP and UDP
	sendTo(t, first.NetNS, "", at("198.18.0.2", 9), []byte(full))
	if got := next(); got == "" || !strings.HasPrefix(full, got) {
		t.Errorf("a jumbo frame arrives as %q", got)
	}

	reaches(t, first.NetNS, at(internet, 80), internet)
	wantRefused(t, first.NetNS, at(metadata, 80))
	wantRefused(t, first.NetNS, at(last.Address, 80))
	reaches(t, "", "127.0.0.1:31001", "vni7")
	reaches(t, internetNS, at(uplinkAddress, 31002), "vni7")
	conn, err := n.Dial(t.Context(), "vni7", 80)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if word, err := io.ReadAll(conn); string(word) != "vni7" {
		t.Errorf("Dial: %q, %v", word, err)
	}
}

// wantOneAddress checks what programs in the first rank of TestGang see.
func wantOneAddress(t *testing.T, a runtime.Attachment) {
	t.Helper()
	got := shell(t, a.NetNS,
		`ip -o addr | awk '{print $2, $4}'; ip route get 8.8.8.8 | grep -o 'src [^ ]*'; ip -o link show up | awk -F '[ @:]+' '{print $2}'; cat `+
			a.SysFS+"/class/net/eth0/mtu "+a.Hosts)
	want := "lo 127.0.0.1/8\neth0 198.18.0.1/25\nsrc 198.18.0.1\nlo\neth0\nrank2\nwan\n8950\n" +
		"127.0.0.1\tlocalhost\n198.18.0.1\ttrain-0\n198.18.0.2\ttrain-1\n198.18.0.3\ttrain-2\n"
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// TestGangOnOneHost checks a host without a network, two attempts of a gang side by side, and a second Attach.
func TestGangOnOneHost(t *testing.T) {
	n := newNetworks(t, nil)
	old, ranks := newGang("train", 1, "127.0.0.1", "127.0.0.1"), newGang("train", 3, "127.0.0.1", "127.0.0.1")
	stopping := attachRank(t, n, rankSpec(old, 1))
	first := attachRank(t, n, rankSpec(ranks, 0))
	if silent, err := n.PingGang(t.Context(), "vni3", nil, 0); !slices.Equal(silent, []runtime.UnreachableRank{{Rank: 1}}) || err != nil ||
		hasLinks(stopping.NetNS, runtime.RankAddress(1), "rank0") {
		t.Errorf("a member of the earlier attempt is connected: PingGang: %v, %v", silent, err)
	}
	second := attachRank(t, n, rankSpec(ranks, 1))
	if err := n.Detach(t.Context(), "vni2"); err != nil {
		t.Fatal(err)
	}
	if again, err := n.Attach(t.Context(), rankSpec(ranks, 0)); again != first || err != nil {
		t.Errorf("the second Attach: %v, %v", again, err)
	}
	wantConnected(t, ranks, first.NetNS, second.NetNS)

	// Other ports need a new namespace. The server keeps the old namespace alive.
	first = attachRank(t, n, rankSpec(ranks, 0, local(31001, 80)))
	wantConnected(t, ranks, first.NetNS, second.NetNS)
	attach(t, n, "plain")
	if _, err := n.PingGang(t.Context(), "plain", nil, 0); !errors.Is(err, runtime.ErrNotFound) {
		t.Errorf("PingGang without a gang: %v", err)
	}
	// A container of an older berthd gets its gang with the next Attach.
	attach(t, n, "vni2")
	old[0].Host, old[1].Host = netip.Addr{}, netip.Addr{} // a node that has reported no address
	if a := attachRank(t, n, rankSpec(old, 1)); !hasAddress(a.NetNS, runtime.RankAddress(1)) {
		t.Error("the member has kept the network without a gang")
	}
}

// TestGangsOfTwoDaemons checks that gangs on one host need neither the UDP port nor their VNIs, which two clusters count
// independently.
func TestGangsOfTwoDaemons(t *testing.T) {
	defer openUDP(t, "", at("0.0.0.0", DefaultGangPort)).Close()
	ranks := newGang("train", 1, thisHost, thisHost)
	for i := range 2 {
		n := newNetworks(t, func(c *Config) { c.Bridge, c.Subnet = fmt.Sprint("btest", i), fmt.Sprintf("10.89.%d.0/24", i) })
		first, second := attachRank(t, n, rankSpec(ranks, 0)), attachRank(t, n, rankSpec(ranks, 1))
		shell(t, first.NetNS, "ip link del wan; ip link set idle down") // as after a crash
		if _, err := n.Repair(t.Context()); err != nil {
			t.Fatal(err)
		}
		wantConnected(t, ranks, first.NetNS, second.NetNS)
		if got := shell(t, first.NetNS, "ip -o link show up | awk -F '[ @:]+' '/LOWER_UP/ {printf \"%s \", $2}'"); got != "lo eth0 idle rank1 wan " {
			t.Errorf("the interfaces with a carrier are %q", got)
		}
	}
}

// TestRepairGoesOn checks that ranks whose UDP port is taken don't keep another container from its repair.
func TestRepairGoesOn(t *testing.T) {
	addOtherHost(t)
	n := newNetworks(t, nil)
	for _, vni := range []uint32{1, 3} {
		shell(t, attachRank(t, n, rankSpec(newGang("train", vni, thisHost, otherHost), 0)).NetNS, "ip link del eth0")
	}
	plain := attach(t, n, "plain")
	defer openUDP(t, "", at("0.0.0.0", DefaultGangPort)).Close()
	mustRun(t, "ip", "link", "del", "btest0")
	if _, err := n.Repair(t.Context()); strings.Count(fmt.Sprint(err), "gang UDP port") != 2 {
		t.Fatalf("Repair: %v, want an error for each member", err)
	}
	reaches(t, "", at(plain.Address, 80), "plain")
}

// TestGangCrashes checks that Attach and Repair complete a rank that a crash has left at any step.
func TestGangCrashes(t *testing.T) {
	addOtherHost(t)
	n := newNetworks(t, nil)
	ranks := newGang("train", 1, thisHost, thisHost, otherHost)
	other, spec := attachRank(t, n, rankSpec(ranks, 1)), rankSpec(ranks, 0)
	temporary := "gang" + strings.TrimPrefix(n.linkName(spec.ID), "berth")
	for name, undo := range map[string]string{
		"no interface":   "ip link del eth0; ip link del rank1; nft flush ruleset",
		"not renamed":    "ip link del rank1; ip link set eth0 down; ip addr flush eth0; ip link set eth0 name " + temporary,
		"no address":     "ip link del rank1; ip addr flush eth0",
		"no pair":        "ip link del rank1",
		"no route":       "ip route flush dev rank1; nsenter --net=" + other.NetNS + " ip route flush dev rank0",
		"only no bridge": "true",
	} {
		for _, then := range []string{"attach", "repair"} {
			t.Run(name+", "+then, func(t *testing.T) {
				a, err := n.Attach(t.Context(), spec)
				if err != nil {
					t.Fatal(err)
				}
				shell(t, a.NetNS, "ip link del wan; "+undo)
				if then == "attach" {
					_, err = n.Attach(t.Context(), spec)
				} else {
					_, err = n.Repair(t.Context())
				}
				if err != nil {
					t.Fatal(err)
				}
				serve(t, a.NetNS, "0.0.0.0:80", spec.ID)
				wantConnected(t, ranks, a.NetNS, other.NetNS)
				reaches(t, "", at(a.Address, 80), spec.ID)
			})
		}
	}
}

func TestGangRepair(t *testing.T) {
	host := addOtherHost(t)
	n := newNetworks(t, nil)
	ranks := newGang("train", 1, thisHost, otherHost, thisHost)
	first, last := attachRank(t, n, rankSpec(ranks, 0, local(31001, 80))), attachRank(t, n, rankSpec(ranks, 2))
	remote := addRemoteRank(t, host, ranks, 1)
	for _, test := range []struct{ ns, harm, want string }{
		{"", "nft flush ruleset", "nftables table"},
		{"", "iptables -F INPUT", "iptables chain BERTH-IN-btest0"},
		{"", "ip link set btest0 down", "interface for vni1"},
		{"", "ip link del btest0", "interface for vni1"},
		{first.NetNS, "ip link del eth0", "interface for vni1"},
		{first.NetNS, "ip link set eth0 down", "interface for vni1"},
		{first.NetNS, "ip link del rank2", "interface for vni"},
	} {
		shell(t, test.ns, test.harm)
		if missing, err := n.Repair(t.Context()); err != nil || !strings.Contains(strings.Join(missing, "\n"), test.want) {
			t.Fatalf("Repair after %s: %q, %v, want %q", test.harm, missing, err, test.want)
		}
		if missing, err := n.Repair(t.Context()); len(missing) > 0 || err != nil {
			t.Errorf("the second Repair after %s: %q, %v", test.harm, missing, err)
		}
		reaches(t, "", "127.0.0.1:31001", "vni1")
		wantConnected(t, ranks, first.NetNS, remote, last.NetNS)
	}

	// The servers keep the namespaces alive, but no socket and no rule of the gang stays.
	const traces = "nft list ruleset; iptables -S; ss -uln"
	for _, id := range []string{"vni1", "vni3"} {
		if err := n.Detach(t.Context(), id); err != nil {
			t.Fatal(err)
		}
	}
	if left, text := leftovers(t, n), shell(t, "", traces); len(left) > 0 || strings.Contains(text, otherHost) || strings.Contains(text, ":7182") {
		t.Errorf("after Detach: %q\n%s", left, text)
	}
	attachRank(t, n, rankSpec(ranks, 0))
	if err := n.Clear(t.Context()); err != nil {
		t.Fatal(err)
	}
	if left, text := leftovers(t, n), shell(t, "", traces); len(left) > 0 || strings.Contains(text, "7182") || strings.Contains(text, "BERTH") {
		t.Errorf("after Clear: %q\n%s", left, text)
	}
}

func TestGangRefused(t *testing.T) {
	tier.Invariant(t)
	addOtherHost(t)
	n := newNetworks(t, nil)
	wantError := func(spec runtime.NetworkSpec, want error, text string) {
		t.Helper()
		before := leftovers(t, n)
		if _, err := n.Attach(t.Context(), spec); !errors.Is(err, want) || !strings.Contains(err.Error(), text) {
			t.Errorf("Attach: %v, want %v with %q", err, want, text)
		}
		if diff := cmp.Diff(before, leftovers(t, n)); diff != "" {
			t.Errorf("%s (-before +after):\n%s", text, diff)
		}
	}
	for text, change := range map[string]func(*runtime.GangSpec){
		"rank 2":              func(g *runtime.GangSpec) { g.Rank = 2 },
		"max size 126":        func(g *runtime.GangSpec) { g.Ranks = newGang("big", 1, slices.Repeat([]string{thisHost}, 127)...) },
		"must be a host name": func(g *runtime.GangSpec) { g.Ranks[1].Name = "a\n10.0.0.1 pypi.org" },
		"VNI 0":               func(g *runtime.GangSpec) { g.Ranks[1].VNI = 0 },
		"VNI 1 for":           func(g *runtime.GangSpec) { g.Ranks[1].VNI = 1 },
		"VNI 16777216":        func(g *runtime.GangSpec) { g.Ranks[1].VNI = 1 << 24 },
		"127.0.0.1, which":    func(g *runtime.GangSpec) { g.Ranks[1].Host = mustAddr("127.0.0.1") },
		"224.0.0.1, which":    func(g *runtime.GangSpec) { g.Ranks[1].Host = mustAddr("224.0.0.1") },
		"10.89.0.2, which":    func(g *runtime.GangSpec) { g.Ranks[1].Host = mustAddr("10.89.0.2") },
		"fd00::1, which":      func(g *runtime.GangSpec) { g.Ranks[1].Host = mustAddr("fd00::1") },
		"invalid IP, which":   func(g *runtime.GangSpec) { g.Ranks[1] = runtime.GangRank{Name: "a", VNI: 2} },
	} {
		spec := rankSpec(newGang("train", 1, thisHost, otherHost), 0)
		change(spec.Gang)
		wantError(spec, runtime.ErrInvalid, text)
	}
	ranks := newGang("train", 1, thisHost, otherHost)
	wantError(rankSpec(ranks, 1), runtime.ErrUnavailable, otherHost+" isn't assigned to this node")
	squatter, err := net.ListenPacket("udp4", at("0.0.0.0", DefaultGangPort))
	if err != nil {
		t.Fatal(err)
	}
	wantError(rankSpec(ranks, 0), runtime.ErrUnavailable, "UDP port 7182 is used")
	squatter.Close()
	shell(t, "", "ip link add foreign type vxlan id 1 dstport 7182")
	wantError(rankSpec(ranks, 0), runtime.ErrUnavailable, "its own network.gang_port")
	shell(t, "", "ip link del foreign")

	// The largest gang of berth has 64 ranks.
	ranks = newGang("train", 1, append(slices.Repeat([]string{otherHost}, 63), thisHost)...)
	a := attachRank(t, n, rankSpec(ranks, 63))
	if hosts, err := os.ReadFile(a.Hosts); err != nil || !strings.HasSuffix(string(hosts), "198.18.0.64\ttrain-63\n") {
		t.Errorf("hosts: %s, %v", hosts, err)
	}
	twin := rankSpec(ranks, 63)
	twin.ID = "twin"
	wantError(twin, runtime.ErrUnavailable, "vni64 is still using VNI 64")
}

func TestGangMTU(t *testing.T) {
	addOtherHost(t)
	if err := netlink.RouteAdd(&netlink.Route{Dst: singleAddressNetwork(mustAddr(thirdHost)), Gw: mustAddr(otherHost).AsSlice(), MTU: 4000}); err != nil {
		t.Fatal(err)
	}
	for want, hosts := range map[int][]string{
		1500: {thisHost, thisHost}, 8950: {thisHost, otherHost}, 3950: {thisHost, otherHost, thirdHost}, 1350: {thisHost, otherHost, internet},
	} {
		if got := gangMTU(&runtime.GangSpec{Ranks: newGang("train", 1, hosts...)}); got != want {
			t.Errorf("the MTU for %s is %d, want %d", hosts, got, want)
		}
	}
}
