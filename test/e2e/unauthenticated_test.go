package e2e

import (
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"berth/model"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/ociarchive"
	"berth/test/support/tier"
)

// unauthenticated is another computer in the network of this host: a network namespace with an address of its own.
type unauthenticated struct {
	t         *testing.T
	namespace string
}

const (
	hostAddress                  = "198.18.212.1" // of this host, in the network of the stranger
	unauthenticatedClientAddress = "198.18.212.2"
)

func newUnauthenticatedClient(t *testing.T) *unauthenticated {
	t.Helper()
	s := &unauthenticated{t, "berth-e2e-stranger"}
	remove := func() { _ = exec.Command("ip", "netns", "del", s.namespace).Run() } // also removes the interfaces
	remove()                                                                       // a killed test may have left the namespace
	t.Cleanup(remove)
	for _, line := range []string{
		"ip netns add " + s.namespace,
		"ip link add e2estranger type veth peer name eth0 netns " + s.namespace,
		"ip addr add " + hostAddress + "/24 dev e2estranger",
		"ip link set e2estranger up",
		"ip -n " + s.namespace + " addr add " + unauthenticatedClientAddress + "/24 dev eth0",
		"ip -n " + s.namespace + " link set eth0 up",
	} {
		words := strings.Fields(line)
		if out, err := exec.Command(words[0], words[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", line, err, out)
		}
	}
	return s
}

// openPorts returns the ports of this host at which a page says hello to the stranger.
func (s *unauthenticated) openPorts(within string) (open []int) {
	s.t.Helper()
	var first, last int
	if _, err := fmt.Sscanf(within, "%d-%d", &first, &last); err != nil {
		s.t.Fatal(err)
	}
	for port := first; port <= last; port++ {
		connect := exec.CommandContext(s.t.Context(), "nsenter", "--net=/run/netns/"+s.namespace,
			ociarchive.Busybox(), "nc", "-w", "2", hostAddress, fmt.Sprint(port))
		connect.Stdin = strings.NewReader("GET / HTTP/1.0\r\n\r\n")
		if said, _ := connect.Output(); strings.Contains(string(said), "hello") { // a closed port is an error
			open = append(open, port)
		}
	}
	return open
}

// TestUnauthenticatedClientsNeedALogin checks that nobody in the network reaches a page of an instance without a login at berth,
// unless the owner has published the port. The program of the page has no login of its own, as many editors.
func TestUnauthenticatedClientsNeedALogin(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	s := newUnauthenticatedClient(t)
	d := newDaemon(t, "--network-publish-address", hostAddress)
	d.Up()
	d.Prepare()
	d.CreateTemplate(model.Template{
		Name: "editor", Spec: model.Spec{Command: testdaemon.Shell("echo hello >/tmp/index.html; exec httpd -f -p 8080 -h /tmp"),
			Ports: []model.Port{{Name: "page", Number: "8080", Protocol: "HTTP"}, {Name: "raw", Number: "8080", Protocol: "TCP"}},
			Probe: &model.Probe{HTTPPath: "/", Port: "page"}},
	})
	d.CreateInstance("mine", "editor", func(n *model.CreateInstanceRequest) {
		n.Ports = []model.Port{{Name: "other", Number: "8080", Protocol: "HTTP"}}
	})
	d.WaitFor("mine", "running")
	if open := s.openPorts(d.Ports); len(open) > 0 {
		t.Errorf("a stranger reaches the page at the ports %v", open)
	}
	visit := func(key string) int {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+d.HTTP, nil)
		if err != nil {
			t.Fatal(err)
		}
		request.Host = "mine.localhost"
		request.Header.Set("Authorization", "Bearer "+key)
		answer, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close()
		return answer.StatusCode
	}
	equal(t, "the page by name, without a login,", visit("berth_x_y"), http.StatusUnauthorized)
	equal(t, "the page by name, with a login,", visit(strings.TrimSpace(d.Run("key", "create", "--admin"))), http.StatusOK)

	d.CreateInstance("shown", "editor", func(n *model.CreateInstanceRequest) {
		n.Ports = []model.Port{{Name: "page", Publish: true}}
	})
	published := d.WaitFor("shown", "running").Access
	if open := s.openPorts(d.Ports); len(published) != 1 || len(open) != 1 || open[0] != published[0].Port {
		t.Errorf("published is %+v, and a stranger reaches the ports %v", published, open)
	}
}
