package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/model/process"
	"berth/test/support/fakecluster"
)

// host starts a server with the running instance nb, and returns a client.
func host(t *testing.T) (*fakecluster.Server, *Client) {
	t.Helper()
	dir, err := os.MkdirTemp("", "berth") // a short path: Linux limits the path of a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	s, err := fakecluster.Start(filepath.Join(dir, "s"), filepath.Join(dir, "r"), fakecluster.Config{Templates: []model.Template{
		{Name: "demo", Spec: model.Spec{Image: "demo", StopGrace: new(int64(30))}, Kind: model.KindInteractive},
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	s.SetContainerRoot(dir)
	c, err := New(Options{Socket: filepath.Join(dir, "s")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	if _, err := c.Instances.Create(t.Context(), model.CreateInstanceRequest{Name: "nb", Template: model.TemplateChoice{Name: "demo"}}); err != nil {
		t.Fatal(err)
	}
	if err := s.ReportPhase(t.Context(), "nb", model.PhaseRunning, "running", ""); err != nil {
		t.Fatal(err)
	}
	return s, c
}

func TestExec(t *testing.T) {
	_, c := host(t)
	big := bytes.Repeat([]byte("0123456789abcdef"), 1<<19) // 8 MiB, many times the flow control window
	var out, errs bytes.Buffer
	code, err := c.Exec(t.Context(), "nb", process.ExecSpec{Command: []string{"sh", "-c", "cat; echo done >&2; exit 4"}},
		process.ExecStreams{Stdin: bytes.NewReader(big), Stdout: &out, Stderr: &errs})
	if code != 4 || err != nil || errs.String() != "done\n" || !bytes.Equal(out.Bytes(), big) {
		t.Errorf("%d, %v, %d bytes, %q", code, err, out.Len(), &errs)
	}
	// All streams are optional.
	if code, err := c.Exec(t.Context(), "nb", process.ExecSpec{Command: []string{"sh", "-c", "cat; echo x; exit 5"}},
		process.ExecStreams{}); code != 5 || err != nil {
		t.Errorf("%d, %v", code, err)
	}
	_, err = c.Exec(t.Context(), "nb", process.ExecSpec{Command: []string{"no-such-program"}}, process.ExecStreams{})
	if model.CodeOf(err) != model.CodeInvalid || !strings.Contains(err.Error(), "no-such-program") {
		t.Errorf("%v", err)
	}
	_, err = c.Exec(t.Context(), "none", process.ExecSpec{Command: []string{"true"}}, process.ExecStreams{})
	if model.CodeOf(err) != model.CodeNotFound {
		t.Errorf("%v", err)
	}
}

type failingWriter struct{}

var errFull = errors.New("the disk is full")

func (failingWriter) Write([]byte) (int, error) { return 0, errFull }

// TestExecIsEnded: an error of the client's streams, or the end of the context, ends the process.
func TestExecIsEnded(t *testing.T) {
	_, c := host(t)
	loud := process.ExecSpec{Command: []string{"sh", "-c", "echo $$; while :; do echo x; done"}}
	if _, err := c.Exec(t.Context(), "nb", loud, process.ExecStreams{Stdout: failingWriter{}}); !errors.Is(err, errFull) {
		t.Errorf("a writer that fails: %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	r, w := io.Pipe()
	pid := make(chan int, 1)
	go func() {
		var n int
		_, _ = fmt.Fscan(r, &n)
		pid <- n
		cancel()
		_, _ = io.Copy(io.Discard, r)
	}()
	if _, err := c.Exec(ctx, "nb", loud, process.ExecStreams{Stdout: w}); !errors.Is(err, context.Canceled) {
		t.Errorf("cancelled: %v", err)
	}
	w.Close()
	gone := filepath.Join("/proc", fmt.Sprint(<-pid))
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
		if _, err := os.Stat(gone); err != nil {
			break
		}
		if time.Now().After(deadline) {
			t.Fatal("the process goes on")
		}
	}
}

func TestServerShutsDown(t *testing.T) {
	s, c := host(t)
	began, w := io.Pipe()
	ended := make(chan error, 1)
	go func() {
		_, err := c.Exec(t.Context(), "nb", process.ExecSpec{Command: []string{"sh", "-c", "echo began; sleep 1000"}}, process.ExecStreams{Stdout: w})
		w.Close()
		ended <- err
	}()
	if _, err := io.ReadFull(began, make([]byte, 5)); err != nil {
		t.Fatal(err)
	}
	go func() { _, _ = io.Copy(io.Discard, began) }()
	s.Close()
	if err := <-ended; model.CodeOf(err) != model.CodeUnavailable || !strings.Contains(err.Error(), "shutting down") {
		t.Errorf("%v", err)
	}
}

func TestForward(t *testing.T) {
	_, c := host(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		text, _ := io.ReadAll(conn) // ends when the process ends
		_, _ = conn.Write(bytes.ToUpper(text))
	}()
	conn, err := c.Forward(t.Context(), "nb", l.Addr().(*net.TCPAddr).Port)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := io.WriteString(conn, "hello"); err != nil {
		t.Fatal(err)
	}
	if err := conn.CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if text, err := io.ReadAll(conn); err != nil || string(text) != "HELLO" {
		t.Errorf("%q, %v", text, err)
	}
	l.Close()
	if _, err := c.Forward(t.Context(), "nb", l.Addr().(*net.TCPAddr).Port); model.CodeOf(err) != model.CodeUnavailable {
		t.Errorf("nobody listens: %v", err)
	}
}

// TestUpgradeRefused: the whole error of a rejected websocket is read, whatever its length.
func TestUpgradeRefused(t *testing.T) {
	long := strings.Repeat("long ", 1000)
	c := daemon(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") != "websocket" || r.Header.Get("Authorization") != "Bearer t" || r.Header.Get("X-Berth-Workspace") != "w" {
			t.Errorf("header %v", r.Header)
		}
		writeProblem(w, 409, model.CodeConflict, long)
	}).client(t, Options{Token: "t", Workspace: "w"})
	_, err := c.Forward(t.Context(), "nb", 80)
	var e *model.Error
	if !errors.As(err, &e) || e.Code != model.CodeConflict || e.Message != long {
		t.Errorf("%v", err)
	}
	down, err := New(Options{Socket: filepath.Join(t.TempDir(), "none")})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := down.Forward(t.Context(), "nb", 80); model.CodeOf(err) != model.CodeUnavailable || !strings.Contains(err.Error(), "no such file") {
		t.Errorf("%v", err)
	}
}
