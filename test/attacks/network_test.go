package attacks

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	goruntime "runtime"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"berth/model"
	"berth/runtime"
	"berth/test/support/daemon"
	"berth/test/support/tier"
)

// Addresses of the simulated networks.
const (
	lanServer    = "198.51.100.2"
	publicServer = "9.9.9.9"
	azure        = "168.63.129.16" // metadata service
	dockerServer = "172.17.0.2"
)

// fakeHost is a network namespace for berthd, so that the test can use any address. Behind the
// uplink is a namespace with servers in the LAN and with the metadata services of all clouds. A
// third namespace is a container of Docker, with a bridge.
type fakeHost struct{ host, lan, docker string }

func newFakeHost(t *testing.T) fakeHost {
	t.Helper()
	prefix := "berth-attack-" + strconv.Itoa(os.Getpid()) + "-"
	f := fakeHost{prefix + "host", prefix + "lan", prefix + "docker"}
	for _, name := range []string{f.host, f.lan, f.docker} {
		ip(t, "netns", "add", name)
		t.Cleanup(func() { ip(t, "netns", "del", name) })
		ip(t, "-n", name, "link", "set", "lo", "up")
	}
	ip(t, "-n", f.host, "link", "add", "eth0", "type", "veth", "peer", "name", "eth0", "netns", f.lan)
	ip(t, "-n", f.host, "link", "add", "docker0", "type", "bridge")
	ip(t, "-n", f.host, "link", "add", "port0", "master", "docker0", "type", "veth", "peer", "name", "eth0", "netns", f.docker)
	for _, link := range [][2]string{{f.host, "eth0"}, {f.host, "docker0"}, {f.host, "port0"}, {f.lan, "eth0"}, {f.docker, "eth0"}} {
		ip(t, "-n", link[0], "link", "set", link[1], "up")
	}
	ip(t, "-n", f.host, "addr", "add", "198.51.100.1/24", "dev", "eth0")
	ip(t, "-n", f.host, "addr", "add", "172.17.0.1/16", "dev", "docker0")
	ip(t, "-n", f.lan, "addr", "add", lanServer+"/24", "dev", "eth0")
	ip(t, "-n", f.lan, "addr", "add", publicServer+"/32", "dev", "eth0")
	ip(t, "-n", f.docker, "addr", "add", dockerServer+"/16", "dev", "eth0")
	ip(t, "-n", f.host, "route", "add", "default", "via", lanServer)
	ip(t, "-n", f.docker, "route", "add", "default", "via", "172.17.0.1")
	return f
}

func ip(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
		t.Fatalf("ip %s: %v: %s", strings.Join(args, " "), err, out)
	}
}

// inside calls do in the network namespace at a path.
func inside(t *testing.T, path string, do func() error) {
	t.Helper()
	done := make(chan error)
	go func() {
		goruntime.LockOSThread() // and never unlocked: the thread ends in the other namespace
		namespace, err := os.Open(path)
		if err == nil {
			defer namespace.Close()
			err = unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET)
		}
		if err == nil {
			err = do()
		}
		done <- err
	}()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

// serve starts a server that answers "secret", and returns the number of connections.
func serve(t *testing.T, namespace, address string) *atomic.Int32 {
	t.Helper()
	var listener net.Listener
	inside(t, "/run/netns/"+namespace, func() (err error) {
		listener, err = net.Listen("tcp4", address)
		return err
	})
	t.Cleanup(func() { listener.Close() })
	connections := new(atomic.Int32)
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			connections.Add(1)
			_, _ = io.WriteString(conn, "secret\n")
			conn.Close()
		}
	}()
	return connections
}

// TestNetworkOfTheHost checks what root in a container, and a member with the name of an image, reach
// through the host: other hosts, but no metadata service, no container of Docker, and not the host.
// One container can't fill the connection tracking table either.
func TestNetworkOfTheHost(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	f := newFakeHost(t)
	d := daemon.New(t)
	d.Wrap = func(cmd *exec.Cmd) {
		cmd.Path = "/usr/bin/nsenter"
		cmd.Args = append([]string{"nsenter", "--net=/run/netns/" + f.host, daemon.Binary("berthd")}, cmd.Args[1:]...)
	}
	d.Up()
	d.Prepare()
	d.CreateInstance("box", "demo", nil)
	run := d.WaitFor("box", "running").Run

	closed := []string{dockerServer, "172.17.0.1", "198.51.100.1"}
	for _, network := range runtime.ReservedNetworks() {
		if network.Addr().Is4() && network.IsSingleIP() {
			closed = append(closed, network.Addr().String())
			ip(t, "-n", f.lan, "addr", "add", network.String(), "dev", "eth0")
		}
	}
	ip(t, "-n", f.lan, "addr", "add", "169.254.169.254/32", "dev", "eth0")
	closed = append(closed, "169.254.169.254")
	for _, namespace := range []string{f.lan, f.docker, f.host} {
		serve(t, namespace, "0.0.0.0:80")
	}
	for _, address := range append([]string{lanServer, publicServer}, closed...) {
		_, said := d.Inside("box", fmt.Sprintf("nc -w 5 %s 80 </dev/null", address))
		if reached, want := strings.Contains(said, "secret"), !slices.Contains(closed, address); reached != want {
			t.Errorf("a container reaches %s: %v, %s", address, reached, said)
		}
	}

	for address, want := range map[string]bool{publicServer: true, azure: false} {
		connections := serve(t, f.lan, address+":443")
		d.CreateTemplate(model.Template{Name: "from-" + strings.ReplaceAll(address, ".", "-"), Spec: model.Spec{Image: address + "/lab/train:1"}})
		request := daemon.NewInstance("pull", "from-"+strings.ReplaceAll(address, ".", "-"), 0)
		if _, err := d.Client.Instances.Create(t.Context(), request); err == nil || connections.Load() > 0 != want {
			t.Errorf("the name of an image leads to %d connections with %s: %v", connections.Load(), address, err)
		}
	}

	inside(t, "/run/netns/"+f.host, func() error { // on a busy host, the flood takes longer than the usual 30 s of an entry
		return os.WriteFile("/proc/sys/net/netfilter/nf_conntrack_udp_timeout", []byte("3600"), 0o644)
	})
	inside(t, filepath.Join(d.Dir, "run", "net", "netns", run), func() error {
		conn, err := net.ListenPacket("udp4", "0.0.0.0:0")
		if err != nil {
			return err
		}
		defer conn.Close()
		for port := 1; port <= 14000; port++ { // few, because the kernel reads all connections of the container for each packet
			if _, err := conn.WriteTo([]byte("x"), &net.UDPAddr{IP: net.ParseIP(lanServer), Port: port}); err != nil {
				return err
			}
		}
		return nil
	})
	inside(t, "/run/netns/"+f.host, func() error {
		raw, err := os.ReadFile("/proc/thread-self/net/stat/nf_conntrack")
		if err != nil {
			return err
		}
		var entries int
		lines := strings.SplitN(string(raw), "\n", 3)
		if _, err := fmt.Sscanf(lines[1], "%x", &entries); err != nil {
			return err
		}
		if entries < 5000 || entries > 13000 {
			t.Errorf("one container has made %d entries in the connection tracking table", entries)
		}
		return nil
	})
}
