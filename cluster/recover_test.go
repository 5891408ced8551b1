package cluster

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"berth/state"
	"berth/test/support/tier"
)

func openRecovery(t *testing.T, dir, id string) *Recovery {
	t.Helper()
	r, err := OpenRecovery(dir, id, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.Close() })
	return r
}

// One of three servers is left. After the recovery it goes on alone with its complete state and
// a higher incarnation.
func TestRecoverFromOneServer(t *testing.T) {
	tier.Invariant(t)
	onMemnet(t, func(t *testing.T) {
		for _, compacted := range []bool{false, true} {
			all := voters(t, nil)
			c := leader(t, all)
			c.propose(initCluster(), system)
			for i := range 20 {
				c.propose(createWorkspace(fmt.Sprintf("ws-%d", i)), admin)
				if compacted && i == 10 {
					if err := c.raft.Snapshot().Error(); err != nil {
						t.Fatal(err)
					}
				}
			}
			want := c.View()
			for _, one := range all {
				one.kill()
			}
			r := openRecovery(t, c.cfg.Dir, c.cfg.NodeID)
			if r.IsOnlyVoter() || len(r.Voters) != 3 || r.Index < want.LogIndex() || r.View.Workspace("ws-19") == nil {
				t.Fatalf("found voters %v, index %d", r.Voters, r.Index)
			}
			if err := r.Recover(time.Now()); err != nil {
				t.Fatal(err)
			}
			if err := r.Close(); err != nil {
				t.Fatal(err)
			}
			if r := openRecovery(t, c.cfg.Dir, c.cfg.NodeID); !r.IsOnlyVoter() || r.Recover(time.Now()) == nil || r.Close() != nil {
				t.Errorf("afterwards the voters are %v", r.Voters)
			}
			store := state.New()
			again := start(t, Config{Dir: c.cfg.Dir, NodeID: c.cfg.NodeID, Store: store})
			waitReady(t, again.Cluster)
			v := again.View()
			if v.Cluster().Incarnation <= 2 || v.Workspace("ws-19") == nil || v.Index() != want.Index()+1 {
				t.Errorf("compacted %v: incarnation %d at index %d after %d", compacted, v.Cluster().Incarnation, v.Index(), want.Index())
			}
			again.propose(createWorkspace("ws-new"), admin)
			now := bytesOf(t, store)
			again.stop()
			third := start(t, Config{Dir: c.cfg.Dir, NodeID: c.cfg.NodeID})
			waitReady(t, third.Cluster)
			if !bytes.Equal(bytesOf(t, third.cfg.Store), now) {
				t.Error("after a restart the recovered cluster has another state")
			}
		}
	})
}

// A crash during a recovery leaves either the old cluster or the new cluster.
func TestInterruptedRecovery(t *testing.T) {
	tier.Invariant(t)
	onMemnet(t, func(t *testing.T) {
		all := voters(t, nil)
		c := leader(t, all)
		c.propose(initCluster(), system)
		for _, one := range all {
			one.stop()
		}
		r := openRecovery(t, c.cfg.Dir, c.cfg.NodeID)
		first, err := r.stores.FirstIndex()
		if err != nil {
			t.Fatal(err)
		}
		var kept []*raft.Log
		for i := first; i <= r.Index; i++ {
			entry := &raft.Log{}
			if err := r.stores.GetLog(i, entry); err != nil {
				t.Fatal(err)
			}
			kept = append(kept, entry)
		}
		if err := r.Recover(time.Now()); err != nil {
			t.Fatal(err)
		}
		// This is the state after a kill between the snapshot and the deletion of the log.
		if err := r.stores.StoreLogs(kept); err != nil {
			t.Fatal(err)
		}
		if err := r.Close(); err != nil {
			t.Fatal(err)
		}
		again := start(t, Config{Dir: c.cfg.Dir, NodeID: c.cfg.NodeID})
		waitReady(t, again.Cluster)
		if got := again.View().Cluster().Incarnation; got <= 2 {
			t.Errorf("incarnation %d", got)
		}
		again.propose(createWorkspace("ws-1"), admin)
	})
}

func TestNothingToRecover(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		log := slog.New(slog.DiscardHandler)
		if _, err := OpenRecovery(t.TempDir(), "", log); err == nil || !strings.Contains(err.Error(), "no cluster found in") {
			t.Errorf("an empty directory: %v", err)
		}
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "node-id"), []byte("01980000-0000-7000-8000-00000000000a\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		c := start(t, Config{Dir: dir, NodeID: "01980000-0000-7000-8000-00000000000a"})
		c.propose(initCluster(), system)
		if _, err := OpenRecovery(dir, "", log); err == nil || !strings.Contains(err.Error(), "locked by another process") {
			t.Errorf("while it runs: %v", err)
		}
		c.stop()
		r := openRecovery(t, dir, "")
		if err := r.Recover(time.Now()); err == nil || !strings.Contains(err.Error(), "nothing to recover") {
			t.Errorf("the only voter: %v", err)
		}
		if err := r.Close(); err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, "raft", logFile)
		raw, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		raw = bytes.ReplaceAll(raw, []byte("cluster-1"), []byte("cluster-2")) // also in unused pages
		if err := os.WriteFile(path, raw, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := OpenRecovery(dir, "", log); err == nil || !strings.Contains(err.Error(), "Nothing was changed") {
			t.Errorf("a damaged log: %v", err)
		}
	})
}
