package agent

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"berth/agent/runio"
	"berth/model"
	"berth/model/listing"
	"berth/model/oci"
	"berth/model/process"
	"berth/runtime"
	"berth/runtime/crilog"
	"berth/runtime/runtimetest"
	"berth/test/support/tier"
)

func TestExec(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		h.OnExec("report", func(_ context.Context, call runtimetest.ExecCall) int {
			size := <-call.Resize
			in, _ := io.ReadAll(call.Stdin)
			fmt.Fprintf(call.Stdout, "%s %v %s %v %dx%d %s", call.Spec.Command[1], call.Spec.Env, call.Spec.Dir, call.Spec.Terminal, size.Columns, size.Rows, in)
			return 7
		})
		d := h.startRun(t, nil)
		var out bytes.Buffer
		resize := make(chan process.TerminalSize, 1)
		resize <- process.TerminalSize{Columns: 80, Rows: 24}
		code, err := d.Exec(t.Context(), "run-1", process.ExecSpec{
			Command: []string{"report", "now"}, Env: []process.EnvVar{{Name: "A", Value: "b"}}, Dir: "/srv", Terminal: true,
		}, process.ExecStreams{Stdin: strings.NewReader("typed"), Stdout: &out, Resize: resize})
		if err != nil || code != 7 || out.String() != "now [{A b false false }] /srv true 80x24 typed" {
			t.Errorf("code %d, %v: %s", code, err, out.String())
		}
		d.stop(t)
		h.cluster.check(t)
	})
}

// Calls wait until the starting agent knows its runs. After a timeout the error
// tells what the agent waits for.
func TestCallsToAStartingAgent(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		h.OnExec("true", func(context.Context, runtimetest.ExecCall) int { return 0 })
		h.startRun(t, nil).stop(t)
		d := h.startDaemon("")
		exec := func() error {
			_, err := d.Exec(t.Context(), "run-1", process.ExecSpec{Command: []string{"true"}}, process.ExecStreams{})
			return err
		}
		if err := exec(); err != nil {
			t.Errorf("just after the start: %v", err)
		}
		d.stop(t)

		h.cluster.configure(func() { h.cluster.deaf = true })
		d = h.startDaemon("")
		if err := exec(); model.CodeOf(err) != model.CodeUnavailable || !strings.Contains(err.Error(), "waiting for the cluster") {
			t.Errorf("without a cluster: %v", err)
		}
		h.cluster.applyEntry(func() { h.cluster.deaf = false })
		d.stop(t)
		h.cluster.check(t)
	})
}

// A person who has seen the first output of a program can enter the container, although the agent hasn't noted the start.
func TestExecDuringTheStart(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		h.OnExec("true", func(context.Context, runtimetest.ExecCall) int { return 0 })
		resume := make(chan struct{})
		h.conf = func(c *Config) {
			c.Crash = func(point string) {
				if point == crashAfterStart {
					<-resume
				}
			}
		}
		d := h.startRun(t, nil)
		if _, err := d.Exec(t.Context(), "run-1", process.ExecSpec{Command: []string{"true"}}, process.ExecStreams{}); err != nil {
			t.Error(err)
		}
		close(resume)
		d.stop(t)
	})
}

// Errors say what to do and never contain a secret.
func TestServiceErrors(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		c := h.cluster
		d := h.startRun(t, func(a *model.Assignment) {
			a.Secrets = map[string]model.Secret{"token": model.NewSecret("s3cret-t0ken")}
		})
		c.place("run-2", func(a *model.Assignment) { a.Spec.Image = "nowhere.lab/x"; a.Spec.ImageDigest = "sha256:00" }, uuid(1))
		waitIdle()
		exec := func(run string, command ...string) error {
			_, err := d.Exec(t.Context(), run, process.ExecSpec{Command: command}, process.ExecStreams{})
			return err
		}
		quoting := func(method string, class error) func() {
			return func() { h.FailNext(method, fmt.Errorf("process failed: TOKEN=s3cret-t0ken: %w", class)) }
		}
		for _, test := range []struct {
			name   string
			before func()
			call   func() error
			code   model.Code
			says   string
		}{
			{"no such run", nil, func() error { return exec("run-9", "sh") }, model.CodeNotFound, "alpha"},
			{"not running yet", nil, func() error { return exec("run-2", "sh") }, model.CodeConflict, "once it's running"},
			{"no command", nil, func() error { return exec("run-1") }, model.CodeInvalid, "command"},
			{"unknown command", nil, func() error { return exec("run-1", "nonesuch") }, model.CodeInvalid, "nonesuch"},
			{"ended meanwhile", func() { h.FailNext("Exec", runtime.ErrNotRunning) },
				func() error { return exec("run-1", "sh") }, model.CodeConflict, "Start the instance again"},
			{"runtime away", quoting("Exec", runtime.ErrUnavailable), func() error { return exec("run-1", "sh") }, model.CodeUnavailable, "berth admin node ls"},
			{"other failure", quoting("Exec", errors.New("odd")), func() error { return exec("run-1", "sh") }, model.CodeInternal, "odd"},
			{"nothing listens", nil, func() error { _, err := d.Dial(t.Context(), "run-1", 1234, model.PortStream); return err }, model.CodeUnavailable, "port 1234"},
			{"dial of no run", nil, func() error { _, err := d.Dial(t.Context(), "run-9", 1234, model.PortStream); return err }, model.CodeNotFound, "run-9"},
			{"logs of no run", nil, func() error { return d.Logs(t.Context(), "run-9", model.LogSpec{}, io.Discard) }, model.CodeNotFound, "no logs for this run"},
			{"logs of a path", nil, func() error { return d.Logs(t.Context(), "../agent.json", model.LogSpec{}, io.Discard) }, model.CodeNotFound, ""},
			{"copy without the helper", nil, func() error { return d.CopyFrom(t.Context(), "run-1", "/x", io.Discard) }, model.CodeInvalid, "helper"},
		} {
			if test.before != nil {
				test.before()
			}
			err := test.call()
			if model.CodeOf(err) != test.code || !strings.Contains(fmt.Sprint(err), test.says) || strings.Contains(fmt.Sprint(err), "s3cret") {
				t.Errorf("%s: %v, want code %s", test.name, err, test.code)
			}
		}
		d.stop(t)
	})
}

func TestCopies(t *testing.T) {
	tier.Invariant(t)
	inSynctest(t, func(t *testing.T, h *host) {
		var got string
		h.OnExec(runtime.HelperPath, func(_ context.Context, call runtimetest.ExecCall) int {
			in, _ := io.ReadAll(call.Stdin)
			got = strings.Join(call.Spec.Command[1:], " ") + ": " + string(in)
			if strings.HasSuffix(got, "/absent: ") {
				fmt.Fprintln(call.Stderr, "/absent: no such file or directory")
				return 1
			}
			if strings.HasPrefix(got, "list /files-") {
				fmt.Fprintf(call.Stdout, `{"path":"/x","entries":[{}%s]}`, strings.Repeat(",{}", listing.MaxEntries-1+strings.Count(got, "more")))
				return 0
			}
			fmt.Fprint(call.Stdout, "archive")
			return 0
		})
		d := h.startRun(t, nil)
		var out bytes.Buffer
		if err := d.CopyFrom(t.Context(), "run-1", "/data", &out); err != nil || out.String() != "archive" || got != "tar-out /data: " {
			t.Errorf("%v: %q, asked %q", err, out.String(), got)
		}
		if _, err := d.CopyTo(t.Context(), "run-1", "/data", strings.NewReader("tar")); err != nil || got != "tar-in /data: tar" {
			t.Errorf("%v: asked %q", err, got)
		}
		if _, err := d.ListFiles(t.Context(), "run-1", "/data"); got != "list /data: " || model.CodeOf(err) != model.CodeInternal {
			t.Errorf("a list that isn't JSON: %v, asked %q", err, got)
		}
		if l, err := d.ListFiles(t.Context(), "run-1", "/files-"); err != nil || l.Path != "/x" || len(l.Entries) != listing.MaxEntries {
			t.Errorf("a list of the largest size: %v", err)
		}
		if _, err := d.ListFiles(t.Context(), "run-1", "/files-more"); model.CodeOf(err) != model.CodeInternal {
			t.Errorf("a list with too many files: %v", err)
		}
		err := d.CopyFrom(t.Context(), "run-1", "/absent", io.Discard)
		if model.CodeOf(err) != model.CodeInvalid || !strings.Contains(err.Error(), "no such file") {
			t.Errorf("absent: %v", err)
		}
		d.stop(t)
		h.cluster.check(t)
	})
}

func TestDial(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		h.networks.Serve("run-1", 8888, func(conn net.Conn) {
			_, _ = io.WriteString(conn, "hello")
			conn.Close()
		})
		d := h.startRun(t, nil)
		stream, err := d.Dial(t.Context(), "run-1", 8888, model.PortStream)
		if err != nil {
			t.Fatal(err)
		}
		if err := stream.CloseWrite(); err != nil {
			t.Error(err)
		}
		if text, err := io.ReadAll(stream); err != nil || string(text) != "hello" {
			t.Errorf("read %q, %v", text, err)
		}
		stream.Close()
		d.stop(t)
		h.cluster.check(t)
	})
}

func TestImagesByName(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		digest := h.Offer(runtimetest.Remote{Reference: "registry.lab/train:1", Username: "ann", Password: "pa55"})
		login := &model.RegistryLogin{Host: "registry.lab", Username: "ann", Password: model.NewSecret("pa55")}
		d := h.startDaemon("")
		waitIdle()
		source := model.ImageSource{Reference: "registry.lab/train:1", Login: login}
		if got, err := d.ResolveImage(t.Context(), source); err != nil || got != digest {
			t.Errorf("resolve: %s, %v", got, err)
		}
		var seen []oci.PullProgress
		image, err := d.PullImage(t.Context(), source, func(p oci.PullProgress) { seen = append(seen, p) })
		if err != nil || image.Digest != digest || len(seen) != 2 || seen[0].Reference != source.Reference || len(h.cluster.nodeReports().images) != 2 {
			t.Errorf("pull: %+v, %v, progress %v, images %v", image, err, seen, h.cluster.nodeReports().images)
		}
		source.Login = nil
		for _, test := range []struct {
			reference string
			fail      error
			code      model.Code
		}{
			{source.Reference, nil, model.CodeDenied},
			{"registry.lab/other", nil, model.CodeNotFound},
			{"nowhere.lab/other", nil, model.CodeUnavailable},
			{"no image?", nil, model.CodeInvalid},
			{source.Reference, runtime.ErrNoSpace, model.CodeConflict},
			{source.Reference, runtime.ErrUnavailable, model.CodeUnavailable},
		} {
			if test.fail != nil {
				h.FailNext("Pull", test.fail)
			}
			if _, err := d.PullImage(t.Context(), model.ImageSource{Reference: test.reference}, nil); model.CodeOf(err) != test.code {
				t.Errorf("pull %s: %v, want code %s", test.reference, err, test.code)
			}
		}
		d.stop(t)
		h.cluster.check(t)
	})
}

// text is a buffer that is safe for concurrent use.
type text struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (w *text) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.b.Write(p)
}

func (w *text) String() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.b.String()
}

func appendTo(t *testing.T, path, text string) {
	t.Helper()
	file, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := file.Write(crilog.Append(nil, time.Now(), crilog.Stdout, []byte(text))); err != nil {
		t.Fatal(err)
	}
	file.Close()
}

// Following a log continues over rotations until the container has ended.
func TestLogsAreFollowed(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		d := h.startRun(t, nil)
		path := d.LogPath("run-1")
		var got text
		done := make(chan error, 1)
		go func() { done <- d.Logs(t.Context(), "run-1", model.LogSpec{Follow: true, Tail: -1}, &got) }()
		want := "ready\n"
		for _, line := range []string{"one\n", "two\n", "turn", "three\n", "turn", "four\n"} {
			if line == "turn" { // includes output written just before the exit
				appendTo(t, path, "last\n")
				if err := os.Rename(path, path+".1"); err != nil {
					t.Fatal(err)
				}
				line = "last\n"
			} else {
				appendTo(t, path, line)
			}
			want += line
			advance(runio.PollInterval)
			if got.String() != want {
				t.Errorf("read %q, want %q", got.String(), want)
			}
		}
		appendTo(t, path, "after\n") // not read before the exit
		h.Exit("run-1", 0)
		advance(2 * time.Second)
		select {
		case err := <-done:
			if err != nil || got.String() != want+"after\n" {
				t.Errorf("%v: read %q", err, got.String())
			}
		default:
			t.Fatal("it is still followed after the end")
		}
		d.stop(t)
		h.cluster.check(t)
	})
}

// Following the log of an unstarted run waits until ctx ends.
func TestLogsOfARunThatHasNotStarted(t *testing.T) {
	inSynctest(t, func(t *testing.T, h *host) {
		release := h.Block("Create")
		d := h.startRun(t, nil)
		var got text
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- d.Logs(ctx, "run-1", model.LogSpec{Follow: true, Tail: 10}, &got) }()
		advance(time.Second)
		release()
		advance(time.Second)
		if got.String() != "ready\n" {
			t.Errorf("read %q", got.String())
		}
		cancel()
		if err := <-done; !errors.Is(err, context.Canceled) {
			t.Errorf("error: %v", err)
		}
		d.stop(t)
		h.cluster.check(t)
	})
}
