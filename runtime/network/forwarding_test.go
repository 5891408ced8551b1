package network

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/runtime"
	"berth/test/support/need"
)

// A machine is another computer, on a network that the simulated host is the gateway of.
type machine struct {
	name    string
	ns      string
	address string // of its server, which answers with name
}

// addMachine returns a machine with the address subnet.2, behind the host's new veth cable-NAME.
func addMachine(t *testing.T, name, subnet string) machine {
	t.Helper()
	need.Root(t)
	m := machine{name: name, ns: filepath.Join(t.TempDir(), name), address: subnet + ".2:80"}
	if err := makeNetNS(m.ns, m.ns+".sys", setLoopbackUp); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		mustRun(t, "ip", "link", "del", "cable-"+name)
		mustRun(t, "umount", "--lazy", m.ns, m.ns+".sys")
	})

	shell(t, "", "ip link add cable-"+name+" up type veth peer name eth0 netns "+m.ns)
	shell(t, m.ns, "ip link set eth0 up; ip addr add "+subnet+".2/24 dev eth0; ip route add default via "+subnet+".1")
	serve(t, m.ns, m.address, name)
	return m
}

// addLAN returns a machine on a physical network. A test can't create a NIC, so the host's interface is a macvlan,
// which counts as physical like a VLAN or a bond. It's named after the machine.
func addLAN(t *testing.T, name, subnet string) machine {
	t.Helper()
	m := addMachine(t, name, subnet)
	shell(t, "", "echo 1 >/proc/sys/net/ipv4/conf/cable-"+name+"/arp_ignore")
	shell(t, "", "ip link add "+name+" link cable-"+name+" up type macvlan; ip addr add "+subnet+".1/24 dev "+name)
	return m
}

// addBridge creates a bridge with the address subnet.1 and the given ports.
func addBridge(t *testing.T, name, subnet string, ports ...string) {
	t.Helper()
	shell(t, "", "ip link add "+name+" up type bridge; ip addr add "+subnet+".1/24 dev "+name)
	t.Cleanup(func() { mustRun(t, "ip", "link", "del", name) })
	for _, port := range ports {
		mustRun(t, "ip", "link", "set", port, "master", name)
	}
}

// bootHost puts the host's forwarding and routing rule in the state that they have after a boot.
func bootHost(t *testing.T, forwarding string) {
	t.Helper()
	mustRun(t, "nft", (&firewall{table: RoutingTable}).tableDeletion())
	shell(t, "", "echo "+forwarding+" >/proc/sys/net/ipv4/ip_forward")
}

// restarted returns n as a new berthd would open it, after that has run its first repair.
func restarted(t *testing.T, n *Networks, allowRouting bool) *Networks {
	t.Helper()
	next := newNetworks(t, func(cfg *Config) {
		cfg.Dir = n.dir
		cfg.RunDir = n.runDir
		cfg.AllowRouting = allowRouting
	})
	next.hostRoot = n.hostRoot
	if missing, err := next.Repair(t.Context()); len(missing) > 0 || err != nil {
		t.Fatalf("Repair after a restart: %q, %v", missing, err)
	}
	return next
}

func wantRouting(t *testing.T, n *Networks, want Routing) {
	t.Helper()
	if got, err := n.Routing(t.Context()); got != want || err != nil {
		t.Errorf("Routing returns %d, %v, want %d", got, err, want)
	}
}

func TestHostDoesNotBecomeARouter(t *testing.T) {
	bootHost(t, "0")
	serveWorld(t)
	office := addLAN(t, "office", "10.201.0")
	storage := addLAN(t, "storage", "10.202.0")
	guest := addMachine(t, "guest", "10.203.0") // as in Docker or libvirt
	addBridge(t, "virbr0", "10.203.0", "cable-guest")
	pod := addMachine(t, "pod", "10.204.0") // routed without a bridge
	shell(t, "", "ip addr add 10.204.0.1/24 dev cable-pod")

	n := newNetworks(t, nil)
	wantRouting(t, n, RoutingOff)
	a := attach(t, n, "a", runtime.PublishedPort{HostIP: "10.201.0.1", HostPort: 31001, Container: 80})
	wantRouting(t, n, RoutingBlocked)

	denied(t, office.ns, storage.address)
	denied(t, storage.ns, office.address)

	// The host, its containers and virtual networks are as reachable as before.
	reaches(t, "", storage.address, "storage")
	reaches(t, a.NetNS, storage.address, "storage")
	reaches(t, office.ns, "10.201.0.1:31001", "a")
	reaches(t, storage.ns, "10.201.0.1:31001", "a")
	for _, virtual := range []machine{guest, pod} {
		reaches(t, virtual.ns, storage.address, "storage")
		reaches(t, office.ns, virtual.address, virtual.name)
	}

	// The uplink counts as physical too.
	shell(t, internetNS, "ip route add 10.202.0.0/24 via "+uplinkAddress)
	t.Cleanup(func() { mustRun(t, "nsenter", "--net="+internetNS, "ip", "route", "del", "10.202.0.0/24") })
	denied(t, internetNS, storage.address)
	denied(t, storage.ns, at(internet, 80))

	// Whoever translates a connection means to forward it.
	mustRun(t, "nft", `table ip operator {
		chain in { type nat hook prerouting priority dstnat; ip daddr 10.201.0.1 tcp dport 8080 dnat to 10.202.0.2:80; }
		chain out { type nat hook postrouting priority srcnat; iifname "storage" oifname "up0" masquerade; }
	}`)
	t.Cleanup(func() { mustRun(t, "nft", "delete table ip operator") })
	reaches(t, office.ns, "10.201.0.1:8080", "storage")
	reaches(t, storage.ns, at(internet, 80), internet)
	denied(t, office.ns, storage.address)
}

func TestRoutingRuleWithTheNICInABridge(t *testing.T) {
	bootHost(t, "0")
	storage := addLAN(t, "storage", "10.202.0")
	office := addMachine(t, "office", "10.201.0")
	shell(t, "", "ip link add nic link cable-office up type macvlan mode passthru")
	guest := addMachine(t, "guest", "10.201.1") // a virtual machine that's bridged to the office
	addBridge(t, "br0", "10.201.0", "nic", "cable-guest")
	shell(t, guest.ns, "ip route add 10.201.0.0/24 dev eth0")
	shell(t, office.ns, "ip route add 10.201.1.0/24 dev eth0")

	// Docker makes bridged packets pass the firewall.
	const bridgeFilter = "net/bridge/bridge-nf-call-iptables"
	if _, err := setSysctl(bridgeFilter, "1"); err == nil {
		t.Cleanup(func() { mustRun(t, "sh", "-c", "echo 0 >/proc/sys/"+bridgeFilter) })
	}

	attach(t, newNetworks(t, nil), "a")
	reaches(t, "", office.address, "office")
	reaches(t, office.ns, guest.address, "guest")
	reaches(t, guest.ns, office.address, "office")
	denied(t, office.ns, storage.address)
	denied(t, storage.ns, office.address)
}

// A VPN's interface is virtual even if it has the default route.
func TestRoutingRuleLeavesTunnelsAlone(t *testing.T) {
	bootHost(t, "0")
	office := addLAN(t, "office", "10.201.0")
	peer := addLAN(t, "peer", "10.202.0")
	shell(t, "", `ip link add vpn up type vxlan id 9 remote 10.202.0.2 dstport 4789; ip addr add 10.205.0.1/24 dev vpn
		ip route add default via 10.205.0.2 table 9`)
	t.Cleanup(func() { mustRun(t, "ip", "link", "del", "vpn") })
	shell(t, peer.ns, `ip link add vpn up type vxlan id 9 remote 10.202.0.1 dstport 4789; ip addr add 10.205.0.2/24 dev vpn
		ip route add 10.201.0.0/24 via 10.205.0.1`)
	serve(t, peer.ns, "10.205.0.2:80", "vpn")

	attach(t, newNetworks(t, nil), "a")
	reaches(t, office.ns, "10.205.0.2:80", "vpn")
	reaches(t, peer.ns, office.address, "office")
}

func TestRoutingRuleLastsAsLongAsBerthsForwarding(t *testing.T) {
	bootHost(t, "0")
	office := addLAN(t, "office", "10.201.0")
	storage := addLAN(t, "storage", "10.202.0")
	n := newNetworks(t, nil)
	attach(t, n, "a")
	if err := n.Detach(t.Context(), "a"); err != nil {
		t.Fatal(err)
	}

	// The rule comes back without any containers, also in a later berthd.
	bootHost(t, "1")
	wantRouting(t, n, RoutingRuleMissing)
	if missing, err := n.Repair(t.Context()); !strings.Contains(strings.Join(missing, " "), RoutingTable) || err != nil {
		t.Errorf("Repair: %q, %v", missing, err)
	}
	bootHost(t, "1")
	n = restarted(t, n, false)
	denied(t, office.ns, storage.address)

	// The operator turns it off, and on again.
	n = restarted(t, n, true)
	wantRouting(t, n, RoutingAllowed)
	reaches(t, office.ns, storage.address, "storage")
	n.SetPolicy(Policy{})
	if _, err := n.Repair(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantRouting(t, n, RoutingBlocked)

	// It stays when berth is uninstalled, and the next installation takes it over.
	if err := n.Clear(t.Context()); err != nil {
		t.Fatal(err)
	}
	denied(t, office.ns, storage.address)
	n = restarted(t, n, true)
	reaches(t, office.ns, storage.address, "storage")

	// In the next boot, the host turns forwarding on itself.
	if err := os.WriteFile(n.forwardingFile(), []byte("an earlier boot\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	n = restarted(t, n, false)
	attach(t, n, "b")
	wantRouting(t, n, RoutingLeftToHost)
	reaches(t, office.ns, storage.address, "storage")
}

func TestRouterStaysARouter(t *testing.T) {
	bootHost(t, "1")
	office := addLAN(t, "office", "10.201.0")
	storage := addLAN(t, "storage", "10.202.0")
	n := newNetworks(t, nil)
	n.hostRoot = t.TempDir()
	attach(t, n, "a")

	wantRouting(t, restarted(t, n, false), RoutingLeftToHost)
	reaches(t, office.ns, storage.address, "storage")
}

// Earlier versions leave a bridge, and no record of who turned forwarding on.
func TestRoutingRuleAfterAnUpgrade(t *testing.T) {
	for sysctlConf, want := range map[string]Routing{
		"#net.ipv4.ip_forward=1\n":  RoutingBlocked,
		"net.ipv4.ip_forward = 1\n": RoutingLeftToHost,
	} {
		t.Run(sysctlConf, func(t *testing.T) {
			bootHost(t, "1")
			n := newNetworks(t, nil)
			n.hostRoot = t.TempDir()
			attach(t, n, "a")
			mustRun(t, "rm", n.forwardingFile())
			mustRun(t, "mkdir", n.hostRoot+"/etc")
			if err := os.WriteFile(n.hostRoot+"/etc/sysctl.conf", []byte(sysctlConf), 0o600); err != nil {
				t.Fatal(err)
			}

			wantRouting(t, restarted(t, n, false), want)
		})
	}
}
