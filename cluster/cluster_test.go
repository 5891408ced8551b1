package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"berth/cluster/raftstore"
	"berth/model"
	"berth/state"
	"berth/test/support/tier"
)

func TestLeadsWithinASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		c := startUnready(t, Config{Dir: t.TempDir(), Name: "host-1"})
		before := c.Status()
		if c.isReady() || before.Role != "follower" {
			t.Errorf("before the election: %+v", before)
		}
		<-c.Ready()
		if took := time.Since(began); took >= time.Second {
			t.Errorf("the first leader came after %s", took)
		}
		if s := c.Status(); s.Role != "leader" || s.Leader != testNode || !c.isReady() || s.Term == 0 || s.SinceLeader != 0 {
			t.Errorf("after the election: %+v", s)
		}
		c.stop()
		if s := c.Status(); s.Role != "shutdown" {
			t.Errorf("after the end: %+v", s)
		}
	})
}

func TestRestartKeepsState(t *testing.T) {
	tier.Invariant(t)
	onMemnet(t, func(t *testing.T) {
		dir := t.TempDir()
		a := start(t, Config{Dir: dir})
		a.propose(initCluster(), system)
		for i := range 20 {
			a.propose(createWorkspace(fmt.Sprintf("ws-%d", i)), admin)
		}
		want := bytesOf(t, a.cfg.Store)
		a.kill()

		b := start(t, Config{Dir: dir})
		// Current waits until the log was read back.
		if b.Current(t.Context()); !b.isReady() || !bytes.Equal(bytesOf(t, b.cfg.Store), want) {
			t.Error("the state after a restart isn't the one before")
		}
		b.propose(createWorkspace("ws-new"), admin)
	})
}

// A new leader may not have applied yet what earlier leaders have acknowledged, so Current
// waits for the barrier of the term.
func TestReadsWaitForNewLeader(t *testing.T) {
	tier.Invariant(t)
	onMemnet(t, func(t *testing.T) {
		c := startFirstServer(t)
		term := c.settledTerm.Swap(0)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		if c.Current(ctx); ctx.Err() == nil {
			t.Error("it was read before it had caught up")
		}
		if answer, _ := c.handleIndex(ctx, indexRequest{}); !answer.NotLeader {
			t.Errorf("a follower is told that index %d is enough", answer.Index)
		}
		if _, err := c.leadersView(ctx, &c.indexQueries); err == nil {
			t.Error("the view counts as the view of a leader")
		}
		c.settledTerm.Store(term)
	})
}

func TestSnapshotAndLogTogetherGiveTheState(t *testing.T) {
	tier.Invariant(t)
	onMemnet(t, func(t *testing.T) {
		dir := t.TempDir()
		a := start(t, Config{Dir: dir})
		a.propose(initCluster(), system)
		a.propose(createWorkspace("ws-1"), admin)
		if err := a.raft.Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		snapshotAt := a.Status().LastSnapshotIndex
		if snapshotAt == 0 {
			t.Fatal("Status shows no snapshot")
		}
		a.propose(createWorkspace("ws-2"), admin)
		want := bytesOf(t, a.cfg.Store)
		a.kill()

		store := state.New()
		c, err := Open(Config{Dir: dir, NodeID: testNode, Store: store})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if v := c.View(); v.Workspace("ws-1") == nil || v.Workspace("ws-2") != nil {
			t.Error("before Run, the state isn't the snapshot's")
		}
		ctx, cancel := context.WithCancel(context.Background())
		ended := make(chan error, 1)
		go func() { ended <- c.Run(ctx) }()
		waitReady(t, c)
		if !bytes.Equal(bytesOf(t, store), want) {
			t.Error("snapshot and log don't give the state from before the restart")
		}
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}

// A command that only a newer binary knows ends the server, after each start.
func TestUnknownCommandEndsRun(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		dir := t.TempDir()
		c := start(t, Config{Dir: dir})
		c.propose(initCluster(), system)
		_, err := c.Propose(context.Background(), &state.RaiseVersion{To: state.Version + 1}, system)
		wantCode(t, err, model.CodeUnavailable)
		err = <-c.ended
		if err == nil || !strings.Contains(err.Error(), "newer berthd") {
			t.Errorf("Run ended with %v", err)
		}
		if _, err := c.fsm.Snapshot(); err == nil {
			t.Error("a snapshot was given of a state that didn't follow its log")
		}
		// The command is in the log, so the same binary must fail again.
		again := start(t, Config{Dir: dir})
		if err := <-again.ended; err == nil || !strings.Contains(err.Error(), "newer berthd") {
			t.Errorf("the next Run ended with %v", err)
		}
	})
}

func TestFailedWriteEndsRun(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		c := start(t, Config{Dir: t.TempDir()})
		c.propose(initCluster(), system)
		if err := c.stores.Close(); err != nil { // every write fails from now on
			t.Fatal(err)
		}
		_, err := c.Propose(context.Background(), createWorkspace("ws-1"), admin)
		wantCode(t, err, model.CodeUnavailable)
		if !strings.Contains(err.Error(), "request ID") {
			t.Errorf("the answer doesn't say how to retry: %v", err)
		}
		if err := <-c.ended; err == nil || !strings.Contains(err.Error(), "database not open") {
			t.Errorf("Run ended with %v", err)
		}
		_, err = c.Propose(context.Background(), createWorkspace("ws-2"), admin)
		wantCode(t, err, model.CodeUnavailable)
	})
}

// Raft panics when it can't write its term. Run must still end with the reason.
func TestFailedTermEndsRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t, Config{Dir: t.TempDir()})
		if err := c.stores.Close(); err != nil { // before the election writes the first term
			t.Fatal(err)
		}
		if err := <-c.ended; err == nil || !strings.Contains(err.Error(), "database not open") {
			t.Errorf("Run ended with %v", err)
		}
	})
}

func TestCloseWithoutRun(t *testing.T) {
	c, err := Open(Config{Dir: t.TempDir(), NodeID: testNode, Store: state.New()})
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}
	if err := c.Run(context.Background()); err != nil {
		t.Errorf("Run after Close: %v", err)
	}
}

func TestLeaderWorkIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var starts []time.Time
		ended := make(chan struct{})
		c := start(t, Config{Dir: t.TempDir(), RunLeader: func(ctx context.Context, _ uint64) error {
			if starts = append(starts, time.Now()); len(starts) < 4 {
				return errors.New("no luck")
			}
			defer close(ended)
			<-ctx.Done()
			return ctx.Err()
		}})
		time.Sleep(time.Minute)
		synctest.Wait()
		if len(starts) != 4 {
			t.Fatalf("leader work began %d times, want 4", len(starts))
		}
		for i, want := range []time.Duration{1, 2, 4} {
			if got := starts[i+1].Sub(starts[i]); got != want*time.Second {
				t.Errorf("pause %d was %s, want %s", i, got, want*time.Second)
			}
		}
		c.stop()
		select {
		case <-ended:
		default:
			t.Error("Run ended before the leader's work")
		}
	})
}

func TestLeaderWorkSeesEverythingCommitted(t *testing.T) {
	tier.Invariant(t)
	onMemnet(t, func(t *testing.T) {
		dir := t.TempDir()
		a := start(t, Config{Dir: dir})
		a.propose(initCluster(), system)
		a.propose(createWorkspace("ws-1"), admin)
		a.kill()

		store := state.New()
		saw := make(chan bool, 1)
		start(t, Config{Dir: dir, Store: store, RunLeader: func(context.Context, uint64) error {
			saw <- store.View().Workspace("ws-1") != nil
			return nil
		}})
		if !<-saw {
			t.Error("leader work began before the state was complete")
		}
	})
}

// If a server leads again at once, the new term waits for the work of the term before.
func TestTermsDontOverlap(t *testing.T) {
	tier.Invariant(t)
	synctest.Test(t, func(t *testing.T) {
		var now, most atomic.Int64
		terms := newTermRunner(context.Background(), func(ctx context.Context) {
			most.Store(max(most.Load(), now.Add(1)))
			<-ctx.Done()
			time.Sleep(time.Second) // work that needs time to end
			now.Add(-1)
		})
		for range 3 {
			terms.setLeading(true)
			synctest.Wait()
			terms.setLeading(false)
		}
		<-terms.end()
		if now.Load() != 0 || most.Load() != 1 {
			t.Errorf("%d terms at once, %d left", most.Load(), now.Load())
		}
	})
}

// Run ends in order: first it refuses new commands, then the leader's work ends, then Raft.
// Earlier commands still get their outcomes.
func TestShutdownOrder(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		var c *testServer
		var opened, refused atomic.Bool
		began, proceed := make(chan struct{}), make(chan struct{})
		c = start(t, Config{
			Dir: t.TempDir(),
			Prepare: func(_ state.View, _ state.Caller, cmd state.Command) {
				if w, ok := cmd.(*state.CreateWorkspace); ok && w.ID == "ws-1" {
					close(began)
					<-proceed
				}
			},
			RunLeader: func(ctx context.Context, _ uint64) error {
				<-ctx.Done()
				_, err := c.Propose(context.WithoutCancel(ctx), createWorkspace("ws-late"), system)
				refused.Store(model.CodeOf(err) == model.CodeUnavailable)
				opened.Store(c.raft.Barrier(0).Error() == nil)
				return nil
			},
		})
		c.propose(initCluster(), system)
		taken := make(chan error, 1)
		go func() {
			_, err := c.Propose(context.Background(), createWorkspace("ws-1"), admin)
			taken <- err
		}()
		<-began
		c.cancel()
		<-c.stopping
		close(proceed)
		if err := <-taken; err != nil {
			t.Errorf("a proposal taken before the end: %v", err)
		}
		c.stop()
		if !refused.Load() {
			t.Error("a proposal was taken after the end began")
		}
		if !opened.Load() {
			t.Error("Raft was closed before the leader's work ended")
		}
	})
}

// A server that was killed during its first bootstrap repeats the bootstrap.
func TestInterruptedBootstrapIsRepeated(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		dir := t.TempDir()
		half, err := raftstore.Open(filepath.Join(dir, "raft"), testNode, raftLogger(slog.New(slog.DiscardHandler)), newFatalError())
		if err != nil {
			t.Fatal(err)
		}
		if err := half.SetUint64([]byte("CurrentTerm"), 1); err != nil {
			t.Fatal(err)
		}
		if err := half.Close(); err != nil {
			t.Fatal(err)
		}
		c := start(t, Config{Dir: dir})
		waitReady(t, c.Cluster)
		c.propose(initCluster(), system)
	})
}

// A command that can't be encoded is refused and doesn't reach the log.
func TestUnencodableCommandIsRefused(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		c := start(t, Config{Dir: t.TempDir()})
		c.propose(initCluster(), system)
		before := c.View().Index()
		_, err := c.Propose(t.Context(), &state.CreateInstance{ToBeDeletedAt: time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC)}, admin)
		if model.CodeOf(err) != model.CodeInvalid {
			t.Errorf("the answer is %v", err)
		}
		if after := c.View().Index(); after != before {
			t.Errorf("the log went from %d to %d", before, after)
		}
	})
}
