package network

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	goruntime "runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"berth/runtime"
	"berth/test/support/tier"
)

// asUser calls do on a thread whose new sockets belong to a user without rights.
func asUser(do func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		goruntime.LockOSThread() // and never unlocked: the thread ends with the other user
		_ = unix.Setfsuid(4242)
		do()
	}()
	<-done
}

// listenUDP opens UDP port 9 in a namespace. The returned function reads the next datagram.
func listenUDP(t *testing.T, ns string) (next func() string) {
	t.Helper()
	return listenUDPAt(t, ns, 9)
}

func listenUDPAt(t *testing.T, ns string, port int) (next func() string) {
	t.Helper()
	var conn net.PacketConn
	if err := inNetNS(ns, func() (err error) { conn, err = net.ListenPacket("udp4", at("0.0.0.0", port)); return err }); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return func() string {
		buffer := make([]byte, 100)
		_ = conn.SetReadDeadline(time.Now().Add(connectTimeout))
		length, _, err := conn.ReadFrom(buffer)
		if err != nil {
			t.Error(err)
		}
		return string(buffer[:length])
	}
}

// sendUDP sends a datagram to port 9, without regard to routes if device isn't empty. A refusal is not an error.
func sendUDP(t *testing.T, address, device, text string) {
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err == nil {
		defer unix.Close(socket)
		err = errors.Join(unix.SetsockoptInt(socket, unix.SOL_SOCKET, unix.SO_BROADCAST, 1), unix.BindToDevice(socket, device))
	}
	if err != nil {
		t.Error(err)
	}
	_ = unix.Sendto(socket, []byte(text), 0, &unix.SockaddrInet4{Port: 9, Addr: mustAddr(address).As4()})
}

// sendEveryWay sends datagrams to all addresses of the container "a", through the bridge and past the bridge.
func sendEveryWay(t *testing.T, n *Networks, a runtime.Attachment) {
	for _, device := range []string{n.bridge, n.linkName("a")} {
		for _, address := range []string{a.Address, "10.89.0.255", "255.255.255.255", "224.0.0.1"} {
			sendUDP(t, address, device, "user to "+address+" through "+device)
		}
	}
}

// TestUsersOfTheHost checks that users of the host reach published ports only, and that root reaches all ports.
func TestUsersOfTheHost(t *testing.T) {
	tier.Invariant(t)
	n := newNetworks(t, nil)
	a := attach(t, n, "a", local(31001, 80), runtime.PublishedPort{HostIP: "0.0.0.0", HostPort: 31002, Container: 80})
	serve(t, a.NetNS, "0.0.0.0:8888", "notebook")
	next := listenUDP(t, a.NetNS)
	// Another program, such as kube-proxy, forwards a port to an address that its user has chosen.
	forward := "ip daddr " + uplinkAddress + " tcp dport 8080 dnat to " + at(a.Address, 8888)
	mustRun(t, "nft", "add table ip other; add chain ip other in { type nat hook prerouting priority -100; }; add rule ip other in "+forward+
		"; add chain ip other own { type nat hook output priority -100; }; add rule ip other own "+forward)
	t.Cleanup(func() { mustRun(t, "nft", "delete", "table", "ip", "other") })

	asUser(func() {
		reaches(t, "", "127.0.0.1:31001", "a")
		reaches(t, "", at(uplinkAddress, 31002), "a")
		for _, address := range []string{at(a.Address, 8888), at(a.Address, 80), at(uplinkAddress, 8080)} {
			if got, err := dialFrom("", address, connectTimeout); !errors.Is(err, unix.ECONNREFUSED) {
				t.Errorf("for a user of the host, %s gives %q, %v; want a refusal", address, got, err)
			}
		}
		sendEveryWay(t, n, a)
	})
	denied(t, internetNS, at(uplinkAddress, 8080))
	reaches(t, "", at(a.Address, 8888), "notebook")
	sendUDP(t, a.Address, "", "root")
	if got := next(); got != "root" {
		t.Errorf("the container has got the datagram %q", got)
	}
}

// TestFlushedFirewall checks that nobody reaches a container while the rules are missing, except for berthd's Dial.
func TestFlushedFirewall(t *testing.T) {
	tier.Invariant(t)
	n := newNetworks(t, nil)
	a, b := attach(t, n, "a"), attach(t, n, "b")
	addNeighbour(t, "docker0", "bridge", "172.31.1")
	docker := filepath.Join(filepath.Dir(internetNS), "docker0")
	next := listenUDP(t, a.NetNS)
	mustRun(t, "nft", "flush", "ruleset")

	asUser(func() {
		denied(t, "", at(a.Address, 80))
		sendEveryWay(t, n, a)
	})
	for _, ns := range []string{docker, b.NetNS} {
		if err := inNetNS(ns, func() error { sendUDP(t, a.Address, "", ns); return nil }); err != nil {
			t.Fatal(err)
		}
	}
	if conn, err := n.Dial(t.Context(), "a", 80); err != nil {
		t.Error(err)
	} else {
		conn.Close()
	}
	if _, err := n.Repair(t.Context()); err != nil {
		t.Fatal(err)
	}
	sendUDP(t, a.Address, "", "root")
	if got := next(); got != "root" {
		t.Errorf("the container has got the datagram %q", got)
	}
}

// TestClearFindsItsBridge checks that Clear removes the bridge of its directory, whatever bridge the configuration
// names, and leaves the bridge of another berth.
func TestClearFindsItsBridge(t *testing.T) {
	var cfg Config
	old := newNetworks(t, func(c *Config) { c.Bridge, c.Subnet = "btest1", "10.88.0.0/24"; cfg = *c })
	attach(t, old, "old", local(31001, 80))
	other := newNetworks(t, nil)
	attach(t, other, "other", local(31002, 80))
	n := newNetworks(t, func(c *Config) { c.Dir, c.RunDir = cfg.Dir, cfg.RunDir })
	if err := n.Clear(t.Context()); err != nil {
		t.Fatal(err)
	}
	reaches(t, "", "127.0.0.1:31002", "other")
	if err := other.Clear(t.Context()); err != nil {
		t.Fatal(err)
	}
	rules, err := run(t.Context(), "", "sh", "-c", "nft list ruleset; iptables -S; ip link")
	if left := leftovers(t, old); len(left) > 0 || err != nil || strings.Contains(rules, old.bridge) {
		t.Errorf("left: %q, %v\n%s", left, err, rules)
	}
	if _, err := os.Stat(cfg.Dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the records: %v", err)
	}
}
