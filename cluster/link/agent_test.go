package link

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/coder/websocket"
	"github.com/google/go-cmp/cmp"

	"berth/cluster/trust"
	"berth/internal/bandwidth"
	"berth/model"
	"berth/model/jobmetrics"
	"berth/model/oci"
	"berth/model/process"
	"berth/model/stream"
	"berth/test/support/tier"
)

// An agent behaves the same over a session and in the same process.
func TestNodeService(t *testing.T) {
	tests := map[string]func(*testing.T, model.NodeService, *fakeAgent){
		"exec": testExec, "logs": testLogs, "dial": testDial, "copies": testCopies, "images": testImages,
		"cancelling": testCancel, "a slow reader": testSlowReader, "many at once": testMany, "kept backups": testBackupStore,
	}
	for name, test := range tests {
		t.Run(name+", here", func(t *testing.T) {
			agent := newFakeAgent()
			test(t, agent, agent)
		})
		t.Run(name+", over a session", func(t *testing.T) {
			agent, _ := remoteAgent(t)
			test(t, agent.service, agent.fake)
		})
		t.Run(name+", through a server", func(t *testing.T) {
			agent, _ := remoteAgent(t)
			test(t, throughServer(t, ServeAgent(agent.service)), agent.fake)
		})
	}
}

// throughServer returns an agent that clients reach through an HTTP server.
func throughServer(t *testing.T, h http.Handler) model.NodeService {
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", s.Listener.Addr().String())
	}}
	t.Cleanup(transport.CloseIdleConnections)
	client := &http.Client{Transport: transport}
	return &agent{http: client, bulk: client}
}

// TestHeadersOfANode checks that a client gets no headers of a hostile node except those of the handshake.
func TestHeadersOfANode(t *testing.T) {
	tier.Invariant(t)
	node := throughServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Set-Cookie", "berth_session=x")
		if ws, err := websocket.Accept(w, r, nil); err == nil {
			_ = ws.CloseNow()
		}
	}))
	server := httptest.NewServer(ServeAgent(node))
	defer server.Close()
	ws, res, err := websocket.Dial(t.Context(), server.URL+pathStream+"?port=0", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer ws.CloseNow() //nolint:errcheck // the node has closed the connection
	if res.StatusCode != http.StatusSwitchingProtocols || len(res.Cookies()) > 0 {
		t.Errorf("%s with the headers %v", res.Status, res.Header)
	}
}

// TestServerEndsStreams checks that the end of a request ends the process on the node, and that the client learns the
// reason.
func TestServerEndsStreams(t *testing.T) {
	node, _ := remoteAgent(t)
	ctx, end := context.WithCancelCause(t.Context())
	client := throughServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := stream.Serve(w, r.WithContext(ctx), node.service, stream.Target{Run: "r1"}); err != nil {
			t.Error(err)
		}
	}))
	result := make(chan error)
	go func() {
		_, err := client.Exec(t.Context(), "r1", process.ExecSpec{Command: []string{"wait"}}, process.ExecStreams{})
		result <- err
	}()
	<-node.fake.started
	end(errComplete)
	checkIntact(t, <-result)
	<-node.fake.ended
}

type remoteNode struct {
	service model.NodeService
	fake    *fakeAgent
}

// remoteAgent returns the agent of a worker that is connected to a server, as the server sees
// the agent.
func remoteAgent(t *testing.T) (remoteNode, *Session) {
	c := newCluster(t)
	p, sessions := c.listen(c.node(trust.Server, "s1", 0), nil, nil)
	worker := c.dial(p.Addr(), "s1", c.node(trust.Worker, "w1", 0))
	fake := newFakeAgent()
	served := make(chan error)
	handler := ServeAgent(fake)
	go func() {
		served <- worker.Serve(context.Background(), transfersIn(worker, handler).Handler(worker, handler))
	}()
	t.Cleanup(func() {
		worker.Close()
		if err := <-served; !errors.Is(err, errSessionEnded) {
			t.Errorf("Serve ended with %v", err)
		}
	})
	s := <-sessions
	return remoteNode{Agent(s, transfersIn(s, nil)), fake}, s
}

// transfersIn returns transfers that end with a session.
func transfersIn(s *Session, handler http.Handler) *Transfers {
	t := NewTransfers(s.Peer(), &bandwidth.Limit{}, handler, nil)
	t.Use(s)
	go func() {
		<-s.Done()
		t.Close()
	}()
	return t
}

func checkIntact(t *testing.T, err error) {
	t.Helper()
	var e *model.Error
	if !errors.As(err, &e) || !cmp.Equal(e, errComplete) {
		t.Errorf("the error is %#v, want %#v", err, errComplete)
	}
}

func testExec(t *testing.T, agent model.NodeService, _ *fakeAgent) {
	run := func(streams process.ExecStreams, command ...string) (int, error) {
		return agent.Exec(t.Context(), "r1", process.ExecSpec{Command: command, Env: []process.EnvVar{{Name: "A", Value: "B"}}, Terminal: true}, streams)
	}
	for _, want := range []int{0, 3, 255} {
		if code, err := run(process.ExecStreams{}, "exit", fmt.Sprint(want)); code != want || err != nil {
			t.Errorf("the exit code %d came as %d, %v", want, code, err)
		}
	}
	_, err := run(process.ExecStreams{}, "fail")
	checkIntact(t, err)

	var stdout, stderr bytes.Buffer
	if _, err := run(process.ExecStreams{Stdout: &stdout, Stderr: &stderr}, "say", "é"); err != nil ||
		stdout.String() != `{"command":["say","é"],"env":[{"name":"A","value":"B"}],"terminal":true}` || stderr.String() != "r1" {
		t.Errorf("the process got %s and %s, %v", &stdout, &stderr, err)
	}
	stdout.Reset()
	if _, err := run(process.ExecStreams{Stdin: bytes.NewReader(large), Stdout: &stdout}, "cat"); err != nil || !bytes.Equal(stdout.Bytes(), large) {
		t.Errorf("%d of %d bytes came back, %v", stdout.Len(), len(large), err)
	}
	stdout.Reset()
	resize := make(chan process.TerminalSize, 1)
	resize <- process.TerminalSize{Columns: 80, Rows: 24}
	if _, err := run(process.ExecStreams{Stdout: &stdout, Resize: resize}, "size"); err != nil || stdout.String() != "80×24" {
		t.Errorf("the size is %s, %v", &stdout, err)
	}
}

func testLogs(t *testing.T, agent model.NodeService, _ *fakeAgent) {
	var out bytes.Buffer
	if err := agent.Logs(t.Context(), "r1", model.LogSpec{Tail: -1}, &out); err != nil || out.String() != "tail -1\n" {
		t.Errorf("%q, %v", &out, err)
	}
	out.Reset()
	checkIntact(t, agent.Logs(t.Context(), "none", model.LogSpec{}, &out))
	if out.Len() > 0 {
		t.Errorf("%q was written", &out)
	}
	checkIntact(t, agent.Logs(t.Context(), "half", model.LogSpec{}, &out))
	if !bytes.Equal(out.Bytes(), large) {
		t.Errorf("%d of %d bytes came before the error", out.Len(), len(large))
	}
	if err := agent.Logs(t.Context(), "r1", model.LogSpec{}, fullDiskWriter{}); !errors.Is(err, errFull) {
		t.Errorf("a writer's error is %v", err)
	}
}

var errFull = errors.New("no space left")

type fullDiskWriter struct{}

func (fullDiskWriter) Write([]byte) (int, error) { return 0, errFull }

func testDial(t *testing.T, agent model.NodeService, _ *fakeAgent) {
	if _, err := agent.Dial(t.Context(), "r1", 81, model.PortStream); err == nil {
		t.Error("there is a connection to port 81")
	} else {
		checkIntact(t, err)
	}
	making, cancel := context.WithCancel(t.Context())
	conn, err := agent.Dial(making, "r1", 80, model.PortStream)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	cancel() // ctx limits only the dialling
	hello := make([]byte, 6)
	if _, err := io.ReadFull(conn, hello); err != nil || string(hello) != "hello\n" {
		t.Fatalf("%q, %v", hello, err)
	}
	if _, err := conn.Write(large); err != nil {
		t.Fatal(err)
	}
	if err := conn.CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if all, err := io.ReadAll(conn); err != nil || !bytes.Equal(all, large) {
		t.Errorf("after the sending side was closed %d of %d bytes came, %v", len(all), len(large), err)
	}
}

func testCopies(t *testing.T, agent model.NodeService, _ *fakeAgent) {
	if u, err := agent.StoreUpload(t.Context(), "prefix", bytes.NewReader(large)); err != nil || u.ID != "prefix" || u.Size != int64(len(large)) {
		t.Errorf("stored: %+v, %v", u, err)
	}
	if part, err := agent.ReadBlob(t.Context(), oci.Blob{Image: "i", Digest: "d"}, 5); part.MediaType != "i" ||
		part.Size != 5 || string(part.Data) != "d" || err != nil {
		t.Errorf("a part of a blob is %+v, %v", part, err)
	}
	if part, err := agent.ReadBlob(t.Context(), oci.Blob{Digest: "large"}, 0); len(part.Data) != oci.MaxBlobPart || err != nil {
		t.Errorf("the largest part of a blob has %d bytes, %v", len(part.Data), err)
	}
	if chunks, err := agent.ListUploadChunks(t.Context(), "anna", "train"); strings.Join(chunks, " ") != "anna train" || err != nil {
		t.Errorf("chunks: %q, %v", chunks, err)
	}
	if data, err := agent.ReadUpload(t.Context(), "-id", 1); string(data) != "id" || err != nil {
		t.Errorf("a part of an upload is %q, %v", data, err)
	}
	_, err := agent.OpenDisk(t.Context(), model.StoredDisk{})
	checkIntact(t, err)
	if found, err := agent.FindSecrets(t.Context(), model.SecretSearch{Disk: "v1"}); err != nil || found[0].File != "v1" {
		t.Errorf("the findings are %+v, %v", found, err)
	}
	base := model.ImageSource{Login: &model.RegistryLogin{Password: model.NewSecret("p1")}}
	if id, err := agent.OpenDisk(t.Context(), model.StoredDisk{Volume: "v1", ImageDigest: "d1"}); id != "v1d1" || err != nil {
		t.Errorf("the id of a disk is %q, %v", id, err)
	}
	if saved, err := agent.SaveImage(t.Context(), model.SaveInstruction{Name: "n1", Base: base}); err != nil || saved.Logins[0] != "p1" {
		t.Errorf("the saved image is %+v, %v", saved, err)
	}
	var out bytes.Buffer
	if err := agent.CopyFrom(t.Context(), "r1", "/a b", &out); err != nil || out.String() != "/a b"+string(large) {
		t.Errorf("%d bytes came, %v", out.Len(), err)
	}
	checkIntact(t, agent.CopyFrom(t.Context(), "none", "/", &out))
	if l, err := agent.ListFiles(t.Context(), "r1", "/a b"); err != nil || l.Path != "/a b" || l.Entries[0].Name != "r1" {
		t.Errorf("the list of files is %+v, %v", l, err)
	}
	_, err = agent.ListFiles(t.Context(), "none", "/")
	checkIntact(t, err)
	var backup bytes.Buffer
	if err := agent.CopyResultsForBackup(t.Context(), "d1", 7, &backup); err != nil || backup.String() != "d1 7" {
		t.Errorf("results for a backup: %q, %v", &backup, err)
	}
	wantSize := model.ResultsSize{Bytes: 2, IsAtLeast: true}
	if size, err := agent.MeasureResults(t.Context(), "r1", model.DeclaredResults); err != nil || size != wantSize {
		t.Errorf("size of the results: %+v, %v", size, err)
	}

	if notice, err := agent.CopyTo(t.Context(), "r1", "/a b", bytes.NewReader(large)); err != nil || notice != "kept" {
		t.Error(err)
	}
	// A refusal doesn't wait for the rest of the archive.
	r, w := io.Pipe()
	defer w.Close()
	_, copyErr := agent.CopyTo(t.Context(), "none", "/", r)
	checkIntact(t, copyErr)
	// If the reader fails, the upload fails with the reader's error.
	half := io.MultiReader(bytes.NewReader(large), failingReader{})
	if _, err := agent.CopyTo(t.Context(), "r1", "/a b", half); !errors.Is(err, errFull) {
		t.Errorf("a reader's error is %v", err)
	}
}

type failingReader struct{}

func (failingReader) Read([]byte) (int, error) { return 0, errFull }

func testImages(t *testing.T, agent model.NodeService, _ *fakeAgent) {
	images, err := agent.ImportImage(t.Context(), bytes.NewReader(large), "a/b:c&d", "sha256:w", "sha256:x")
	if want := []model.NodeImage{{Reference: "a/b:c&d", Digest: "sha256:x", Size: int64(len(large))}}; err != nil || !cmp.Equal(images, want) {
		t.Errorf("imported %v, %v", images, err)
	}
	source := model.ImageSource{Reference: "busybox", Login: &model.RegistryLogin{Host: "h", Username: "u", Password: model.NewSecret("p")}}
	var seen []oci.PullProgress
	image, err := agent.PullImage(t.Context(), source, func(p oci.PullProgress) { seen = append(seen, p) })
	if err != nil || image.Digest != "hup" || len(seen) != 1 || seen[0].TotalBytes != 2 {
		t.Errorf("pulled %v with progress %v, %v", image, seen, err)
	}
	_, err = agent.PullImage(t.Context(), model.ImageSource{Reference: "busybox"}, nil)
	checkIntact(t, err)
	space, err := agent.SpaceForSave(t.Context(), oci.SpaceRequest{Evictable: []string{"a", "b"}})
	if err != nil || space.DiskBytes != 2 {
		t.Errorf("SpaceForSave: %+v, %v", space, err)
	}
	if digest, err := agent.ResolveImage(t.Context(), source); err != nil || digest != "p" {
		t.Errorf("resolved %q, %v", digest, err)
	}
	_, err = agent.ResolveImage(t.Context(), model.ImageSource{Reference: "busybox"})
	checkIntact(t, err)
	checkIntact(t, agent.RemoveImage(t.Context(), "none"))
	if err := agent.RemoveImage(t.Context(), "busybox"); err != nil {
		t.Error(err)
	}
	if p, ok := agent.Pulling("r1"); !ok || p.Reference != "r1" || p.Layers != 3 {
		t.Errorf("pulling %v, %v", p, ok)
	}
	if _, ok := agent.Pulling("none"); ok {
		t.Error("nothing is pulled, it says that something is")
	}
	want, _ := (&fakeAgent{}).Samples(t.Context())
	if samples, err := agent.Samples(t.Context()); err != nil || !cmp.Equal(samples, want) {
		t.Errorf("readings %v, %v", samples, err)
	}
	request := model.HealthCheckRequest{LoadSeconds: 7}
	wantResults, _ := (&fakeAgent{}).CheckGPUHealth(t.Context(), request)
	if results, err := agent.CheckGPUHealth(t.Context(), request); err != nil || !cmp.Equal(results, wantResults) {
		t.Errorf("results %+v, %v", results, err)
	}
	wantWarnings, _ := (&fakeAgent{}).Warnings(t.Context())
	if warnings, err := agent.Warnings(t.Context()); err != nil || !cmp.Equal(warnings, wantWarnings) {
		t.Errorf("warnings %+v, %v", warnings, err)
	}
	wantRuns, _ := (&fakeAgent{}).RunSamples(t.Context())
	if samples, err := agent.RunSamples(t.Context()); err != nil || !cmp.Equal(samples, wantRuns) {
		t.Errorf("readings of runs %v, %v", samples, err)
	}
	ofLoss := jobmetrics.Request{Runs: []string{"r1"}, Curve: "loss"}
	wantMetrics, _ := (&fakeAgent{}).RunMetrics(t.Context(), ofLoss)
	if metrics, err := agent.RunMetrics(t.Context(), ofLoss); err != nil || !cmp.Equal(metrics, wantMetrics) {
		t.Errorf("metrics %v, %v", metrics, err)
	}
	wantFiles, _ := (&fakeAgent{}).DiskFiles(t.Context())
	if files, err := agent.DiskFiles(t.Context()); err != nil || !cmp.Equal(files, wantFiles) {
		t.Errorf("DiskFiles returned %+v, %v", files, err)
	}
	wantHistory, _ := (&fakeAgent{}).MetricsHistory(t.Context(), "r1")
	if history, err := agent.MetricsHistory(t.Context(), "r1"); err != nil || !cmp.Equal(history, wantHistory) {
		t.Errorf("history %v, %v", history, err)
	}
}

func testCancel(t *testing.T, agent model.NodeService, fake *fakeAgent) {
	for what, call := range map[string]func(context.Context) error{
		"exec": func(ctx context.Context) error {
			_, err := agent.Exec(ctx, "r1", process.ExecSpec{Command: []string{"wait"}}, process.ExecStreams{})
			return err
		},
		"logs": func(ctx context.Context) error {
			return agent.Logs(ctx, "r1", model.LogSpec{Follow: true}, io.Discard)
		},
		"pull": func(ctx context.Context) error {
			_, err := agent.PullImage(ctx, model.ImageSource{Reference: "slow"}, nil)
			return err
		},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		result := make(chan error)
		go func() { result <- call(ctx) }()
		if started := <-fake.started; started != what {
			t.Fatalf("%s has started, not %s", started, what)
		}
		cancel()
		if err := <-result; !errors.Is(err, context.Canceled) {
			t.Errorf("%s: the caller got %v", what, err)
		}
		if ended := <-fake.ended; ended != what {
			t.Errorf("%s has ended, not %s", ended, what)
		}
	}
}

// stuckWriter blocks in Write until free is closed.
type stuckWriter struct{ reached, free chan struct{} }

func (s *stuckWriter) Write(p []byte) (int, error) {
	select {
	case s.reached <- struct{}{}:
	default:
	}
	<-s.free
	return len(p), nil
}

func testSlowReader(t *testing.T, agent model.NodeService, fake *fakeAgent) {
	ctx, cancel := context.WithCancel(t.Context())
	w := &stuckWriter{make(chan struct{}, 1), make(chan struct{})}
	result := make(chan error)
	go func() { result <- agent.Logs(ctx, "endless", model.LogSpec{}, w) }()
	<-w.reached
	testExec(t, agent, fake)
	testCopies(t, agent, fake)
	cancel()
	close(w.free)
	if err := <-result; !errors.Is(err, context.Canceled) {
		t.Errorf("the reader got %v", err)
	}
	for what := range fake.ended { // the agent also reports the incomplete archive
		if what == "endless" {
			break
		}
	}
}

func testMany(t *testing.T, agent model.NodeService, _ *fakeAgent) {
	var calls sync.WaitGroup
	for i := range 100 {
		calls.Go(func() {
			text := strings.Repeat(fmt.Sprint(i), 10_000)
			var out bytes.Buffer
			if _, err := agent.Exec(t.Context(), "r1", process.ExecSpec{Command: []string{"cat"}},
				process.ExecStreams{Stdin: strings.NewReader(text), Stdout: &out}); err != nil || out.String() != text {
				t.Errorf("call %d: %d of %d bytes came back, %v", i, out.Len(), len(text), err)
			}
			checkIntact(t, agent.RemoveImage(t.Context(), "none"))
		})
	}
	calls.Wait()
}

// When a session breaks, all its requests end on both sides, and the caller can tell the broken
// connection from an answer.
func TestBrokenSessionEndsRequests(t *testing.T) {
	agent, session := remoteAgent(t)
	conn, err := agent.service.Dial(t.Context(), "r1", 80, model.PortStream)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := io.ReadFull(conn, make([]byte, 6)); err != nil {
		t.Fatal(err)
	}
	calls := map[string]func() error{
		"exec": func() error {
			_, err := agent.service.Exec(t.Context(), "r1", process.ExecSpec{Command: []string{"wait"}}, process.ExecStreams{})
			return err
		},
		"logs": func() error {
			return agent.service.Logs(t.Context(), "r1", model.LogSpec{Follow: true}, io.Discard)
		},
		"pull": func() error {
			_, err := agent.service.PullImage(t.Context(), model.ImageSource{Reference: "slow"}, nil)
			return err
		},
	}
	var under sync.WaitGroup
	for what, call := range calls {
		under.Go(func() {
			if err := call(); !errors.Is(err, ErrBroken) || model.CodeOf(err) != model.CodeUnavailable {
				t.Errorf("%s ended with %v", what, err)
			}
		})
	}
	for range calls {
		<-agent.fake.started
	}
	session.Close()
	under.Wait()
	for range len(calls) + 1 { // one more for the connection
		<-agent.fake.ended
	}
	if n, err := conn.Read(make([]byte, 1)); n > 0 || err == nil || errors.Is(err, io.EOF) {
		t.Errorf("the connection ended with %v, as if all had come", err)
	}
	for what, call := range calls {
		if err := call(); !errors.Is(err, ErrNotSent) || model.CodeOf(err) != model.CodeUnavailable {
			t.Errorf("%s after the end: %v", what, err)
		}
	}
	if _, ok := agent.service.Pulling("r1"); ok {
		t.Error("an agent that is gone pulls an image")
	}
}
