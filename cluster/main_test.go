package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/google/uuid"
	"go.uber.org/goleak"

	"berth/cluster/trust"
	"berth/gpu"
	"berth/model"
	"berth/state"
)

func TestMain(m *testing.M) {
	if dir := os.Getenv(childEnv); dir != "" {
		writeUntilKilled(dir)
	}
	if dir := os.Getenv(pausedEnv); dir != "" {
		servePausedChild(dir)
		return
	}
	goleak.VerifyTestMain(m)
}

const testNode = "node-1"

// Names in the folder of the Raft log.
const (
	logFile   = "raft.db"
	ownerFile = "owner"
)

var (
	system = state.Caller{Role: model.RoleSystem, Principal: "system"}
	admin  = state.Caller{Role: model.RoleClusterAdmin, Principal: "alice"}
)

// testServer is a Cluster with a running Run.
type testServer struct {
	*Cluster
	t      testing.TB
	cancel context.CancelFunc
	ended  chan error
}

// start opens a cluster with very short election timeouts.
func start(t testing.TB, cfg Config) *testServer {
	t.Helper()
	cfg.Timers = Timers{Heartbeat: 20 * time.Millisecond, Election: 20 * time.Millisecond, Lease: 15 * time.Millisecond}
	return startUnready(t, cfg)
}

func startUnready(t testing.TB, cfg Config) *testServer {
	t.Helper()
	if cfg.NodeID == "" {
		cfg.NodeID = testNode
	}
	if cfg.Store == nil {
		cfg.Store = state.New()
	}
	c, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	r := &testServer{Cluster: c, t: t, cancel: cancel, ended: make(chan error, 1)}
	go func() { r.ended <- c.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		<-c.closed
	})
	return r
}

// stop ends Run, which must return nil.
func (r *testServer) stop() {
	r.t.Helper()
	r.cancel()
	if err := <-r.ended; err != nil {
		r.t.Fatalf("Run: %v", err)
	}
}

// kill ends Run without the snapshot of a clean stop, so the next start replays the log.
func (r *testServer) kill() {
	r.t.Helper()
	if err := r.Close(); err != nil {
		r.t.Fatalf("Close: %v", err)
	}
	r.stop()
}

// withLeader repeats a request while the cluster has no leader: on a busy host, that can take longer than leaderTimeout.
// A request to a server of another cluster isn't repeated: the error is also "unavailable", but is permanent.
func withLeader(request func() error) (err error) {
	for end := time.Now().Add(testTimeout); time.Now().Before(end); time.Sleep(retryPause) {
		if err = request(); model.CodeOf(err) != model.CodeUnavailable || errors.Is(err, trust.ErrUnknownAuthority) {
			break
		}
	}
	return err
}

// propose applies a command exactly once, also if the leader changes meanwhile. The command must succeed.
func (r *testServer) propose(cmd state.Command, by state.Caller) (res state.Result) {
	r.t.Helper()
	if by.RequestID == "" {
		by.RequestID = uuid.NewString()
	}
	err := withLeader(func() (err error) {
		res, err = r.Propose(context.Background(), cmd, by)
		return err
	})
	if err != nil {
		r.t.Fatalf("propose %T: %v", cmd, err)
	}
	return res
}

func initCluster() *state.InitCluster {
	return &state.InitCluster{ID: "cluster-1", Name: "test", Workspace: "ws-default", Version: state.Version}
}

func createWorkspace(id string) *state.CreateWorkspace {
	return &state.CreateWorkspace{ID: id, Plan: model.PlanScale}
}

// bytesOf returns the state in the form of a snapshot. Equal states have equal bytes.
func bytesOf(t testing.TB, s *state.Store) []byte {
	t.Helper()
	var b bytes.Buffer
	if err := s.Snapshot().Write(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// withNode adds a ready node with GPUs and without runs.
func (r *testServer) withNode(gpus int) {
	r.t.Helper()
	r.propose(initCluster(), system)
	inventory := &gpu.Inventory{Source: "simulated"}
	for i := range gpus {
		inventory.Devices = append(inventory.Devices, gpu.Info{
			UUID: fmt.Sprintf("GPU-%d", i), Index: i, Model: "NVIDIA A100", Type: "A100", Vendor: "NVIDIA", MemoryMiB: 81920,
		})
	}
	err := r.AgentServer(testNode).Report(context.Background(), model.Report{
		Node: testNode, Stamp: model.BootTimestamp{BootID: "boot-1", BoottimeMS: 1},
		Facts:   &model.NodeFacts{Name: "host-1", BootID: "boot-1", CPUMilli: 64000, MemoryMiB: 1 << 20, StorageMiB: 1 << 20},
		Devices: inventory, Ready: &model.Readiness{Ready: true},
	})
	if err != nil {
		r.t.Fatal(err)
	}
}

// createInstance returns a command that starts an instance.
func createInstance(id string, secrets map[string]model.SealedSecret) *state.CreateInstance {
	return &state.CreateInstance{
		ID: id, Workspace: "ws-default", Name: id, Template: model.TemplateRef{Name: "plain"}, Secrets: secrets,
		Resources: model.Resources{CPUMilli: 1000, MemoryMiB: 512},
		Kind:      model.KindInteractive, Start: true, Run: "run-" + id,
		Spec: model.RunSpec{Image: "demo:latest", ImageDigest: "sha256:0", Stoppable: true},
	}
}

func wantCode(t testing.TB, err error, code model.Code) {
	t.Helper()
	var e *model.Error
	if !errors.As(err, &e) || e.Code != code {
		t.Fatalf("got error %v, want code %s", err, code)
	}
}

func waitReady(t testing.TB, c *Cluster) {
	t.Helper()
	select {
	case <-c.Ready():
	case <-time.After(testTimeout):
		t.Fatalf("no leader in %s", testTimeout)
	}
}
