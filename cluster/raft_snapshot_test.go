package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"berth/cluster/raftstore"
	"berth/state"
	"berth/test/support/need"
	"berth/test/support/tier"
)

// snapshotsIn returns the directories of the snapshots in a data directory, including incomplete ones.
func snapshotsIn(t *testing.T, dir string) []string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(dir, raftSubdir, "snapshots", "*"))
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// stateInSnapshot returns the state that a stopped single server has before it replays any entry.
func stateInSnapshot(t *testing.T, dir string) []byte {
	t.Helper()
	store := state.New()
	c, err := Open(Config{Dir: dir, NodeID: testNode, Store: store})
	if err != nil {
		t.Fatal(err)
	}

	// Nothing is replayed before the election, and simulated time stands still.
	content := bytesOf(t, store)
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	return content
}

// wantStateAfterStart starts a single server, and checks the state that it has once it's ready.
func wantStateAfterStart(t *testing.T, cfg Config, want []byte) *testServer {
	t.Helper()
	c := start(t, cfg)
	waitReady(t, c.Cluster)
	if !bytes.Equal(bytesOf(t, c.cfg.Store), want) {
		t.Error("the state after the start isn't the one before the stop")
	}
	return c
}

func TestStopTakesSnapshot(t *testing.T) {
	tier.Invariant(t)
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{Dir: t.TempDir()}
		c := start(t, cfg)
		c.propose(initCluster(), system)
		for i := range 3 {
			c.propose(createWorkspace(fmt.Sprintf("ws-%d", i)), admin)
			want := bytesOf(t, c.cfg.Store)
			c.stop()

			if !bytes.Equal(stateInSnapshot(t, cfg.Dir), want) {
				t.Errorf("stop %d: the snapshot doesn't have the final state", i)
			}
			c = wantStateAfterStart(t, cfg, want)
		}

		before := snapshotsIn(t, cfg.Dir)
		c.stop()
		if after := snapshotsIn(t, cfg.Dir); len(after) != 2 || !slices.Equal(after, before) {
			t.Errorf("a stop with nothing new changed the snapshots from %v to %v", before, after)
		}
	})
}

// The servers stop one by one: the leader, then a follower, and then one that has lost its quorum.
func TestStopTakesSnapshotInEveryRole(t *testing.T) {
	tier.Invariant(t)
	testThreeServers(t, func(t *testing.T, w *simWorld) {
		stop := func(id string) {
			time.Sleep(time.Minute) // lets the others catch up, or notice that the quorum is lost
			want := w.servers[id].View().LogIndex()
			began := time.Now()
			w.stop(id, false)
			if took := time.Since(began); took > time.Second {
				t.Errorf("%s took %s to stop", id, took)
			}

			stores, err := raftstore.New(w.dirs[id], w.logs[id], raftLogger(Config{}.withDefaults().Log), newFatalError())
			if err != nil {
				t.Fatal(err)
			}
			snapshots, err := stores.Snapshots().List()
			if err != nil || len(snapshots) != 1 {
				t.Fatalf("%s has the snapshots %v: %v", id, snapshots, err)
			}
			if got := snapshots[0]; got.Index != want || len(votersOf(got.Configuration)) != 3 {
				t.Errorf("%s has the snapshot %+v, want index %d and three voters", id, got, want)
			}
		}

		first := w.leader()
		stop(first)
		last := w.leader()
		follower := slices.DeleteFunc(w.others(first), func(id string) bool { return id == last })[0]
		stop(follower)
		stop(last)
	})
}

// A snapshot has the servers as of its own index, because a later change may never be committed. Such a change stays in
// the log.
func TestStopDuringConfigurationChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{Dir: t.TempDir()}
		c := start(t, cfg)
		c.propose(initCluster(), system)
		if err := c.raft.AddVoter("absent", "absent", 0, 0).Error(); err != nil {
			t.Fatal(err)
		}
		c.stop()

		snapshots, err := c.stores.Snapshots().List()
		if err != nil || len(snapshots) != 1 {
			t.Fatalf("snapshots: %v, %v", snapshots, err)
		}
		if got := snapshots[0]; len(got.Configuration.Servers) != 1 || got.ConfigurationIndex != 1 {
			t.Errorf("the snapshot is %+v, want the first configuration", got)
		}
		if voters := votersOf(configurationOf(start(t, cfg).raft)); len(voters) != 2 {
			t.Errorf("after a restart, the voters are %v", voters)
		}
	})
}

// The log of a server that always stops before Raft's own snapshot is due must not grow forever.
func TestStopShortensLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const trailing = 5
		cfg := Config{Dir: t.TempDir()}
		c := start(t, cfg)
		reloadable := c.raft.ReloadableConfig()
		reloadable.TrailingLogs = trailing
		if err := c.raft.ReloadConfig(reloadable); err != nil {
			t.Fatal(err)
		}
		c.propose(initCluster(), system)
		for i := range 2 * trailing {
			c.propose(createWorkspace(fmt.Sprintf("ws-%d", i)), admin)
		}
		want := bytesOf(t, c.cfg.Store)
		last := c.raft.LastIndex()
		c.stop()

		c = wantStateAfterStart(t, cfg, want)
		if first, err := c.stores.FirstIndex(); err != nil || first != last-trailing+1 {
			t.Errorf("the log starts at %d, want the %d entries up to %d: %v", first, trailing, last, err)
		}
	})
}

// A fatal error may come while the server is already stopping, as the news that it has diverged can.
func TestNoSnapshotAfterFatalError(t *testing.T) {
	tier.Invariant(t)
	synctest.Test(t, func(t *testing.T) {
		failure := errors.New("the state is wrong")
		var c *testServer
		c = start(t, Config{Dir: t.TempDir(), RunLeader: func(ctx context.Context, _ uint64) error {
			<-ctx.Done()
			<-c.stopping
			c.fatal.Set(failure)
			return nil
		}})
		c.propose(initCluster(), system)
		synctest.Wait()

		c.cancel()
		if err := <-c.ended; !errors.Is(err, failure) {
			t.Errorf("Run ended with %v", err)
		}
		if found := snapshotsIn(t, c.cfg.Dir); len(found) > 0 {
			t.Errorf("it wrote %v", found)
		}
	})
}

// slowLog is a log whose next read takes an hour once slow is set.
type slowLog struct {
	simLog
	slow atomic.Bool
}

func (l *slowLog) GetLog(index uint64, entry *raft.Log) error {
	if l.slow.Swap(false) {
		time.Sleep(time.Hour)
	}
	return l.simLog.GetLog(index, entry)
}

// A stop gives up on a snapshot that takes too long. The abandoned snapshot leaves no files when the disk comes back.
func TestStopWithHangingDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &slowLog{simLog: simLog{raft.NewInmemStore(), make(chan struct{}, 1)}}
		_, transport := raft.NewInmemTransport(testNode)
		c := start(t, Config{Dir: t.TempDir(), simulated: &simulated{log: log, transport: transport}})
		c.propose(initCluster(), system)
		synctest.Wait()

		log.slow.Store(true)
		began := time.Now()
		c.stop()
		if took := time.Since(began); took != stopSnapshotTimeout {
			t.Errorf("the stop took %s, want %s", took, stopSnapshotTimeout)
		}

		time.Sleep(2 * time.Hour)
		if left, err := os.ReadDir(filepath.Join(c.cfg.Dir, "snapshots")); err != nil || len(left) > 0 {
			t.Errorf("the abandoned snapshot left %v: %v", left, err)
		}
	})
}

func TestStopOnFullDisk(t *testing.T) {
	tier.Gate(t)
	need.Root(t)
	synctest.Test(t, func(t *testing.T) {
		dir, fill := smallDisk(t)
		cfg := Config{Dir: dir, LogSpace: 4 << 20}
		c := start(t, cfg)
		c.propose(initCluster(), system)
		want := bytesOf(t, c.cfg.Store)

		fill()
		c.stop()
		if found := snapshotsIn(t, dir); len(found) > 0 {
			t.Errorf("the full disk has %v", found)
		}
		wantStateAfterStart(t, cfg, want)
	})
}

// berthd refuses a corrupt snapshot. Once that's moved away, the older one and the log give the whole state.
func TestOlderSnapshotAndLogAfterStop(t *testing.T) {
	tier.Invariant(t)
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{Dir: t.TempDir()}
		c := start(t, cfg)
		c.propose(initCluster(), system)
		c.stop()
		c = start(t, cfg)
		c.propose(createWorkspace("ws-rots"), admin)
		want := bytesOf(t, c.cfg.Store)
		c.stop()

		newest := snapshotsIn(t, cfg.Dir)[1]
		corrupt(t, filepath.Join(newest, "state.bin"), "ws-rots")
		_, err := Open(Config{Dir: cfg.Dir, NodeID: testNode, Store: state.New()})
		if !errors.Is(err, raftstore.ErrUntrusted) {
			t.Fatalf("the corrupt snapshot gave %v", err)
		}

		if err := os.RemoveAll(newest); err != nil {
			t.Fatal(err)
		}
		wantStateAfterStart(t, cfg, want)
	})
}

// The snapshot of a recovery replaces that of the stop before it, even if the clock was set back in between.
func TestRecoverAfterStopAndClockChange(t *testing.T) {
	tier.Invariant(t)
	cfg := Config{Dir: filepath.Join(t.TempDir(), "data")}
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Hour)
		all := voters(t, nil)
		c := leader(t, all)

		// The command must be the log's last entry, so let the servers finish their start first.
		time.Sleep(time.Second)
		c.propose(initCluster(), system)
		time.Sleep(time.Second)

		follower := without(all, c)[0]
		follower.stop()
		cfg.NodeID = follower.cfg.NodeID
		if err := os.Rename(follower.cfg.Dir, cfg.Dir); err != nil {
			t.Fatal(err)
		}
	})

	// Simulated time starts anew, an hour earlier.
	synctest.Test(t, func(t *testing.T) {
		r := openRecovery(t, cfg.Dir, cfg.NodeID)
		if err := errors.Join(r.Recover(time.Now()), r.Close()); err != nil {
			t.Fatal(err)
		}
		if r := openRecovery(t, cfg.Dir, cfg.NodeID); !r.IsOnlyVoter() {
			t.Errorf("after the recovery, the voters are %v", r.Voters)
		}
	})
}
