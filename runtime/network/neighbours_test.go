package network

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"berth/runtime"
	"berth/test/support/tier"
)

// addNeighbour connects a network namespace to the host as other programs do, with an interface of
// the kind bridge (Docker) or veth (systemd-nspawn). The result is the address of a server on the
// ports 53 and 80.
func addNeighbour(t *testing.T, name, kind, subnet string) string {
	t.Helper()
	path := filepath.Join(filepath.Dir(internetNS), name)
	if err := makeNetNS(path, path+".sys", setLoopbackUp); err != nil {
		t.Fatal(err)
	}
	host, server, port := subnet+".1", subnet+".2", name
	if kind == "bridge" {
		port = "port" + name
		mustRun(t, "ip", "link", "add", name, "type", "bridge")
		t.Cleanup(func() { mustRun(t, "ip", "link", "del", name) })
	}
	mustRun(t, "ip", "link", "add", port, "type", "veth", "peer", "name", "in"+name)
	t.Cleanup(func() {
		mustRun(t, "ip", "link", "del", port)
		for _, mount := range []string{path, path + ".sys"} {
			if err := removeMountPoint(mount); err != nil {
				t.Error(err)
			}
		}
	})
	if kind == "bridge" {
		mustRun(t, "ip", "link", "set", port, "master", name)
	}
	mustRun(t, "ip", "link", "set", "in"+name, "netns", path)
	mustRun(t, "ip", "link", "set", port, "up")
	mustRun(t, "ip", "link", "set", name, "up")
	mustRun(t, "ip", "addr", "add", host+"/24", "dev", name)
	err := inNetNS(path, func() error {
		if err := command("ip", "addr", "add", server+"/24", "dev", "in"+name); err != nil {
			return err
		}
		if err := command("ip", "link", "set", "in"+name, "up"); err != nil {
			return err
		}
		return command("ip", "route", "add", "default", "via", host)
	})
	if err != nil {
		t.Fatal(err)
	}
	serve(t, path, at(server, 53), name)
	serve(t, path, at(server, 80), name)
	return server
}

// TestNetworksOfOtherPrograms checks that containers don't reach the networks of other programs on
// the host, even if the network is created after the container and no rule is changed.
func TestNetworksOfOtherPrograms(t *testing.T) {
	tier.Invariant(t)
	serveWorld(t)
	n := newNetworks(t, func(c *Config) { c.Allow = []string{"172.31.3.0/24", "192.0.2.9/32"} })
	a := attach(t, n, "a")
	docker := addNeighbour(t, "docker0", "bridge", "172.31.1")
	nspawn := addNeighbour(t, "ve-box", "veth", "172.31.2")
	allowed := addNeighbour(t, "br-allowed", "bridge", "172.31.3")
	for _, server := range []string{docker, nspawn, allowed} {
		waitReachable(t, at(server, 80))
	}
	reaches(t, a.NetNS, at(internet, 80), internet)
	reaches(t, a.NetNS, at(allowed, 80), "br-allowed")
	reaches(t, a.NetNS, at(deniedServer, 80), deniedServer) // an exception of Config.Deny
	wantRefused(t, a.NetNS, at(docker, 80))
	wantRefused(t, a.NetNS, at(nspawn, 80))

	t.Run("published port", func(t *testing.T) {
		mustRun(t, "nft", "add table ip other; add chain ip other publish { type nat hook prerouting priority dstnat; }; "+
			"add rule ip other publish ip daddr "+uplinkAddress+" tcp dport 8080 dnat to "+at(docker, 80)+"; "+
			"add rule ip other publish ip daddr "+uplinkAddress+" tcp dport 8081 dnat to "+at(allowed, 80))
		t.Cleanup(func() { mustRun(t, "nft", "delete", "table", "ip", "other") })
		reaches(t, internetNS, at(uplinkAddress, 8080), "docker0")
		wantRefused(t, a.NetNS, at(uplinkAddress, 8080))
		reaches(t, a.NetNS, at(uplinkAddress, 8081), "br-allowed")
	})
	t.Run("DNS server", func(t *testing.T) {
		wantRefused(t, a.NetNS, at(docker, 53))
		n.resolvPaths = []string{filepath.Join(t.TempDir(), "resolv.conf")}
		if err := os.WriteFile(n.resolvPaths[0], []byte("nameserver "+docker+"\nnameserver "+docker+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if missing, err := n.Repair(t.Context()); len(missing) > 0 || err != nil {
			t.Errorf("Repair: %q, %v", missing, err)
		}
		reaches(t, a.NetNS, at(docker, 53), "docker0")
		wantRefused(t, a.NetNS, at(docker, 80))
	})
	t.Run("uplink", func(t *testing.T) {
		mustRun(t, "ip", "route", "add", "default", "via", docker, "metric", "500", "table", "77")
		if missing, err := n.Repair(t.Context()); len(missing) > 0 || err != nil {
			t.Errorf("Repair: %q, %v", missing, err)
		}
		reaches(t, a.NetNS, at(docker, 80), "docker0")
		wantRefused(t, a.NetNS, at(nspawn, 80))
	})
}

// TestReservedNetworks checks that containers reach no metadata service, except for DNS.
func TestReservedNetworks(t *testing.T) {
	tier.Invariant(t)
	n := newNetworks(t, func(c *Config) { c.Allow = []string{"0.0.0.0/0"} })
	n.resolvPaths = []string{filepath.Join(t.TempDir(), "resolv.conf")}
	if err := os.WriteFile(n.resolvPaths[0], []byte("nameserver 168.63.129.16\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	a := attach(t, n, "a")
	tested := 0
	for _, network := range onlyIPv4(runtime.ReservedNetworks()) {
		if !network.IsSingleIP() {
			continue
		}
		tested++
		address := network.Addr().String()
		if err := inNetNS(internetNS, func() error { return command("ip", "addr", "add", address+"/32", "dev", "world0") }); err != nil {
			t.Fatal(err)
		}
		serve(t, internetNS, at(address, 80), address)
		reaches(t, "", at(address, 80), address)
		wantRefused(t, a.NetNS, at(address, 80))
	}
	if tested < 5 {
		t.Errorf("%d metadata services were tried", tested)
	}
	serve(t, internetNS, "168.63.129.16:53", "DNS")
	reaches(t, a.NetNS, "168.63.129.16:53", "DNS")
}

func connectionCount(t *testing.T) int {
	t.Helper()
	raw, err := os.ReadFile("/proc/sys/net/netfilter/nf_conntrack_count")
	if err != nil {
		t.Fatal(err)
	}
	count, err := strconv.Atoi(strings.TrimSpace(string(raw)))
	if err != nil {
		t.Fatal(err)
	}
	return count
}

// keepConnections keeps the entries that a test adds to the connection tracking table. On a busy host, a flood takes
// longer than the timeouts of its first entries.
func keepConnections(t *testing.T) {
	t.Helper()
	for _, name := range []string{"udp_timeout", "tcp_timeout_syn_sent", "tcp_timeout_unacknowledged", "tcp_timeout_max_retrans"} {
		file := "/proc/sys/net/netfilter/nf_conntrack_" + name // of the namespace of the tests
		usual, err := os.ReadFile(file)
		if err = errors.Join(err, os.WriteFile(file, []byte("3600"), 0o644)); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = os.WriteFile(file, usual, 0o644) })
	}
}

// openConnections starts connections from a namespace and doesn't wait for answers.
func openConnections(t *testing.T, ns, address string, port, count int) (closeAll func()) {
	t.Helper()
	var sockets []int
	err := inNetNS(ns, func() error {
		for range count {
			socket, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
			if err != nil {
				return err
			}
			sockets = append(sockets, socket)
			if err := unix.Connect(socket, &unix.SockaddrInet4{Port: port, Addr: mustAddr(address).As4()}); err != unix.EINPROGRESS {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
	return func() {
		for _, socket := range sockets {
			unix.Close(socket)
		}
	}
}

// TestSourcePorts checks that containers leave the source ports of the host's own connections free.
func TestSourcePorts(t *testing.T) {
	a := attach(t, newNetworks(t, nil), "a")
	for port, wantSame := range map[int]bool{53: false, 5000: true} {
		source := 40000 + port
		var server net.PacketConn
		err := inNetNS(internetNS, func() (err error) {
			server, err = net.ListenPacket("udp4", at(internet, port))
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		defer server.Close()
		err = inNetNS(a.NetNS, func() error {
			conn, err := net.DialUDP("udp4", &net.UDPAddr{Port: source}, &net.UDPAddr{IP: net.ParseIP(internet), Port: port})
			if err != nil {
				return err
			}
			defer conn.Close()
			_, err = conn.Write([]byte("x"))
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		if err := server.SetReadDeadline(time.Now().Add(connectTimeout)); err != nil {
			t.Fatal(err)
		}
		_, from, err := server.ReadFrom(make([]byte, 1))
		if err != nil {
			t.Fatal(err)
		}
		if got := from.(*net.UDPAddr).Port; wantSame && got != source || !wantSame && got >= 32768 {
			t.Errorf("a packet to UDP port %d comes from port %d", port, got)
		}
	}
}

// TestConnectionTable checks that one container can't fill the connection tracking table of the
// host, and that the others still have their connections.
func TestConnectionTable(t *testing.T) {
	tier.Full(t, "busy")
	tier.Invariant(t)
	serveWorld(t)
	n := newNetworks(t, nil)
	a, b := attach(t, n, "a"), attach(t, n, "b")
	t.Run("open connections", func(t *testing.T) {
		keepConnections(t)
		before := connectionCount(t)
		const limit = 4096
		defer openConnections(t, a.NetNS, "198.51.100.77", 80, limit+500)()
		if added := connectionCount(t) - before; added < limit/2 || added > limit {
			t.Errorf("%d connections of one container are in the table, want up to %d", added, limit)
		}
		denied(t, a.NetNS, at(internet, 80))
		reaches(t, b.NetNS, at(internet, 80), internet)
	})
	t.Run("connections to a published port", func(t *testing.T) {
		keepConnections(t)
		c := attach(t, n, "c", runtime.PublishedPort{HostIP: uplinkAddress, HostPort: 31001, Container: 81})
		var silent int
		err := inNetNS(c.NetNS, func() (err error) {
			if silent, err = unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0); err != nil {
				return err
			}
			return errors.Join(unix.Bind(silent, &unix.SockaddrInet4{Port: 81}), unix.Listen(silent, 1))
		})
		if err != nil {
			t.Fatal(err)
		}
		defer unix.Close(silent)
		const limit = 8192
		before := connectionCount(t)
		defer openConnections(t, internetNS, uplinkAddress, 31001, limit+500)()
		if added := connectionCount(t) - before; added < limit/2 || added > limit {
			t.Errorf("%d connections to one container are in the table, want up to %d", added, limit)
		}
	})
	t.Run("UDP", func(t *testing.T) {
		keepConnections(t)
		const limit = 8192
		before := connectionCount(t)
		err := inNetNS(a.NetNS, func() error {
			for port := 20000; port < 20000+limit+500; port++ {
				conn, err := net.DialUDP("udp4", &net.UDPAddr{Port: port}, &net.UDPAddr{IP: net.ParseIP(internet), Port: 53})
				if err != nil {
					return err
				}
				_, _ = conn.Write([]byte("x")) // refused at the limit
				conn.Close()
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		if added := connectionCount(t) - before; added < limit/2 || added > limit {
			t.Errorf("%d UDP connections of one container are in the table, want up to %d", added, limit)
		}
	})
	t.Run("new connections", func(t *testing.T) {
		n.firewall.counts = new(bool) // this limit works in each kernel
		d := attach(t, n, "d")
		before := connectionCount(t)
		err := inNetNS(d.NetNS, func() error {
			conn, err := net.ListenPacket("udp4", "0.0.0.0:0")
			if err != nil {
				return err
			}
			defer conn.Close()
			for port := 1; port <= 60000; port++ {
				if _, err := conn.WriteTo([]byte("x"), &net.UDPAddr{IP: net.ParseIP(internet), Port: port}); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		if added := connectionCount(t) - before; added < 5000 || added > 30000 {
			t.Errorf("%d connections of one container are in the table", added)
		}
	})
}
