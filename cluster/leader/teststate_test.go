package leader

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"berth/model"
	"berth/scheduler"
	"berth/state"
	"berth/state/statetest"
)

// testState applies commands to a state at once. It is a proposer.
type testState struct {
	t          testing.TB
	store      *statetest.Store
	clock      func() time.Time // of the log
	mu         sync.Mutex
	proposals  atomic.Int64
	heartbeats *heartbeatTable
}

func (l *testState) View() state.View { return l.store.View() }

func (l *testState) Now() time.Time { return time.Now() }

func newTestState(t testing.TB) *testState { return newTestStateAt(t, state.Version) }

// newTestStateAt returns a state with the given cluster version. Its node supports the newest one.
func newTestStateAt(t testing.TB, version uint64) *testState {
	l := &testState{t: t, store: statetest.New(), clock: time.Now, heartbeats: newHeartbeatTable(func() time.Duration { return 0 })}
	l.apply(model.RoleSystem, "", &state.InitCluster{ID: "c", Name: "test", Workspace: "ws", Version: version})
	l.apply(model.RoleNode, "n1", &state.Report{Report: model.Report{
		Node: "n1", Stamp: model.BootTimestamp{BootID: "boot", BoottimeMS: 1}, Ready: &model.Readiness{Ready: true},
		Facts: &model.NodeFacts{Name: "host", BootID: "boot", CPUMilli: 8000, MemoryMiB: 8000, StorageMiB: 8000, GPUSource: "none",
			ClusterVersion: state.Version},
	}})
	return l
}

func (l *testState) apply(role model.Role, principal string, cmd state.Command) {
	l.t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.store.MustPropose(l.t, cmd, state.Caller{Role: role, Principal: principal}, l.clock())
}

func (l *testState) Propose(_ context.Context, cmd state.Command) error {
	l.proposals.Add(1)
	l.apply(model.RoleSystem, "", cmd)
	return nil
}

func (l *testState) instance(policy string) {
	l.t.Helper()
	cmd := &state.CreateInstance{ID: "i", Workspace: "ws", Name: "i", Kind: model.KindInteractive,
		Policies: model.Policies{StoragePolicy: policy, RestartPolicy: model.RestartPolicy{Mode: model.RestartAlways}},
		Start:    true, Run: "r",
		Spec:      model.RunSpec{Image: "demo", VolumePath: "/home", Stoppable: true},
		Resources: model.Resources{CPUMilli: 1000, MemoryMiB: 1000, StorageMiB: 1000}}
	l.apply(model.RoleClusterAdmin, "root", cmd)
	l.apply(model.RoleSystem, "", statetest.PlaceRun("r", state.Suggestion{Node: "n1"}))
}

func (l *testState) prepare(cmd state.Command) {
	(&Leader{planner: scheduler.NewPlanner(), heartbeats: l.heartbeats}).Prepare(l.store.View(), state.Caller{}, cmd)
}

func (l *testState) reportEnd(run string, phase model.Phase) {
	l.apply(model.RoleNode, "n1", &state.Report{Report: model.Report{
		Node: "n1", Stamp: model.BootTimestamp{BootID: "boot", BoottimeMS: 1},
		Runs: []model.RunReport{{Run: run, Epoch: l.store.View().Run(run).Epoch, Phase: phase}},
	}})
}
