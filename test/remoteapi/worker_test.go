package remoteapi

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/cookiejar"
	"path/filepath"
	"strings"
	"testing"

	"berth/api"
	"berth/api/access"
	"berth/api/client"
	"berth/api/server"
	"berth/cluster/link"
	"berth/model"
	"berth/model/process"
	"berth/state"
	"berth/test/support/fakecluster"
	"berth/test/support/testenv"
)

// startWorker serves the API of a worker of s on a socket whose callers are administrators of
// the worker.
func startWorker(t *testing.T, s *fakecluster.Server) (socket string, session *link.Session) {
	t.Helper()
	session, err := s.DialAsWorker(t.Context(), "worker-1")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { session.Close() })
	a, err := server.New(api.Config{
		Version: "1.2.3-test", NodeID: "worker-1", Log: slog.New(slog.DiscardHandler),
		Explain:      func(state.View, *model.Run) model.Placement { return model.Placement{} },
		DryRun:       func(state.View, *model.Run, int) []model.Placement { return nil },
		WorkerStatus: func() model.Overview { return model.Overview{Server: "worker-1", Role: model.NodeWorker} },
		ServerTransport: func() http.RoundTripper {
			select {
			case <-session.Done():
				return nil
			default:
				return link.APITransport(session.Client(), session.Client())
			}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	socket = filepath.Join(testenv.SocketDir(t), "worker.sock")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	server := a.Server(a.Handler())
	root := access.WithPrincipal(context.Background(), access.Principal{User: "root", Role: model.RoleClusterAdmin})
	server.ConnContext = func(context.Context, net.Conn) context.Context { return root }
	served := make(chan struct{})
	go func() { defer close(served); _ = server.Serve(l) }() // returns after Close
	t.Cleanup(func() { server.Close(); <-served })
	return socket, session
}

func clientOf(t *testing.T, socket, token string) *client.Client {
	t.Helper()
	c, err := client.New(client.Options{Socket: socket, Token: token})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// With an API key, a request to a worker reaches the cluster with the rights of the key.
// Without a key, the worker itself answers.
func TestWorkerPassesOn(t *testing.T) {
	s, _, admin := startServer(t, nil)
	socket, session := startWorker(t, s)
	ctx := t.Context()
	if o, err := clientOf(t, socket, "").Status(ctx); err != nil || o.Role != model.NodeWorker {
		t.Errorf("the worker tells of itself: %+v, %v", o, err)
	}
	if _, err := clientOf(t, socket, "").Nodes.List(ctx, client.ListOptions{}); model.CodeOf(err) != model.CodeNotFound ||
		!strings.Contains(err.Error(), "BERTH_TOKEN") {
		t.Errorf("without a key: %v", err)
	}
	if _, err := clientOf(t, socket, "berth_x_y").Nodes.List(ctx, client.ListOptions{}); model.CodeOf(err) != model.CodeUnauthorized {
		t.Errorf("with a wrong key: %v", err)
	}
	// The caller on the socket is an administrator, and the owner of the key isn't.
	if _, err := clientOf(t, socket, createKey(t, admin, model.KeyMetrics)).Nodes.List(ctx, client.ListOptions{}); model.CodeOf(err) != model.CodeDenied {
		t.Errorf("with a key for metrics: %v", err)
	}
	c := clientOf(t, socket, createKey(t, admin, model.KeyAdmin))
	if o, err := c.Status(ctx); err != nil || o.Server != fakecluster.NodeID {
		t.Errorf("the cluster's status: %+v, %v", o, err)
	}
	if _, err := c.Instances.Get(ctx, "nobody"); model.CodeOf(err) != model.CodeNotFound {
		t.Errorf("a refusal comes back as it was: %v", err)
	}
	session.Close()
	program := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", socket)
	}}}
	if res, text, err := get(ctx, program, "http://worker/berth/v1/nodes", "berth_x_y"); err != nil ||
		res.StatusCode != http.StatusServiceUnavailable || !strings.Contains(text, "no server is reachable") {
		t.Errorf("without a server: %v %s", err, text)
	}
}

// A worker passes on streams without waiting for their ends.
func TestWorkerStreams(t *testing.T) {
	s, _, admin := startServer(t, nil)
	s.SetContainerRoot(t.TempDir())
	socket, _ := startWorker(t, s)
	c := clientOf(t, socket, createKey(t, admin, model.KeyAdmin))
	ctx := t.Context()
	if _, err := c.Instances.Create(ctx, model.CreateInstanceRequest{Name: "box", Template: model.TemplateChoice{Name: "box"}}); err != nil {
		t.Fatal(err)
	}
	if err := s.ReportPhase(ctx, "box", model.PhaseRunning, "ready", ""); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	code, err := c.Exec(ctx, "box", process.ExecSpec{Command: []string{"sh", "-c", "cat; exit 3"}},
		process.ExecStreams{Stdin: strings.NewReader("through a worker"), Stdout: &out, Stderr: io.Discard})
	if err != nil || code != 3 || out.String() != "through a worker" {
		t.Errorf("exec: %d, %v, %q", code, err, out.String())
	}
	if err := s.AppendLog(ctx, "box", "one line\n"); err != nil {
		t.Fatal(err)
	}
	following, stop := context.WithCancel(ctx)
	defer stop()
	read, write := io.Pipe()
	followed := make(chan error, 1)
	go func() { followed <- c.Logs(following, "box", client.LogOptions{Follow: true}, write) }()
	// The line must come while the client still follows the log.
	if line, err := bufio.NewReader(read).ReadString('\n'); err != nil || !strings.Contains(line, "one line") {
		t.Errorf("the log: %q, %v", line, err)
	}
	stop()
	if err := <-followed; err == nil {
		t.Error("a log that was followed ended by itself")
	}
	// A refused upload ends before all its bytes were sent.
	endless := io.MultiReader(strings.NewReader("not a tar"), zeroReader{})
	if err := c.CopyTo(ctx, "nobody", "/", endless); model.CodeOf(err) != model.CodeNotFound {
		t.Errorf("an upload to nobody: %v", err)
	}
}

type zeroReader struct{}

func (zeroReader) Read(p []byte) (int, error) { clear(p); return len(p), nil }

// A browser on a worker signs in at a server, and gets the pages of instances from there.
func TestBrowserOnAWorker(t *testing.T) {
	s, _, admin := startServer(t, nil)
	socket, _ := startWorker(t, s)
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	program := &http.Client{Jar: jar, Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", socket)
	}}}
	for _, step := range []struct{ method, address, body, want string }{
		{"GET", "http://127.0.0.1/ui/session", "", `"user":""`},
		{"POST", "http://127.0.0.1/ui/session", `{"key":"` + createKey(t, admin, model.KeyAdmin) + `"}`, `"role":"cluster_admin"`},
		{"GET", "http://127.0.0.1/berth/v1/nodes", "", "host1"},
		{"GET", "http://nb.localhost/", "", "requires a login"},
	} {
		req, err := http.NewRequestWithContext(t.Context(), step.method, step.address, strings.NewReader(step.body))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Sec-Fetch-Site", "same-origin")
		res, err := program.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(res.Body)
		res.Body.Close()
		if err != nil || !strings.Contains(string(text), step.want) {
			t.Errorf("%s %s: %d %s, want %s (%v)", step.method, step.address, res.StatusCode, text, step.want, err)
		}
	}
}
