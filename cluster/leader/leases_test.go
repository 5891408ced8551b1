package leader

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"berth/model"
	"berth/state"
	"berth/state/statetest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testCluster is a cluster of one server that applies commands at once.
type testCluster struct {
	t          *testing.T
	store      *statetest.Store
	now        time.Duration // boot clock of the server and of all nodes
	proposed   []state.Command
	proposeErr error
}

const hour = time.Hour

func newTestCluster(t *testing.T, nodes ...string) *testCluster {
	c := &testCluster{t: t, store: statetest.New(), now: hour}
	c.store.Term = 7
	c.apply(&state.InitCluster{ID: "c", Name: "test", Workspace: "ws"}, state.Caller{Role: model.RoleSystem})
	for _, n := range nodes {
		c.addNode(n)
	}
	return c
}

func (c *testCluster) addNode(n string) {
	c.apply(&state.Report{Report: model.Report{
		Node: n, Stamp: c.stamp(), Ready: &model.Readiness{Ready: true},
		Facts: &model.NodeFacts{Name: n, BootID: "boot", CPUMilli: 8000, MemoryMiB: 8000, StorageMiB: 8000, GPUSource: "none"},
	}}, state.Caller{Role: model.RoleNode, Principal: n})
}

// addSpareNode adds a node that needs no heartbeats. With only one node, a failover time causes no deadline.
func (c *testCluster) addSpareNode() {
	c.addNode("spare")
	c.apply(&state.SetReachable{Node: "spare"}, state.Caller{Role: model.RoleSystem})
}

func (c *testCluster) apply(cmd state.Command, by state.Caller) {
	c.t.Helper()
	c.store.MustPropose(c.t, cmd, by, c.Now())
}

func (c *testCluster) View() state.View { return c.store.View() }

func (c *testCluster) Now() time.Time { return time.Unix(1_700_000_000, 0).Add(c.now) }

func (c *testCluster) Propose(_ context.Context, cmd state.Command) error {
	c.proposed = append(c.proposed, cmd)
	if c.proposeErr == nil {
		c.apply(cmd, state.Caller{Role: model.RoleSystem})
	}
	return c.proposeErr
}

func (c *testCluster) clock() time.Duration { return c.now }

func (c *testCluster) newHeartbeats() *heartbeatTable {
	return newHeartbeatTable(c.clock)
}

func (c *testCluster) stamp() model.BootTimestamp {
	return model.BootTimestamp{BootID: "boot", BoottimeMS: c.now.Milliseconds()}
}

// run places a run on a node. With a failover time above 0, the run's lease is a deadline.
func (c *testCluster) run(id, node string, failover time.Duration) {
	stamp := c.stamp()
	c.apply(&state.CreateInstance{ID: "i-" + id, Workspace: "ws", Name: "i-" + id, Kind: model.KindJob, Start: true, Run: id,
		Spec: model.RunSpec{Image: "demo"}, Resources: model.Resources{CPUMilli: 100, MemoryMiB: 100},
		Policies: model.Policies{FailoverAfter: int(failover.Seconds())},
	}, state.Caller{Role: model.RoleClusterAdmin, Principal: "ada"})
	c.apply(statetest.PlaceRun(id, state.Suggestion{Node: node, Stamp: &stamp}), state.Caller{Role: model.RoleSystem})
	if p := c.View().Run(id).Phase; p != model.PhaseAssigned {
		c.t.Fatalf("run %s is %s: %s", id, p, c.View().Run(id).Message)
	}
}

// beat records a heartbeat of a node whose runs started an hour after the boot.
func (c *testCluster) beat(k *heartbeatTable, node string, runs ...string) {
	b := model.Heartbeat{Node: node, Stamp: c.stamp()}
	for _, r := range runs {
		b.Runs = append(b.Runs, model.RunLifetime{Run: r, LivedMS: (c.now - hour).Milliseconds()})
	}
	k.record(b)
}

func newTestLeaseManager(c *testCluster, h *heartbeatTable) *leaseManager {
	return newLeaseManager(c, h, 7, slog.New(slog.DiscardHandler))
}

// runPass runs one pass of the lease manager and returns the proposed commands.
func (c *testCluster) runPass(term *leaseManager) (proposed []state.Command, left time.Duration) {
	c.t.Helper()
	c.proposed = nil
	left, err := term.RunOnce(context.Background(), c.now)
	if err != nil {
		c.t.Fatal(err)
	}
	return c.proposed, left
}

func TestRecentStamp(t *testing.T) {
	c := newTestCluster(t, "n1")
	k, node := c.newHeartbeats(), c.View().Node("n1")
	if s := k.recentStamp(node); s != nil {
		t.Errorf("of a node that wasn't heard: %+v", s)
	}
	c.beat(k, "n1")
	latest := c.stamp()
	late := latest
	late.BoottimeMS--
	k.record(model.Heartbeat{Node: "n1", Stamp: late})
	if s := k.recentStamp(node); s == nil || *s != latest {
		t.Errorf("after a late beat: %+v, want %+v", s, latest)
	}
	c.now += maxHeartbeatAge
	if s := k.recentStamp(node); s == nil {
		t.Error("a young beat gives no stamp")
	}
	c.now++
	if s := k.recentStamp(node); s != nil {
		t.Errorf("an old beat gives %+v", s)
	}
	c.beat(k, "n1")
	k.record(model.Heartbeat{Node: "n1", Stamp: model.BootTimestamp{BootID: "before", BoottimeMS: 1 << 40}})
	past := *node
	past.PastBoots = []string{"before"}
	if s := k.recentStamp(&past); s == nil || s.BootID != "boot" {
		t.Errorf("after a beat of an earlier boot: %+v", s)
	}
}

// A node becomes unreachable ten seconds after the beginning of the term or after its latest
// heartbeat.
func TestReachability(t *testing.T) {
	c := newTestCluster(t, "n1", "n2")
	k := c.newHeartbeats()
	c.beat(k, "n2")
	c.now += time.Minute
	term := newTestLeaseManager(c, k)
	c.now += 4 * time.Second
	c.beat(k, "n1")
	c.now += 6*time.Second - 1
	if got, left := c.runPass(term); len(got) != 0 || left != 1 {
		t.Errorf("in the first seconds of a term: %+v, then %s", got, left)
	}
	c.now++
	got, left := c.runPass(term)
	if len(got) != 1 || *got[0].(*state.SetReachable) != (state.SetReachable{Node: "n2"}) || left != 4*time.Second {
		t.Errorf("after ten: %+v, then %s", got, left)
	}
	if got, left := c.runPass(term); len(got) != 0 || left != 4*time.Second {
		t.Errorf("once more: %+v, then %s", got, left)
	}
	c.now += time.Hour
	c.beat(k, "n2")
	got, left = c.runPass(term)
	if len(got) != 2 || *got[0].(*state.SetReachable) != (state.SetReachable{Node: "n1"}) ||
		*got[1].(*state.SetReachable) != (state.SetReachable{Node: "n2", Reachable: true}) || left != unreachableAfter {
		t.Errorf("at the beat of a silent node: %+v, then %s", got, left)
	}
}

// One entry renews all due leases of a node, in the order of their ends. Other leases aren't
// renewed.
// A node that joins late in a term has the usual time for its first heartbeat.
func TestNewNodeIsNotUnreachableAtOnce(t *testing.T) {
	c := newTestCluster(t)
	term := newTestLeaseManager(c, c.newHeartbeats())
	c.now += hour
	c.addNode("n1")
	if proposed, left := c.runPass(term); len(proposed) > 0 || left != unreachableAfter {
		t.Errorf("after the join: %v, the next pass in %s", proposed, left)
	}
	c.now += unreachableAfter
	if c.runPass(term); c.View().Node("n1").Reachable {
		t.Error("a node without any heartbeat stays reachable")
	}
}

func TestRenewal(t *testing.T) {
	c := newTestCluster(t, "n1")
	k := c.newHeartbeats()
	term := newTestLeaseManager(c, k)
	c.run("b", "n1", 2*time.Minute)
	c.run("a", "n1", 2*time.Minute)
	c.run("long", "n1", 20*time.Minute)
	c.run("short", "n1", time.Minute)
	c.run("none", "n1", 0)
	c.now += 29 * time.Second
	c.beat(k, "n1", "a", "b", "long")
	if got, _ := c.runPass(term); len(got) != 0 {
		t.Errorf("before a quarter is used: %+v", got)
	}
	c.now += 2 * time.Second
	if got, _ := c.runPass(term); len(got) != 0 {
		t.Errorf("without a beat: %+v", got)
	}
	c.beat(k, "n1", "a", "b", "long", "short", "none")
	got, _ := c.runPass(term)
	if len(got) != 1 {
		t.Fatalf("after a quarter: %+v", got)
	}
	cmd := got[0].(*state.RenewLeases)
	want := []model.RunLifetime{{Run: "short", LivedMS: 31000}, {Run: "a", LivedMS: 31000}, {Run: "b", LivedMS: 31000}}
	if !slices.Equal(cmd.Runs, want) || cmd.Stamp != c.stamp() {
		t.Errorf("proposed: %+v", cmd)
	}
	if got, _ := c.runPass(term); len(got) != 0 {
		t.Errorf("the same beat again: %+v", got)
	}
	if c.proposed = nil; term.RenewRecent(context.Background()) != nil || len(c.proposed) != 0 {
		t.Errorf("asked for what was given: %+v", c.proposed)
	}
}

// A lease that is a deadline expires on an unreachable node when its time and the margin have
// passed since the term began or since the leader saw the grant. Other leases never expire.
func TestExpiry(t *testing.T) {
	c := newTestCluster(t, "n1")
	c.addSpareNode()
	k := c.newHeartbeats()
	c.run("a", "n1", 10*time.Minute)
	c.run("b", "n1", 10*time.Minute)
	c.run("late", "n1", 20*time.Minute)
	c.run("none", "n1", 0)
	c.now += 5 * time.Minute
	term := newTestLeaseManager(c, k)
	c.now += unreachableAfter - time.Second
	c.beat(k, "n1") // the heartbeat has no runs, so no lease is renewed, but the pass sees all grants
	c.runPass(term)
	seen := c.now
	c.now += unreachableAfter
	got, left := c.runPass(term)
	if len(got) != 1 || c.View().Node("n1").Reachable {
		t.Fatalf("of a silent node: %+v", got)
	}
	wait := 10*time.Minute + 15*time.Second + 600*time.Millisecond
	if want := seen + wait - c.now; left != unreachableAfter {
		t.Errorf("after it was marked, the next look is in %s", left)
	} else if _, left := c.runPass(term); left != want {
		t.Errorf("the lease is over in %s, want %s", left, want)
	}
	c.now = seen + wait - 1
	if got, left := c.runPass(term); len(got) != 0 || left != 1 {
		t.Errorf("just before: %+v, then %s", got, left)
	}
	c.now++
	got, _ = c.runPass(term)
	if len(got) != 1 {
		t.Fatalf("when it is over: %+v", got)
	}
	if cmd := got[0].(*state.ExpireLeases); cmd.Term != 7 || fmt.Sprint(cmd.Runs) != "[{a 1} {b 1}]" {
		t.Errorf("proposed: %+v", cmd)
	}
	for run, phase := range map[string]model.Phase{"a": model.PhaseLost, "b": model.PhaseLost, "late": model.PhaseAssigned,
		"none": model.PhaseAssigned} {
		if got := c.View().Run(run).Phase; got != phase {
			t.Errorf("run %s is %s, want %s", run, got, phase)
		}
	}
	c.now += 100 * time.Hour
	if got, left := c.runPass(term); len(got) != 1 || left != unreachableAfter || c.View().Run("none").Phase != model.PhaseAssigned {
		t.Errorf("much later: %+v, then %s", got, left)
	}
	if got, left := c.runPass(term); len(got) != 0 || left != noTimeout {
		t.Errorf("with nothing left to end: %+v, then %s", got, left)
	}
}

// A new grant starts a new wait. A refused expiry is proposed again after a pause.
func TestExpiryOfARenewedLease(t *testing.T) {
	c := newTestCluster(t, "n1")
	c.addSpareNode()
	k := c.newHeartbeats()
	c.run("a", "n1", time.Minute)
	term := newTestLeaseManager(c, k)
	c.now += 30 * time.Second
	c.beat(k, "n1", "a")
	c.runPass(term)
	if g := c.View().Meter("a").Lease.GrantNumber; g != 2 {
		t.Fatalf("grant %d", g)
	}
	c.now += unreachableAfter
	c.runPass(term)
	_, left := c.runPass(term)
	if want := expiryWait(c.View().Meter("a").Lease) - unreachableAfter; left != want {
		t.Errorf("over in %s, want %s", left, want)
	}
	c.now += left
	c.proposeErr = model.Errorf(model.CodeConflict, "not now")
	if got, left := c.runPass(term); len(got) != 1 || left != unreachableAfter {
		t.Errorf("refused: %+v, then %s", got, left)
	}
	c.proposeErr = errors.New("no leader")
	c.now += unreachableAfter
	if _, err := term.RunOnce(context.Background(), c.now); !errors.Is(err, c.proposeErr) {
		t.Errorf("a failure gives %v", err)
	}
}

// Run sleeps until a heartbeat, a change of the state or a due time.
func TestRunWakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		c := newTestCluster(t, "n1")
		k := newHeartbeatTable(func() time.Duration { return hour + time.Since(began) })
		term := newTestLeaseManager(c, k)
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- term.Run(ctx) }()
		reachable := func() bool { synctest.Wait(); return c.View().Node("n1").Reachable }
		time.Sleep(unreachableAfter - 1)
		if !reachable() {
			t.Error("it was marked too early")
		}
		time.Sleep(2 * time.Nanosecond)
		if reachable() {
			t.Error("no time woke it")
		}
		c.now = hour + time.Since(began)
		c.beat(k, "n1")
		if !reachable() {
			t.Error("no beat woke it")
		}
		time.Sleep(10000 * time.Hour)
		if reachable() || len(c.proposed) != 3 {
			t.Errorf("%d proposals in the end", len(c.proposed))
		}
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}

// If a node fails together with the leader, the wait for its leases begins with the next term, and not only when the node
// becomes unreachable.
func TestExpiryCountsFromTheTerm(t *testing.T) {
	c := newTestCluster(t, "n1")
	c.addSpareNode()
	c.run("r1", "n1", time.Minute)
	term, due := newTestLeaseManager(c, c.newHeartbeats()), c.now+expiryWait(c.View().Meter("r1").Lease)
	for _, c.now = range []time.Duration{c.now, c.now + unreachableAfter, due - 1, due} {
		c.runPass(term)
		if phase := c.View().Run("r1").Phase; (phase == model.PhaseLost) != (c.now == due) {
			t.Errorf("%s before the end of the wait, the run is %s", due-c.now, phase)
		}
	}
}

// RenewRecent renews leases by heartbeats that are at most maxHeartbeatAge old.
func TestRenewRecent(t *testing.T) {
	for age, renewed := range map[time.Duration]int{maxHeartbeatAge: 1, maxHeartbeatAge + 1: 0} {
		c := newTestCluster(t, "n1")
		h := c.newHeartbeats()
		m := newTestLeaseManager(c, h)
		c.run("a", "n1", 2*time.Minute)
		c.now += time.Minute
		c.beat(h, "n1", "a")
		c.now += age
		c.proposed = nil
		if err := m.RenewRecent(t.Context()); err != nil || len(c.proposed) != renewed {
			t.Errorf("heartbeat of %s ago: %d commands, %v", age, len(c.proposed), err)
		}
	}
}
