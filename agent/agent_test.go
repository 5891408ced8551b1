package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	goruntime "runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"berth/agent/devices"
	"berth/agent/guard/guardtest"
	"berth/gpu"
	"berth/gpu/gputest"
	"berth/model"
	"berth/model/oci"
	"berth/runtime"
	"berth/runtime/runtimetest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	testImage = "demo:latest"
	gpuModel  = "NVIDIA A100-PCIE-40GB"
)

// host is everything that survives a restart of the agent: the runtime with its
// containers, the data directory, the guard and the boot clock.
type host struct {
	*runtimetest.Fake
	t        *testing.T
	dir      string
	boot     time.Time
	gpus     *gputest.Fake
	volumes  *runtimetest.FakeVolumes
	networks *runtimetest.FakeNetworks
	cluster  *fakeCluster
	guard    *guardtest.Fake
	conf     func(*Config) // changes the configuration of the next daemon; may be nil

	mu        sync.Mutex
	specs     []runtime.Spec
	processes map[int]devices.Process
	terms     int             // number of SIGTERMs from the agent
	taskless  bool            // containers without a task, lost before the start
	up        context.Context // ends when the runtime goes down
	goDown    context.CancelFunc
	log       io.Writer
}

func newHost(t *testing.T) *host {
	fake := runtimetest.New()
	h := &host{
		Fake: fake, t: t, dir: t.TempDir(), log: io.Discard,
		boot: time.Now().Add(-time.Hour), gpus: gputest.New(gpuModel, 2),
	}
	h.volumes, h.networks = runtimetest.NewFakeVolumes(t.TempDir()), runtimetest.NewFakeNetworks(t.TempDir())
	h.cluster = newCluster(h)
	h.guard = guardtest.New(fake, "boot-1", h.boottime)
	t.Cleanup(h.guard.ForgetAll)
	h.AddImage(testImage)
	h.startRuntime()
	return h
}

// startRuntime makes the runtime answer again after goDown, during which only Kill
// works. Containers keep running.
func (h *host) startRuntime() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.up, h.goDown = context.WithCancel(context.Background())
}

// digest returns the digest of a stored image.
func (h *host) digest(reference string) string {
	images, err := h.Images(context.Background())
	if err != nil {
		h.t.Fatal(err)
	}
	for _, image := range images {
		if image.Reference == reference {
			return image.Digest
		}
	}
	h.t.Fatalf("no image %s", reference)
	return ""
}

func (h *host) createdSpecs() []runtime.Spec {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.specs)
}

func (h *host) boottime() time.Duration { return time.Since(h.boot) }

// daemon is one agent process on a host. A crash cuts all its connections at once,
// like SIGKILL.
type daemon struct {
	*Agent
	crashed chan struct{}
	dead    atomic.Bool
	cancel  context.CancelFunc
	done    chan error
}

// startDaemon starts an agent that crashes at the crash point crashAt; "": never.
func (h *host) startDaemon(crashAt string) *daemon {
	d := &daemon{crashed: make(chan struct{}), done: make(chan error, 1)}
	ctx, cancel := context.WithCancel(context.Background())
	d.cancel = cancel
	conf := Config{
		Node: "node-1", BootID: "boot-1", Dir: h.dir,
		Cluster:  &daemonCluster{fakeCluster: h.cluster, daemon: d},
		Runtime:  &hostRuntime{Fake: h.Fake, host: h, daemon: d},
		Volumes:  &hostVolumes{Volumes: h.volumes, host: h, daemon: d},
		Networks: &hostNetworks{Networks: h.networks, host: h, daemon: d},
		Publish:  PublishRange{Address: func() string { return "127.0.0.1" }, First: 30000, Last: 30009},
		Devices: devices.Config{
			GPU: h.gpus, ProcessOf: h.processOf,
		},
		Facts:    model.NodeFacts{Name: "alpha"},
		Boottime: h.boottime, ProcessStart: h.guard.ProcessStart, CgroupsOf: h.guard.CgroupsOf,
		Guard: &daemonGuard{h.guard, d}, IsOnlyNode: func() bool { return false },
		Log: slog.New(slog.NewTextHandler(h.log, nil)),
		Crash: func(point string) {
			if point == crashAt && d.dead.CompareAndSwap(false, true) {
				cancel()
				close(d.crashed)
			}
			if d.dead.Load() {
				goruntime.Goexit()
			}
		},
	}
	if h.conf != nil {
		h.conf(&conf)
	}
	agent, err := New(conf)
	if err != nil {
		h.t.Fatal(err)
	}
	d.Agent = agent
	go func() { d.done <- agent.Run(ctx) }()
	return d
}

// stop ends the agent like SIGTERM.
func (d *daemon) stop(t *testing.T) {
	t.Helper()
	d.cancel()
	if err := <-d.done; err != nil {
		t.Errorf("Run: %v", err)
	}
}

// daemonCluster is a daemon's connection to the cluster.
type daemonCluster struct {
	*fakeCluster
	daemon *daemon
}

var errDaemonDead = errors.New("the daemon is dead")

func (l *daemonCluster) Assignments(ctx context.Context, after gpu.Epoch) (model.AssignmentView, error) {
	return l.assignments(ctx, after)
}

func (l *daemonCluster) Report(_ context.Context, report model.Report) error {
	time.Sleep(l.configure(nil).reportTakes)
	if l.daemon.dead.Load() {
		return errDaemonDead
	}
	return l.report(report)
}

func (l *daemonCluster) Heartbeat(_ context.Context, heartbeat model.Heartbeat) error {
	if l.daemon.dead.Load() {
		return errDaemonDead
	}
	return l.heartbeat(heartbeat)
}

func (l *daemonCluster) GoAhead(ctx context.Context, run string, sent model.BootTimestamp) (model.GoAheadAnswer, error) {
	if l.daemon.dead.Load() {
		return model.GoAheadAnswer{}, errDaemonDead
	}
	return l.goAhead(ctx, run, sent)
}

// ReadBlob returns a blob of an image of another node.
func (l *daemonCluster) ReadBlob(_ context.Context, request model.BlobRequest) (oci.BlobPart, error) {
	if request.Run != l.blobs[request.Digest] {
		return oci.BlobPart{}, model.Errorf(model.CodeNotFound, "no other node has the image")
	}
	return oci.BlobPart{Data: []byte("content"), Size: 7}, nil
}

// ReadInputs writes the same archive for every run.
func (l *daemonCluster) ReadInputs(_ context.Context, _ string, w io.Writer) error {
	_, err := w.Write(l.inputs)
	return err
}

// ReadUpload returns the uploaded text in pieces of 3 bytes.
func (l *daemonCluster) ReadUpload(_ context.Context, run string, offset int64) ([]byte, error) {
	text := l.uploads[run]
	if text == "" {
		return nil, model.Errorf(model.CodeNotFound, "the uploaded files no longer exist")
	}
	return []byte(text)[offset:min(offset+3, int64(len(text)))], nil
}

// ReadUploadChanges fails, so that the agent falls back to ReadUpload.
func (l *daemonCluster) ReadUploadChanges(context.Context, string, []string, io.Writer) error {
	return errors.ErrUnsupported
}

// hostRuntime is a daemon's connection to the runtime.
type hostRuntime struct {
	*runtimetest.Fake
	host   *host
	daemon *daemon
}

func (r *hostRuntime) alive() error {
	if r.daemon.dead.Load() {
		return errDaemonDead
	}
	if r.upContext().Err() != nil {
		return fmt.Errorf("containerd doesn't answer: %w", runtime.ErrUnavailable)
	}
	return nil
}

func (r *hostRuntime) upContext() context.Context {
	r.host.mu.Lock()
	defer r.host.mu.Unlock()
	return r.host.up
}

func (r *hostRuntime) Info(ctx context.Context) (runtime.Info, error) {
	if err := r.alive(); err != nil {
		return runtime.Info{}, err
	}
	return r.Fake.Info(ctx)
}

func (r *hostRuntime) Wait(ctx context.Context, id string) (runtime.Exit, error) {
	if err := r.alive(); err != nil {
		return runtime.Exit{}, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	up := r.upContext()
	defer context.AfterFunc(up, cancel)()
	exit, err := r.Fake.Wait(ctx, id)
	if up.Err() != nil {
		return runtime.Exit{}, r.alive()
	}
	return exit, err
}

func (r *hostRuntime) Create(ctx context.Context, spec runtime.Spec) (runtime.Created, error) {
	if err := r.alive(); err != nil {
		return runtime.Created{}, err
	}
	created, err := r.Fake.Create(ctx, spec)
	if err == nil {
		r.host.mu.Lock()
		r.host.specs = append(r.host.specs, spec)
		r.host.mu.Unlock()
	}
	return created, err
}

func (r *hostRuntime) Pull(ctx context.Context, source runtime.ImageSource, progress func(oci.PullProgress)) (runtime.Image, error) {
	if err := r.alive(); err != nil {
		return runtime.Image{}, err
	}
	return r.Fake.Pull(ctx, source, progress)
}

func (r *hostRuntime) Inspect(ctx context.Context, id string) (runtime.Container, error) {
	if err := r.alive(); err != nil {
		return runtime.Container{}, err
	}
	c, err := r.Fake.Inspect(ctx, id)
	r.host.mu.Lock()
	defer r.host.mu.Unlock()
	if r.host.taskless && c.State == runtime.StateCreated {
		c.Pid = 0
	}
	return c, err
}

func (r *hostRuntime) Start(ctx context.Context, id string) (runtime.Process, error) {
	if err := r.alive(); err != nil {
		return runtime.Process{}, err
	}
	process, err := r.Fake.Start(ctx, id)
	if err == nil {
		r.host.cluster.started(id)
	}
	return process, err
}

func (r *hostRuntime) Signal(ctx context.Context, id string, signal int) error {
	if err := r.alive(); err != nil {
		return err
	}
	err := r.Fake.Signal(ctx, id, signal)
	if err == nil {
		r.host.mu.Lock()
		r.host.terms++
		r.host.mu.Unlock()
	}
	return err
}

func (r *hostRuntime) Kill(ctx context.Context, id string) error {
	if r.daemon.dead.Load() {
		return errDaemonDead
	}
	return r.Fake.Kill(ctx, id)
}

func (r *hostRuntime) Delete(ctx context.Context, id string) error {
	if err := r.alive(); err != nil {
		return err
	}
	return r.Fake.Delete(ctx, id)
}

// inSynctest runs a test with its own host in simulated time.
func inSynctest(t *testing.T, test func(t *testing.T, h *host)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(t, newHost(t)) })
}

// waitIdle waits until all goroutines are blocked.
func waitIdle() { synctest.Wait() }

// advance advances the simulated time.
func advance(d time.Duration) {
	time.Sleep(d)
	waitIdle()
}

// containers returns the state of each container.
func (h *host) containers() map[string]runtime.State {
	list, err := h.List(context.Background())
	if err != nil {
		h.t.Fatal(err)
	}
	states := map[string]runtime.State{}
	for _, c := range list {
		states[c.ID] = c.State
	}
	return states
}

// uuid returns the UUID of the n-th device.
func uuid(n int) string { return fmt.Sprintf("GPU-00000000-0000-0000-0000-%012d", n) }
