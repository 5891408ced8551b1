package remoteapi

import (
	"bufio"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"

	"berth/cluster/link"
	"berth/internal/connlimit"
	"berth/model"
	"berth/test/support/fakecluster"
	"berth/test/support/tier"
)

// halfRequests are the beginnings of requests without credentials, by protocol (ALPN).
var halfRequests = map[string][]string{
	"http/1.1": {
		"GET /berth/v1/workspaces HTTP/1.1\r\nHost:",
		"POST /berth/v1/workspaces HTTP/1.1\r\nHost: a\r\nContent-Length: 100\r\n\r\n{",
		"POST /livez HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n5\r\n{",
		"",
	},
	// The preface, empty settings, and a header frame without its content.
	"h2": {"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00\x00\x00\x10\x01\x00\x00\x00\x00\x01"},
}

// holdConnection opens a connection from an address of this host, and keeps it open until the
// test ends. With a protocol, it also makes a TLS handshake and sends the beginning of a request.
func holdConnection(t *testing.T, server, from, protocol, request string) {
	raw, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}).DialContext(t.Context(), "tcp", server)
	if err != nil {
		t.Error(err)
		return
	}
	t.Cleanup(func() { raw.Close() })
	if protocol == "" {
		return
	}
	conn := tls.Client(raw, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{protocol}})
	_, _ = io.WriteString(conn, request) // fails if the server has closed the connection for a newer one
}

// Strangers hold all connections that they can get, in every state of a request. Callers with a
// key, nodes and the control socket still get answers, also on new connections.
func TestUnauthenticatedClientsHoldAllConnections(t *testing.T) {
	tier.Gate(t)
	tier.Invariant(t)
	s, address, admin := startServerWith(t, fakecluster.Config{MaxConnections: 64})
	key := createKey(t, admin, model.KeyUser)
	session, err := s.DialAsWorker(t.Context(), "worker-1")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { session.Close() })
	open := func(c *http.Client, path string) *http.Response {
		t.Helper()
		r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+address+path, nil)
		r.Header.Set("Authorization", "Bearer "+key)
		res, err := c.Do(r)
		if err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		t.Cleanup(func() { res.Body.Close() })
		if res.StatusCode != http.StatusOK {
			t.Fatalf("%s: %s", path, res.Status)
		}
		return res
	}
	events := bufio.NewReader(open(httpClient(t), "/berth/v1/events/stream?after=now").Body)

	var unauthenticated sync.WaitGroup
	for _, from := range []string{"127.0.0.2", "127.0.0.3", "127.0.0.4", "127.0.0.5", "127.0.0.1"} {
		unauthenticated.Go(func() {
			for range connlimit.MaxPerAddress {
				holdConnection(t, address, from, "", "")
			}
			for protocol, requests := range halfRequests {
				for _, request := range requests {
					for range 10 {
						holdConnection(t, address, from, protocol, request)
					}
				}
			}
		})
	}
	unauthenticated.Wait()

	for range 5 {
		open(httpClient(t), "/berth/v1/workspaces")
	}
	open(&http.Client{Transport: link.APITransport(session.Client(), session.Client())}, "/berth/v1/workspaces")
	if another, err := s.DialAsWorker(t.Context(), "worker-2"); err != nil {
		t.Errorf("another worker can't connect: %v", err)
	} else {
		another.Close()
	}
	if _, err := admin.Workspaces.Create(t.Context(), model.CreateWorkspaceRequest{Slug: "after"}); err != nil {
		t.Errorf("on the control socket: %v", err)
	}
	for {
		line, err := events.ReadString('\n')
		if err != nil {
			t.Fatalf("the open event stream has ended: %v", err)
		}
		if strings.Contains(line, "workspace.created") {
			break
		}
	}
}

// A stranger gets the refusal before the body is complete, and then loses the connection.
func TestHalfSentBody(t *testing.T) {
	_, address, _ := startServer(t, nil)
	conn, err := tls.Dial("tcp", address, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"http/1.1"}})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := io.WriteString(conn, halfRequests["http/1.1"][1]); err != nil {
		t.Fatal(err)
	}
	answer, _ := io.ReadAll(conn) // ends with the connection
	if !strings.HasPrefix(string(answer), "HTTP/1.1 401 ") {
		t.Errorf("the answer is %.80q", answer)
	}
}
