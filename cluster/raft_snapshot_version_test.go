package cluster

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"berth/state"
)

// initFirstVersion creates a cluster at version 1. The leader raises the version at its next check.
func initFirstVersion() *state.InitCluster {
	cmd := initCluster()
	cmd.Version = 1
	return cmd
}

// wantSnapshotOfNewestVersion checks that a server has exactly one snapshot, which includes the rise of the version.
func wantSnapshotOfNewestVersion(t *testing.T, c *Cluster) {
	t.Helper()
	snapshots, err := c.stores.Snapshots().List()
	if err != nil || len(snapshots) != 1 {
		t.Fatalf("%s has the snapshots %v: %v", c.cfg.NodeID, snapshots, err)
	}

	_, content, err := c.stores.Snapshots().Open(snapshots[0].ID)
	if err != nil {
		t.Fatal(err)
	}
	defer content.Close()

	store := state.New()
	if err := store.Restore(content); err != nil {
		t.Fatal(err)
	}
	if got := store.View().Cluster().Version; got != state.Version {
		t.Errorf("%s has a snapshot of version %d, want %d", c.cfg.NodeID, got, state.Version)
	}
}

func TestEveryServerSnapshotsNewVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := voters(t, nil)
		c := leader(t, all)
		c.propose(initFirstVersion(), system)
		c.propose(&state.RaiseVersion{To: state.Version}, system)
		time.Sleep(time.Second)

		c.propose(createWorkspace("ws-1"), admin)
		time.Sleep(time.Second)
		for _, server := range all {
			wantSnapshotOfNewestVersion(t, server.Cluster)
		}
	})
}

func TestNewClusterTakesNoSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t, Config{Dir: t.TempDir()})
		c.propose(initCluster(), system)
		time.Sleep(time.Minute)
		if found := snapshotsIn(t, c.cfg.Dir); len(found) > 0 {
			t.Errorf("it wrote %v", found)
		}
	})
}

// raiseWithoutSnapshot starts a single server that can't write snapshots, and lets it raise the cluster version. It has
// no cluster port, and must raise the version all the same. Calling repair makes snapshots possible again.
func raiseWithoutSnapshot(t *testing.T) (c *testServer, repair func()) {
	t.Helper()
	c = start(t, Config{Dir: t.TempDir()})
	dir := filepath.Join(c.cfg.Dir, raftSubdir, "snapshots")
	if err := os.Remove(dir); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(dir, nil, 0o600); err != nil {
		t.Fatal(err)
	}

	c.propose(initFirstVersion(), system)
	time.Sleep(time.Minute)
	if version := c.View().Cluster().Version; version != state.Version {
		t.Fatalf("the cluster is at version %d", version)
	}

	return c, func() {
		if err := os.Remove(dir); err != nil {
			t.Fatal(err)
		}
	}
}

func TestSnapshotOfNewVersionIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, repair := raiseWithoutSnapshot(t)
		repair()
		time.Sleep(2 * maxSnapshotPause)
		wantSnapshotOfNewestVersion(t, c.Cluster)
	})
}

// After a crash between the rise and its snapshot, the next start takes the snapshot, and the one after that doesn't.
func TestCrashBeforeSnapshotOfNewVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, repair := raiseWithoutSnapshot(t)
		cfg := Config{Dir: c.cfg.Dir}
		want := bytesOf(t, c.cfg.Store)
		c.kill()
		repair()

		c = wantStateAfterStart(t, cfg, want)
		time.Sleep(time.Second)
		wantSnapshotOfNewestVersion(t, c.Cluster)
		before := snapshotsIn(t, cfg.Dir)
		c.propose(createWorkspace("ws-1"), admin)
		want = bytesOf(t, c.cfg.Store)
		c.kill()

		wantStateAfterStart(t, cfg, want)
		time.Sleep(time.Second)
		if after := snapshotsIn(t, cfg.Dir); !slices.Equal(after, before) {
			t.Errorf("the next start changed the snapshots from %v to %v", before, after)
		}
	})
}
