package network

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"go.uber.org/goleak"
	"golang.org/x/sys/unix"

	"berth/runtime"
	"berth/test/support/hosts"
	"berth/test/support/need"
	"berth/test/support/tier"
)

// The tests run in their own network and mount namespaces, which simulate the host, so the
// firewall of the real machine is never changed. A second network namespace (internetNS),
// behind the uplink of the simulated host, simulates the Internet and all other hosts.
const (
	uplinkAddress  = "198.51.100.1" // address of the simulated host
	internet       = "198.51.100.2"
	metadata       = "169.254.169.254"
	deniedServer   = "192.0.2.9" // in a network that the configuration denies
	connectTimeout = time.Minute
	refusalTimeout = time.Second // for connections that must fail
)

var internetNS string // path of the namespace that simulates the Internet

func TestMain(m *testing.M) {
	tier.Gate(m)
	if os.Geteuid() != 0 {
		goleak.VerifyTestMain(m) // Only the tests that don't call need.Root run.
		return
	}

	// Root never runs a test outside the namespaces, where a mistake could change the machine's network.
	need.Root(m)
	need.Programs(m, "ip", "nft", "iptables")
	os.Exit(hosts.RunInNamespaces(syscall.CLONE_NEWNET, func(dir string) int { return runTests(m, dir) }))
}

func runTests(m *testing.M, dir string) int {
	if err := makeWorld(dir); err != nil {
		fmt.Fprintln(os.Stderr, "make the namespaces of the tests:", err)
		return 1
	}
	code := m.Run()
	if err := goleak.Find(); err != nil && code == 0 {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	return code
}

func makeWorld(dir string) error {
	internetNS = filepath.Join(dir, "world")
	// The tmpfs disappears with the mount namespace.
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, ""); err != nil {
		return err
	}
	if err := setLoopbackUp(); err != nil {
		return err
	}
	// The loopback interface of internetNS stays down, so that packets to 127.0.0.1 can leave
	// the namespace.
	if err := makeNetNS(internetNS, internetNS+".sys", func() error { return nil }); err != nil {
		return err
	}
	for _, args := range [][]string{
		{"ip", "link", "add", "up0", "mtu", "1400", "type", "veth", "peer", "name", "world0"},
		{"ip", "addr", "add", uplinkAddress + "/24", "dev", "up0"},
		{"ip", "link", "set", "up0", "up"},
	} {
		if err := command(args...); err != nil {
			return err
		}
	}
	peer, err := netlink.LinkByName("world0")
	if err != nil {
		return err
	}
	ns, err := os.Open(internetNS)
	if err != nil {
		return err
	}
	defer ns.Close()
	if err := netlink.LinkSetNsFd(peer, int(ns.Fd())); err != nil {
		return err
	}
	err = inNetNS(internetNS, func() error {
		for _, args := range [][]string{
			{"ip", "addr", "add", internet + "/24", "dev", "world0"},
			{"ip", "addr", "add", metadata + "/32", "dev", "world0"},
			{"ip", "addr", "add", deniedServer + "/32", "dev", "world0"},
			{"ip", "link", "set", "world0", "up"},
		} {
			if err := command(args...); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	// iptables doesn't see frames between ports of the bridge, as on most hosts.
	if _, err := setSysctl("net/bridge/bridge-nf-call-iptables", "0"); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	// Without a rate limit, each refused connection gets its ICMP message.
	if _, err := setSysctl("net/ipv4/icmp_ratelimit", "0"); err != nil {
		return err
	}
	return command("ip", "route", "add", "default", "via", internet)
}

// command runs in the namespace of the calling thread.
func command(args ...string) error {
	output, err := exec.Command(args[0], args[1:]...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w: %s", strings.Join(args, " "), err, output)
	}
	return nil
}

func mustRun(t *testing.T, args ...string) {
	t.Helper()
	need.Root(t)
	if err := command(args...); err != nil {
		t.Fatal(err)
	}
}

// newNetworks returns a Networks whose attachments and rules are removed at the end of the
// test.
func newNetworks(t testing.TB, change func(*Config)) *Networks {
	t.Helper()
	need.Root(t)
	base := t.TempDir()
	cfg := Config{
		Dir: filepath.Join(base, "state"), RunDir: filepath.Join(base, "run"),
		Bridge: "btest0", Subnet: "10.89.0.0/24", Deny: []string{"192.0.2.0/24"}, Log: slog.New(slog.DiscardHandler),
	}
	if change != nil {
		change(&cfg)
	}
	n, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Clear(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return n
}

// attach creates an attachment and starts a server in it, on port 80 of all addresses, that
// answers with the id.
func attach(t *testing.T, n *Networks, id string, ports ...runtime.PublishedPort) runtime.Attachment {
	t.Helper()
	a, err := n.Attach(t.Context(), runtime.NetworkSpec{ID: id, Hostname: id, Ports: ports})
	if err != nil {
		t.Fatal(err)
	}
	serve(t, a.NetNS, "0.0.0.0:80", id)
	return a
}

// serve starts a server in a namespace (empty: that of the host) that answers each connection
// with a word and closes it.
func serve(t *testing.T, ns, address, word string) {
	t.Helper()
	var listener net.Listener
	listen := func() (err error) {
		listener, err = net.Listen("tcp", address)
		return err
	}
	if err := within(ns, listen); err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			io.WriteString(conn, word)
			conn.Close()
		}
	}()
	t.Cleanup(func() {
		listener.Close()
		<-done
	})
}

func within(ns string, do func() error) error {
	if ns == "" {
		return do()
	}
	return inNetNS(ns, do)
}

// dialFrom connects from a namespace and returns the word that the server sends.
func dialFrom(ns, address string, wait time.Duration) (word string, err error) {
	err = within(ns, func() error {
		conn, err := net.DialTimeout("tcp", address, wait)
		if err != nil {
			return err
		}
		defer conn.Close()
		if err := conn.SetDeadline(time.Now().Add(wait)); err != nil {
			return err
		}
		raw, err := io.ReadAll(conn)
		word = string(raw)
		return err
	})
	return word, err
}

func reaches(t *testing.T, ns, address, word string) {
	t.Helper()
	if got, err := dialFrom(ns, address, connectTimeout); got != word || err != nil {
		t.Errorf("%s gives %q, %v; want %q", address, got, err, word)
	}
}

// waitReachable waits until the host can connect to an address.
func waitReachable(t *testing.T, address string) {
	t.Helper()
	for deadline := time.Now().Add(2 * connectTimeout); ; {
		_, err := dialFrom("", address, refusalTimeout)
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("the host doesn't reach %s: %v", address, err)
		}
	}
}

func denied(t *testing.T, ns, address string) {
	t.Helper()
	if got, err := dialFrom(ns, address, refusalTimeout); err == nil {
		t.Errorf("%s is reached and says %q", address, got)
	}
}

// wantRefused checks that a connection is refused with an ICMP message. denied also accepts a
// timeout.
func wantRefused(t *testing.T, ns, address string) {
	t.Helper()
	if got, err := dialFrom(ns, address, connectTimeout); !errors.Is(err, unix.EHOSTUNREACH) {
		t.Errorf("%s gives %q, %v; want %v", address, got, err, unix.EHOSTUNREACH)
	}
}

func local(hostPort, container int) runtime.PublishedPort {
	return runtime.PublishedPort{HostIP: "127.0.0.1", HostPort: hostPort, Container: container}
}

func at(address string, port int) string { return net.JoinHostPort(address, strconv.Itoa(port)) }

// leftovers lists everything on the host that belongs to attachments: interfaces, mounts,
// files, neighbours, and elements of the firewall rules.
func leftovers(t testing.TB, n *Networks) []string {
	t.Helper()
	links, err := netlink.LinkList()
	if err != nil {
		t.Fatal(err)
	}
	var left []string
	for _, link := range links {
		if strings.HasPrefix(link.Attrs().Name, "berth") {
			left = append(left, "interface "+link.Attrs().Name)
		}
	}
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(mounts)) {
		if fields := strings.Fields(line); strings.HasPrefix(fields[4], n.runDir) {
			left = append(left, "mount "+fields[4])
		}
	}
	for _, dir := range []string{n.dir, filepath.Join(n.runDir, "netns")} {
		entries, _ := os.ReadDir(dir)
		for _, entry := range entries {
			left = append(left, "file "+entry.Name())
		}
	}
	if bridge, err := findLink(n.bridge); err == nil && bridge != nil {
		neighbours, err := netlink.NeighList(bridge.Attrs().Index, netlink.FAMILY_V4)
		if err != nil {
			t.Fatal(err)
		}
		for _, neighbour := range neighbours {
			if !neighbour.IP.IsMulticast() {
				left = append(left, "neighbour "+neighbour.IP.String())
			}
		}
	}
	for line := range strings.Lines(n.firewall.list(context.Background())) {
		if strings.Contains(line, " : ") && !strings.Contains(line, "type ipv4") && !strings.Contains(line, "type inet") { // an element of a map
			left = append(left, "rule "+strings.TrimSpace(line))
		}
	}
	slices.Sort(left)
	return left
}
