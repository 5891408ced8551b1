package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"berth/cluster/raftstore"
	"berth/model"
	"berth/state"
	"berth/test/support/tier"
)

// voters starts three servers that are connected in memory.
func voters(t *testing.T, lead func(ctx context.Context, node string) error) []*testServer {
	t.Helper()
	var all raft.Configuration
	for i := range 3 {
		id := fmt.Sprintf("node-%d", i)
		all.Servers = append(all.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id)})
	}
	var out []*testServer
	for _, s := range all.Servers {
		id, dir := string(s.ID), t.TempDir()
		defaults := Config{NodeID: id}.withDefaults()
		stores, err := raftstore.Open(filepath.Join(dir, "raft"), id, raftLogger(defaults.Log), newFatalError())
		if err != nil {
			t.Fatal(err)
		}
		err = raft.BootstrapCluster(defaults.raftConfig(nil), stores, stores, stores.Snapshots(), newInmemTransport(id), all)
		if err := errors.Join(err, stores.Close()); err != nil {
			t.Fatal(err)
		}
		cfg := Config{Dir: dir, NodeID: id}
		if lead != nil {
			cfg.RunLeader = func(ctx context.Context, _ uint64) error { return lead(ctx, id) }
		}
		out = append(out, startUnready(t, cfg))
	}
	for _, a := range out {
		connect(a, out)
	}
	return out
}

func connect(a *testServer, all []*testServer) {
	for _, b := range all {
		if a != b {
			a.transport.(*raft.InmemTransport).Connect(b.transport.LocalAddr(), b.transport)
			b.transport.(*raft.InmemTransport).Connect(a.transport.LocalAddr(), a.transport)
		}
	}
}

func cutOff(a *testServer, all []*testServer) {
	a.transport.(*raft.InmemTransport).DisconnectAll()
	for _, b := range all {
		b.transport.(*raft.InmemTransport).Disconnect(a.transport.LocalAddr())
	}
}

// leader waits until one of the servers leads and is ready.
func leader(t *testing.T, among []*testServer) *testServer {
	t.Helper()
	for range 1000 {
		for _, c := range among {
			if c.Status().Role == "leader" && c.isReady() {
				return c
			}
		}
		time.Sleep(10 * time.Millisecond)
	}
	t.Fatal("no leader in 10s")
	return nil
}

func without(all []*testServer, c *testServer) (rest []*testServer) {
	for _, x := range all {
		if x != c {
			rest = append(rest, x)
		}
	}
	return rest
}

// A leader without contact to the others answers no consistent read and acknowledges no write,
// and its work ends before the work of the next leader begins.
func TestLeaderCutOff(t *testing.T) {
	tier.Invariant(t)
	synctest.Test(t, func(t *testing.T) {
		leading := make(chan string, 16)
		all := voters(t, func(ctx context.Context, node string) error {
			leading <- node
			<-ctx.Done()
			leading <- "not " + node
			return nil
		})
		old := leader(t, all)
		old.propose(initCluster(), system)
		old.propose(createWorkspace("ws-1"), admin)
		rest := without(all, old)
		cutOff(old, all)

		began := time.Now()
		ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
		defer cancel()
		if _, err := old.Consistent(ctx); err == nil {
			t.Error("a leader without a quorum gave a consistent view")
		}
		by := admin
		by.RequestID = "request-1"
		answered := make(chan error, 1)
		go func() {
			_, err := old.Propose(context.Background(), createWorkspace("ws-2"), by)
			answered <- err
		}()
		next := leader(t, rest)
		if took := time.Since(began); took > 3*time.Second {
			t.Errorf("the next leader came after %s", took)
		}
		if err := <-answered; err == nil {
			t.Error("a leader without a quorum acknowledged a write")
		} else if !strings.Contains(err.Error(), "safe to retry with the same request ID (request-1)") {
			t.Errorf("a write that a lost leader had: %v", err)
		}
		if res := next.propose(createWorkspace("ws-2"), by); res.Object != "ws-2" {
			t.Errorf("the retry gave %+v", res)
		}
		if _, err := old.AgentServer(old.cfg.NodeID).GoAhead(context.Background(), "run", model.BootTimestamp{}); err == nil {
			t.Error("a server without a leader gave a go-ahead")
		}
		if s := old.Status(); s.Role == "leader" || s.SinceLeader < time.Second {
			t.Errorf("the server that was cut off: %+v", s)
		}
		got := []string{<-leading, <-leading, <-leading}
		if want := []string{old.cfg.NodeID, "not " + old.cfg.NodeID, next.cfg.NodeID}; fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("leader work went %v, want %v", got, want)
		}

		connect(old, all)
		if err := old.fsm.waitIndex(context.Background(), next.View().Index(), nil); err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(bytesOf(t, old.cfg.Store), bytesOf(t, next.cfg.Store)) {
			t.Error("the server that was cut off has another state")
		}
		for _, c := range all {
			c.stop()
		}
	})
}

func TestFailedLeaderWorkChangesLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failed := ""
		all := voters(t, func(ctx context.Context, node string) error {
			if failed == "" {
				failed = node
				return errors.New("no luck")
			}
			<-ctx.Done()
			return nil
		})
		time.Sleep(3 * time.Second)
		synctest.Wait()
		now := leader(t, all)
		if failed == "" || now.cfg.NodeID == failed {
			t.Errorf("%s failed, %s leads", failed, now.cfg.NodeID)
		}
		now.propose(initCluster(), system)
		if _, err := without(all, now)[0].Propose(context.Background(), &state.RaiseVersion{To: 1}, system); err == nil {
			t.Error("a follower took a proposal")
		}
		for _, c := range all {
			c.stop()
		}
	})
}

// If the disk of a leader fails while the leader replicates entries, Run still ends, however
// long the leader's work needs.
func TestFailedLogEndsReplicatingLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := voters(t, func(ctx context.Context, _ string) error {
			<-ctx.Done()
			time.Sleep(time.Second)
			return nil
		})
		old := leader(t, all)
		old.propose(initCluster(), system)
		time.Sleep(time.Second) // until Raft uses a pipeline
		if err := old.stores.Close(); err != nil {
			t.Fatal(err)
		}
		if err := <-old.ended; err == nil || !strings.Contains(err.Error(), "database not open") {
			t.Errorf("Run ended with %v", err)
		}
		rest := without(all, old)
		leader(t, rest).propose(createWorkspace("ws-1"), admin)
		for _, c := range rest {
			c.stop()
		}
	})
}

func TestVotersOf(t *testing.T) {
	got := votersOf(raft.Configuration{Servers: []raft.Server{{ID: "a", Suffrage: raft.Nonvoter}, {ID: "b", Suffrage: raft.Voter}}})
	if len(got) != 1 || got[0] != "b" {
		t.Errorf("the voters are %v", got)
	}
}
