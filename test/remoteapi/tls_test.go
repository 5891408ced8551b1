package remoteapi

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"berth/api"
	"berth/api/client"
	"berth/model"
	"berth/test/support/fakecluster"
	"berth/test/support/testenv"
	"berth/test/support/tier"
)

// startServer starts a cluster whose API is open to other hosts. It returns the server, its
// address, and a client on the control socket.
func startServer(t *testing.T, change func(*api.Config)) (*fakecluster.Server, string, *client.Client) {
	t.Helper()
	return startServerWith(t, fakecluster.Config{API: change})
}

func startServerWith(t *testing.T, config fakecluster.Config) (*fakecluster.Server, string, *client.Client) {
	t.Helper()
	socket := filepath.Join(testenv.SocketDir(t), "berth.sock")
	config.Templates = []model.Template{{Name: "box", Spec: model.Spec{Image: "demo", StopGrace: new(int64(1))}, Kind: model.KindInteractive}}
	s, err := fakecluster.Start(socket, socket+".refused", config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	address, _, err := s.OpenTLS(nil)
	if err != nil {
		t.Fatal(err)
	}
	return s, address, adminClient(t, socket)
}

func adminClient(t *testing.T, socket string) *client.Client {
	t.Helper()
	admin, err := client.New(client.Options{Socket: socket})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(admin.Close)
	return admin
}

func createKey(t *testing.T, admin *client.Client, kind model.KeyKind) string {
	t.Helper()
	k, err := admin.CreateKey(t.Context(), model.CreateKeyRequest{Kind: kind})
	if err != nil {
		t.Fatal(err)
	}
	return k.Secret
}

// httpClient returns a plain HTTP client.
func httpClient(t *testing.T, protocols ...string) *http.Client {
	t.Helper()
	transport := &http.Transport{
		ForceAttemptHTTP2: slices.Contains(protocols, "h2"),
		TLSClientConfig:   &tls.Config{InsecureSkipVerify: true, NextProtos: protocols},
	}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}

func get(ctx context.Context, c *http.Client, url, key string) (*http.Response, string, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, "", err
	}
	if key != "" {
		r.Header.Set("Authorization", "Bearer "+key)
	}
	res, err := c.Do(r)
	if err != nil {
		return nil, "", err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	return res, string(text), err
}

// From other hosts every request needs a key, except for health and version.
func TestAuthentication(t *testing.T) {
	_, address, admin := startServer(t, func(c *api.Config) {
		c.Metrics = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "berth_up 1") })
	})
	root, scrapes, user := createKey(t, admin, model.KeyAdmin), createKey(t, admin, model.KeyMetrics), createKey(t, admin, model.KeyUser)
	const nodes = "/berth/v1/nodes"
	for _, test := range []struct {
		path, key string
		want      int
	}{
		{"/livez", "", 200}, {"/readyz", "", 200}, {"/version", "", 200},
		{"/metrics", "", 401}, {"/metrics", "berth_x_y", 401}, {"/metrics", user, 403}, {"/metrics", scrapes, 200}, {"/metrics", root, 200},
		{nodes, "", 401}, {nodes, scrapes, 403}, {nodes, user, 200}, {nodes, root, 200},
	} {
		for _, protocols := range [][]string{{"h2", "http/1.1"}, {"http/1.1"}, nil} {
			res, text, err := get(t.Context(), httpClient(t, protocols...), "https://"+address+test.path, test.key)
			if err != nil {
				t.Fatalf("%s by %v: %v", test.path, protocols, err)
			}
			if res.StatusCode != test.want || res.ProtoMajor == 2 != slices.Contains(protocols, "h2") {
				t.Errorf("%s by %v: %s %s %s, want %d", test.path, protocols, res.Proto, res.Status, text, test.want)
			}
		}
	}
}

// A key with too many requests is told when to try again, and other keys aren't affected.
func TestRate(t *testing.T) {
	_, address, admin := startServer(t, func(c *api.Config) { c.RequestsPerSecond = 1 })
	busy, other := createKey(t, admin, model.KeyUser), createKey(t, admin, model.KeyUser)
	c, url := httpClient(t, "h2"), "https://"+address+"/berth/v1/workspaces"
	for i := 0; ; i++ {
		res, text, err := get(t.Context(), c, url, busy)
		if err != nil || i > 100 {
			t.Fatalf("after %d requests: %v", i, err)
		}
		if res.StatusCode == http.StatusTooManyRequests {
			if i < 10 || res.Header.Get("Retry-After") == "" || !strings.Contains(text, "too_many_requests") {
				t.Errorf("after %d requests: %v %s", i, res.Header, text)
			}
			break
		}
	}
	if res, text, err := get(t.Context(), c, url, other); err != nil || res.StatusCode != http.StatusOK {
		t.Errorf("another key: %v %s", err, text)
	}
}

// With 1 000 connections that send almost nothing, other callers still get answers, even if the
// server has room for fewer connections.
func TestSlowConnections(t *testing.T) {
	tier.Gate(t)
	// The goal is 100 ms. The test allows more because other programs use this machine too; the callers
	// with new connections, a tenth of all, would wait for 10 s if they had to wait for a slow connection.
	const slow, asked, goal, most = 1000, 500, 100 * time.Millisecond, 8 * time.Second
	_, address, admin := startServerWith(t, fakecluster.Config{MaxConnections: slow / 2})
	key := createKey(t, admin, model.KeyUser)
	var opened sync.WaitGroup
	for i := range slow {
		opened.Go(func() {
			raw, err := net.Dial("tcp", address)
			if err != nil {
				t.Error(err)
				return
			}
			t.Cleanup(func() { raw.Close() })
			if i%2 == 0 {
				_, _ = raw.Write([]byte{22, 3, 1}) // the beginning of a TLS handshake
				return
			}
			conn := tls.Client(raw, &tls.Config{InsecureSkipVerify: true})
			if conn.HandshakeContext(t.Context()) == nil { // fails if the server has closed the connection for a newer one
				_, _ = io.WriteString(conn, "GET /berth/v1/workspaces HTTP/1.1\r\nHost:")
			}
		})
	}
	opened.Wait()
	c := httpClient(t, "http/1.1")
	var took []time.Duration
	for i := range asked {
		if i%10 == 0 {
			c.CloseIdleConnections() // so that the next request needs a new connection
		}
		began := time.Now()
		res, text, err := get(t.Context(), c, "https://"+address+"/berth/v1/workspaces", key)
		if err != nil || res.StatusCode != http.StatusOK {
			t.Fatalf("request %d: %v %s", i, err, text)
		}
		took = append(took, time.Since(began))
	}
	slices.Sort(took)
	p99 := took[asked*99/100]
	t.Logf("beside %d slow connections: p50 %s, p99 %s (goal %s), longest %s", slow, took[asked/2], p99, goal, took[asked-1])
	if p99 > most {
		t.Errorf("p99 is %s, want at most %s", p99, most)
	}
}
