package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/test/support/tier"
)

// page requests the web page at an instance's published port, and returns the port.
func (d *daemon) page(name string) (port int) {
	d.T.Helper()
	d.Eventually("the page of "+name+" is served", func(ctx context.Context) error {
		inst, err := d.Client.Instances.Get(ctx, name)
		if err != nil {
			return err
		}
		if len(inst.Access) != 1 {
			return fmt.Errorf("the endpoints of the instance are %+v", inst.Access)
		}
		port = inst.Access[0].Port
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("http://%s:%d/", inst.Access[0].Host, port), nil)
		if err != nil {
			return err
		}
		response, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 2 * time.Second}).Do(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if body, err := io.ReadAll(response.Body); err != nil || strings.TrimSpace(string(body)) != "hello" {
			return fmt.Errorf("the page answers %q (%w)", body, err)
		}
		return nil
	})
	return port
}

// TestPublishedPort checks that an instance keeps its published port over stops, starts and
// restarts of the daemon. Only if another program uses the port does the instance get a new
// port, with a message.
func TestPublishedPort(t *testing.T) {
	tier.MainPath(t)
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	d.createServer("web", "count")
	d.Create("box", "web")
	d.WaitFor("box", "running")
	port := d.page("box")
	d.Signal(15)
	d.Up()
	if again := d.page("box"); again != port {
		t.Errorf("the published port was %d, and is %d after a restart of the daemon", port, again)
	}
	d.StopInstance("box")
	d.StartInstance("box")
	if again := d.page("box"); again != port {
		t.Errorf("the published port was %d, and is %d after a stop and a start", port, again)
	}
	d.StopInstance("box")
	other, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	d.StartInstance("box")
	moved := d.page("box")
	if moved == port {
		t.Fatalf("the published port is still %d, which another program uses", port)
	}
	inst, err := d.Client.Instances.Get(t.Context(), "box")
	if err != nil {
		t.Fatal(err)
	}
	wantText(t, inst.Message, "page", fmt.Sprint(moved), "another process")
}

// TestWorkspacesAreApart checks that a container reaches neither containers of another
// workspace nor the host.
func TestWorkspacesAreApart(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	d.createServer("web", "count")
	if _, err := d.Client.Workspaces.Create(t.Context(), model.CreateWorkspaceRequest{Slug: "others"}); err != nil {
		t.Fatal(err)
	}
	d.Create("box", "web")
	theirs := d.CreateInstance("theirs", "web", func(n *model.CreateInstanceRequest) { n.Workspace = "others" }).ID
	d.WaitFor("box", "running")
	inst := d.WaitFor(theirs, "running")

	host, err := net.Listen("tcp", "0.0.0.0:0")
	if err != nil {
		t.Fatal(err)
	}
	defer host.Close()
	go serveHello(host)
	_, hostPort, err := net.SplitHostPort(host.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	address := strings.Fields(d.Execute(theirs, "hostname -i"))[0]
	gateway := strings.TrimSuffix(d.Subnet, "0/24") + "1"
	// The wget of busybox doesn't work on every processor.
	ask := func(from, host, port string) (bool, string) {
		_, said := d.Inside(from, fmt.Sprintf("printf 'GET / HTTP/1.0\\r\\n\\r\\n' | nc -w 2 %s %s", host, port))
		return strings.Contains(said, "hello"), said
	}
	if ok, said := ask(theirs, address, "8080"); !ok {
		t.Fatalf("the container doesn't reach itself at %s: %s", address, said)
	}
	if ok, said := ask("box", "127.0.0.1", "8080"); !ok {
		t.Fatalf("a container doesn't reach itself: %s", said)
	}
	for what, at := range map[string][2]string{
		"another workspace's container":      {address, "8080"},
		"another workspace's published port": {gateway, strconv.Itoa(inst.Access[0].Port)},
		"the node":                           {gateway, hostPort},
	} {
		if ok, said := ask("box", at[0], at[1]); ok || said == "" {
			t.Errorf("the container reaches %s at %v: %q", what, at, said)
		}
	}
	if status, body := get(t, "http://127.0.0.1:"+hostPort); status != http.StatusOK || body != "hello" {
		t.Errorf("the host doesn't reach itself: %d %s", status, body)
	}
}

func serveHello(l net.Listener) {
	_ = http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "hello") }))
}
