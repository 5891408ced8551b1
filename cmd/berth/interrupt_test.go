package main

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"berth/api/client"
	"berth/model"
	"berth/test/fakecluster"
)

func startServer(t *testing.T) *fakecluster.Server {
	t.Helper()
	dir := t.TempDir()
	server, err := fakecluster.Start(filepath.Join(dir, "s"), filepath.Join(dir, "r"), fakecluster.Config{Templates: templates()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.Close)
	t.Setenv("BERTH_SOCKET", filepath.Join(dir, "s"))
	return server
}

// TestInterruptAtAPrompt checks that Ctrl-C ends a command that waits for an answer.
func TestInterruptAtAPrompt(t *testing.T) {
	server := startServer(t)
	runOnTerminal(t, "instance", "create", "demo", "-t", "demo")
	if err := server.ReportPhase(t.Context(), "demo", model.PhaseRunning, "ready", ""); err != nil {
		t.Fatal(err)
	}
	for prompt, args := range map[string][]string{
		"Delete demo? [y/N] ": {"rm", "demo"},
		"Value of TOKEN: ":    {"secret", "set", "TOKEN"},
	} {
		master, terminal := pseudoTerminal(t, 24, 80)
		code := make(chan int, 1)
		go func() { code <- run(args, terminal, terminal, terminal) }()
		for said, part := "", make([]byte, 1<<10); !strings.HasSuffix(said, prompt); {
			n, err := master.Read(part)
			if err != nil {
				t.Fatalf("berth %v says %q, %v", args, said, err)
			}
			said += string(part[:n])
		}
		if err := unix.Kill(os.Getpid(), unix.SIGINT); err != nil {
			t.Fatal(err)
		}
		if got := <-code; got != 1 {
			t.Errorf("after Ctrl-C, berth %v ends with %d", args, got)
		}
		if state, err := unix.IoctlGetTermios(int(terminal.Fd()), unix.TCGETS); err != nil || state.Lflag&unix.ECHO == 0 {
			t.Errorf("after berth %v, the terminal hides what is typed (%v)", args, err)
		}
		master.Close() // ends the read from the terminal
		terminal.Close()
	}
}

// TestClosedTerminal checks that berth run -i stops its instance when the terminal is closed.
func TestClosedTerminal(t *testing.T) {
	server := startServer(t)
	hangUps := make(chan os.Signal, 1)
	signal.Notify(hangUps, unix.SIGHUP) // the tests may run under nohup
	defer signal.Stop(hangUps)
	code := make(chan int, 1)
	go func() {
		code <- run([]string{"run", "-i", "--name", "left", "demo:latest", "cat"}, os.Stdin, os.Stdout, os.Stderr)
	}()
	if err := server.AwaitWaiter(t.Context(), "left"); err != nil {
		t.Fatal(err)
	}
	if err := unix.Kill(os.Getpid(), unix.SIGHUP); err != nil {
		t.Fatal(err)
	}
	<-code
	if inst := instanceOf(t, "left"); inst.Desired != model.DesiredStopped {
		t.Errorf("the instance is to be %s", inst.Desired)
	}
}

func instanceOf(t *testing.T, name string) *model.Instance {
	t.Helper()
	cl, err := client.New(client.Options{Socket: os.Getenv("BERTH_SOCKET")})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	inst, err := cl.Instances.Get(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	return inst
}

// TestRunKeepsActiveJob checks that berth run --rm doesn't delete a job that continues after a failed request.
func TestRunKeepsActiveJob(t *testing.T) {
	startServer(t)
	socket := os.Getenv("BERTH_SOCKET")
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}
	defer transport.CloseIdleConnections()
	forward := &httputil.ReverseProxy{Transport: transport, Rewrite: func(p *httputil.ProxyRequest) { p.Out.URL.Scheme, p.Out.URL.Host = "http", "berthd" }}
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/wait") {
			http.Error(w, "the proxy is overloaded", http.StatusBadGateway)
			return
		}
		forward.ServeHTTP(w, r)
	}))
	defer proxy.Close()
	if code := run([]string{"--addr", proxy.URL, "run", "--rm", "--name", "train", "demo:latest", "true"}, os.Stdin, os.Stdout, os.Stderr); code != 6 {
		t.Errorf("berth run ends with %d", code)
	}
	if inst := instanceOf(t, "train"); inst.Desired != model.DesiredRunning {
		t.Errorf("the job is to be %s", inst.Desired)
	}
}
