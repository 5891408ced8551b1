package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"berth/model"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/tier"
)

// echo sends a line to an echo server, and reads it back.
func echo(conn net.Conn) error {
	const line = "ping\n"
	if err := conn.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		return err
	}
	if _, err := io.WriteString(conn, line); err != nil {
		return err
	}
	_, err := io.ReadFull(conn, make([]byte, len(line)))
	return err
}

// connectToEcho returns a connection on which an echo server has answered.
func (d *daemon) connectToEcho(address string) (conn net.Conn) {
	d.T.Helper()
	d.Eventually("the server at "+address+" answers", func(ctx context.Context) (err error) {
		conn, err = new(net.Dialer).DialContext(ctx, "tcp", address)
		if err != nil {
			return err
		}
		opened := conn
		d.T.Cleanup(func() { _ = opened.Close() })
		return echo(conn)
	})
	return conn
}

// checkRefused returns an error unless connections to address are refused.
func checkRefused(ctx context.Context, address string) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if errors.Is(err, syscall.ECONNREFUSED) {
		return nil
	}
	if err != nil {
		return err
	}
	return errors.Join(fmt.Errorf("%s accepts connections", address), conn.Close())
}

// TestPrivatePortCloses checks that a public port closes, along with its connections, when its owner makes it private or
// an admin requires a login. The container keeps running.
func TestPrivatePortCloses(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	d.CreateTemplate(model.Template{Name: "servers", Spec: model.Spec{
		Command: testdaemon.Shell("nc -ll -p 7000 -e cat & echo hello >/tmp/index.html; exec httpd -f -p 8080 -h /tmp"),
		Ports: []model.Port{
			{Name: "page", Number: "8080", Protocol: "HTTP", Publish: true},
			{Name: "first", Number: "7000", Protocol: "TCP", Publish: true},
			{Name: "second", Number: "7000", Protocol: "TCP", Publish: true},
		},
		Probe: &model.Probe{HTTPPath: "/", Port: "page"},
	}})
	d.CreateInstance("box", "servers", func(*model.CreateInstanceRequest) {})
	started := d.WaitFor("box", "running")
	addresses := map[string]string{}
	for _, port := range started.Access {
		addresses[port.Name] = net.JoinHostPort(port.Host, strconv.Itoa(port.Port))
	}

	// wantClosed waits for ports to close, and checks that berth doesn't show their addresses.
	wantClosed := func(names ...string) {
		t.Helper()
		for _, name := range names {
			address := addresses[name]
			d.Eventually("port "+name+" is closed", func(ctx context.Context) error { return checkRefused(ctx, address) })
			if shown := d.Run("get", "box") + d.Run("ps"); strings.Contains(shown, address) {
				t.Errorf("berth still shows %s:\n%s", address, shown)
			}
		}
	}

	first := d.connectToEcho(addresses["first"])
	second := d.connectToEcho(addresses["second"])
	d.Run("set", "box", "--access", "port:first=owner", "--access", "port:page=owner")
	wantClosed("first", "page")
	if err := echo(first); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("connection to the private port: %v, want a reset", err)
	}
	if err := echo(second); err != nil {
		t.Errorf("connection to the public port: %v", err)
	}
	wantText(t, d.Run("get", "box"), addresses["second"])

	d.Kill()
	d.Up()
	d.connectToEcho(addresses["second"])
	wantClosed("first", "page")

	d.Run("set", "box", "--access", "port:first=public")
	first = d.connectToEcho(addresses["first"])

	d.Run("admin", "cluster", "set", "--require-login")
	wantClosed("first", "second", "page")
	for _, conn := range []net.Conn{first, second} {
		if err := echo(conn); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("connection to %s with --require-login: %v, want a reset", conn.RemoteAddr(), err)
		}
	}

	// The page still opens through berthd, with a login, and the container is the same.
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+d.HTTP, nil)
	if err != nil {
		t.Fatal(err)
	}
	request.Host = "box.localhost"
	request.Header.Set("Authorization", "Bearer "+strings.TrimSpace(d.Run("key", "create", "--admin")))
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	if err := response.Body.Close(); err != nil {
		t.Error(err)
	}
	equal(t, "the status of the page with a login", response.StatusCode, http.StatusOK)
	equal(t, "the run", d.WaitFor("box", "running").Run, started.Run)
}
