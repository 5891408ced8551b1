package network

import (
	"errors"
	"net"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"berth/test/support/hosts"
	"berth/test/support/tier"
)

// addRedirects adds the rules of another program, such as kube-proxy, that forward UDP port 8080 to an address.
func addRedirects(t *testing.T, to string) {
	t.Helper()
	rule := "udp dport 8080 dnat to " + to
	mustRun(t, "nft", "add table ip other; add chain ip other in { type nat hook prerouting priority -100; }; add rule ip other in "+rule+
		"; add chain ip other own { type nat hook output priority -100; }; add rule ip other own "+rule+
		"; add chain ip other out { type nat hook postrouting priority 100; }; add rule ip other out oifname lan0 masquerade")
	t.Cleanup(func() { mustRun(t, "nft", "add table ip other; delete table ip other") })
}

// TestOnlyRootSendsToTheGangPort checks that no container and no user of a host without gangs can send to the port of
// gangs on another host, although they reach other ports there.
func TestOnlyRootSendsToTheGangPort(t *testing.T) {
	tier.Invariant(t)
	other := addOtherHost(t)
	n := newNetworks(t, func(c *Config) { c.Allow, c.DNS = []string{"10.77.0.0/24"}, []string{otherHost} })
	n.resolvPaths = []string{"/dev/null"}
	a := attach(t, n, "a")
	addNeighbour(t, "docker0", "bridge", "172.31.1")
	docker := filepath.Join(filepath.Dir(internetNS), "docker0")
	addRedirects(t, at(otherHost, DefaultGangPort))
	shell(t, other, "ip route add 10.89.0.0/24 via "+thisHost)
	for _, to := range []string{at(a.Address, 53), at(a.Address, 5000), at(thisHost, 5000)} {
		sendTo(t, other, at(otherHost, DefaultGangPort), to, nil)
	}
	atGangPort, atOtherPort := listenUDPAt(t, other, DefaultGangPort), listenUDP(t, other)

	attack := func(who, ns string, sourcePorts ...int) {
		for _, port := range sourcePorts {
			from := at("0.0.0.0", port)
			sendTo(t, ns, from, at(otherHost, DefaultGangPort), []byte(who+" from "+from))
			sendTo(t, ns, from, at(otherHost, DefaultGangPort), []byte(who+" in fragments"+strings.Repeat(".", 20000)))
			sendTo(t, ns, from, at(thirdHost, 8080), []byte(who+" by DNAT"))
		}
		sendTo(t, ns, "", at(otherHost, 9), []byte(who))
		if got := atOtherPort(); got != who {
			t.Errorf("another port has got %q from %s", got, who)
		}
	}
	wantOnlyRoot := func() {
		t.Helper()
		sendTo(t, "", "", at(otherHost, DefaultGangPort), []byte("root"))
		if got := atGangPort(); got != "root" {
			t.Fatalf("the port of gangs has got %q", got)
		}
	}
	// The other host has opened flows from the port of gangs, so the attacks could pass for answers.
	attack("a container", a.NetNS, 5000, 53, DefaultGangPort)
	attack("Docker", docker, 5000, 53)
	asUser(func() { attack("a user", "", 5000, DefaultGangPort) })
	wantOnlyRoot()

	// The rules come back after a reload of the firewall, also on a host without containers.
	if err := n.Detach(t.Context(), "a"); err != nil {
		t.Fatal(err)
	}
	mustRun(t, "nft", "flush", "ruleset")
	if _, err := n.Repair(t.Context()); err != nil {
		t.Fatal(err)
	}
	asUser(func() { attack("a user", "", 5000) })
	wantOnlyRoot()
}

// TestOnlyItsHostsSendToARank sends VXLAN packets to a rank from all sides.
func TestOnlyItsHostsSendToARank(t *testing.T) {
	tier.Invariant(t)
	other := addOtherHost(t)
	n := newNetworks(t, func(c *Config) { c.Allow = []string{"10.77.0.0/24"} })
	rank := attachRank(t, n, rankSpec(newGang("train", 1, thisHost, otherHost), 0))
	attachRank(t, n, rankSpec(newGang("other", 3, thisHost, thirdHost), 0))
	a := attach(t, n, "a")
	gangPort, next := at(thisHost, DefaultGangPort), listenUDP(t, rank.NetNS)
	forge := func(who, ns, from, to string) { sendTo(t, ns, from, to, hosts.ForgeVXLAN(1, 1, 0, who)) }
	wantOnlyItsHost := func() {
		t.Helper()
		forge("its node", other, at(otherHost, 40000), gangPort)
		if got := next(); got != "its node" {
			t.Fatalf("the member has got %q", got)
		}
	}
	attack := func() {
		forge("the node of another gang", other, at(thirdHost, 0), gangPort)
		forge("the Internet", internetNS, "", at(uplinkAddress, DefaultGangPort))
		forge("a container", a.NetNS, "", gangPort)
		asUser(func() { forge("a user", "", "", at("127.0.0.1", DefaultGangPort)) })
		asUser(func() { sendHidden(t, gangPort, hosts.ForgeVXLAN(1, 1, 0, "a user, with segmentation")) })
	}

	// With masquerade, the packets of the gang from port 40000 would be the answers to this packet.
	sendTo(t, a.NetNS, at("0.0.0.0", DefaultGangPort), at(otherHost, 40000), nil)
	addRedirects(t, gangPort)
	forge("a user of its node, by DNAT", other, at(otherHost, 0), at(thisHost, 8080))
	attack()
	wantOnlyItsHost()

	mustRun(t, "nft", "flush", "ruleset")
	attack()
	if _, err := n.Repair(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantOnlyItsHost()
}

// TestAnswersToTheGangPort checks that a program gets its answers if the source port of its queries happens to be the port
// of gangs, also behind a firewall that accepts only answers.
func TestAnswersToTheGangPort(t *testing.T) {
	shell(t, "", "iptables -P INPUT DROP; iptables -A INPUT -i lo -j ACCEPT; iptables -A INPUT -m conntrack --ctstate ESTABLISHED -j ACCEPT")
	t.Cleanup(func() { mustRun(t, "sh", "-ec", "iptables -P INPUT ACCEPT; iptables -F INPUT") })
	a := attach(t, newNetworks(t, nil), "a")
	ask := func(clientNS, serverNS, address string) (sourcePort int) {
		t.Helper()
		client, server := openUDP(t, clientNS, at("0.0.0.0", DefaultGangPort)), openUDP(t, serverNS, address)
		defer client.Close()
		defer server.Close()
		text := make([]byte, 100)
		_, errQuery := client.WriteTo([]byte("the query of a program"), server.LocalAddr())
		length, from, err := server.ReadFromUDP(text)
		if err == nil {
			_, err = server.WriteTo(text[:length], from)
		}
		if err == nil {
			_, _, err = client.ReadFrom(text)
		}
		if err := errors.Join(errQuery, err); err != nil {
			t.Fatalf("query to %s from %q: %v", address, clientNS, err)
		}
		return from.Port
	}
	ask(a.NetNS, internetNS, at(internet, 443))
	ask("", internetNS, at(internet, 444))
	asUser(func() { ask("", "", "127.0.0.53:5353") })
	if port := ask(a.NetNS, internetNS, at(internet, 53)); port == DefaultGangPort {
		t.Error("a DNS query leaves the host from the port of gangs")
	}
	for port, want := range map[int]string{500: "1024-32767", 1024: "1025-32767", 7182: "7183-32767", 20000: "1024-19999", 32767: "1024-32766"} {
		if got := (rules{GangPort: port}).DNSPorts(); got != want {
			t.Errorf("with the port %d for gangs, DNS has the ports %s, want %s", port, got, want)
		}
	}
}

// sendHidden sends a datagram from the host behind a datagram of zeros. With UDP segmentation, both pass the firewall as
// one packet.
func sendHidden(t *testing.T, to string, payload []byte) {
	t.Helper()
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err == nil {
		defer unix.Close(socket)
		address := netip.MustParseAddrPort(to)
		err = errors.Join(unix.SetsockoptInt(socket, unix.SOL_UDP, unix.UDP_SEGMENT, len(payload)),
			unix.Sendto(socket, append(make([]byte, len(payload)), payload...), 0, &unix.SockaddrInet4{Addr: address.Addr().As4(), Port: int(address.Port())}))
	}
	if err != nil {
		t.Error(err)
	}
}

func openUDP(t *testing.T, ns, address string) (conn *net.UDPConn) {
	t.Helper()
	err := within(ns, func() (err error) {
		if conn, err = net.ListenUDP("udp4", net.UDPAddrFromAddrPort(netip.MustParseAddrPort(address))); err != nil {
			return err
		}
		return conn.SetDeadline(time.Now().Add(connectTimeout))
	})
	if err != nil {
		t.Fatal(err)
	}
	return conn
}

// sendTo sends a datagram from a namespace, and from a local address unless that is empty. A refusal is not an error.
func sendTo(t *testing.T, ns, from, to string, payload []byte) {
	t.Helper()
	err := within(ns, func() error {
		conn, err := net.ListenPacket("udp4", from)
		if err != nil {
			return err
		}
		_, _ = conn.WriteTo(payload, net.UDPAddrFromAddrPort(netip.MustParseAddrPort(to)))
		return conn.Close()
	})
	if err != nil {
		t.Error(err)
	}
}
