package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sys/unix"

	"berth/cluster/keyring"
	"berth/cluster/raftstore"
	"berth/cluster/trust"
	"berth/state"
	"berth/test/support/need"
	"berth/test/support/tier"
)

// smallDisk mounts a file system with 16 MiB. fill fills the rest of the file system.
func smallDisk(t *testing.T) (dir string, fill func()) {
	t.Helper()
	dir = t.TempDir()
	if err := unix.Mount("test", dir, "tmpfs", 0, "size=16m"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	return dir, func() {
		t.Helper()
		other, err := os.OpenFile(filepath.Join(dir, "other"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		defer other.Close()
		for block := make([]byte, 4096); err == nil; {
			_, err = other.Write(block)
		}
		if !errors.Is(err, unix.ENOSPC) {
			t.Fatal(err)
		}
	}
}

// TestRestartOnFullDisk checks that the disk space for the Raft log stays reserved while berthd doesn't run.
func TestRestartOnFullDisk(t *testing.T) {
	tier.Gate(t)
	need.Root(t)
	onMemnet(t, func(t *testing.T) {
		dir, fill := smallDisk(t)
		cfg := Config{Dir: dir, LogSpace: 4 << 20}
		c := start(t, cfg)
		c.propose(initCluster(), system)
		for i := range 3 {
			c.stop()
			fill()
			c = start(t, cfg)
			for j := range 100 {
				c.propose(createWorkspace(fmt.Sprintf("ws-%d-%d", i, j)), admin)
			}
		}
	})
}

// TestFailedWriteAtStart checks that a log that can't be written isn't taken for a damaged log: the advice
// for a damaged log is to delete the log.
func TestFailedWriteAtStart(t *testing.T) {
	tier.Gate(t)
	need.Root(t)
	onMemnet(t, func(t *testing.T) {
		dir, _ := smallDisk(t)
		start(t, Config{Dir: dir}).stop()
		if err := unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_RDONLY, ""); err != nil {
			t.Fatal(err)
		}
		_, err := Open(Config{Dir: dir, NodeID: testNode, Store: state.New()})
		if err == nil || !strings.Contains(err.Error(), "read-only file system. Check the disk") ||
			strings.Contains(err.Error(), "corrupt") || strings.Contains(err.Error(), shownRestoreAdvice) {
			t.Errorf("the start gave %v", err)
		}
	})
}

// TestFailedFirstStartAfterJoin checks that a new server can start after its first start has failed on a full disk.
func TestFailedFirstStartAfterJoin(t *testing.T) {
	tier.Gate(t)
	need.Root(t)
	disk, fill := smallDisk(t)
	dir := t.TempDir()
	joinState := JoinState{Role: trust.Server, Joined: true}
	_, err := keyring.Open(filepath.Join(dir, keysFile))
	if err := errors.Join(err, joinState.save(dir), os.Symlink(disk, filepath.Join(dir, raftSubdir))); err != nil {
		t.Fatal(err)
	}
	log, err := raftstore.Open(disk, testNode, hclog.NewNullLogger(), newFatalError())
	if err := errors.Join(err, log.Close()); err != nil {
		t.Fatal(err)
	}
	fill()
	open := func() error {
		c, err := Open(Config{Dir: dir, NodeID: testNode, Store: state.New()})
		if err != nil {
			return err
		}
		return c.Close()
	}
	if err := open(); !errors.Is(err, unix.ENOSPC) || strings.Contains(err.Error(), "berthd rejoin") {
		t.Errorf("on the full disk: %v", err)
	}
	if err := errors.Join(os.Remove(filepath.Join(disk, "other")), open()); err != nil {
		t.Errorf("after space was freed: %v", err)
	}
}

// TestSnapshotOnFullDisk checks that no attempt to write a snapshot leaves files on a full disk, and no
// interrupted snapshot after a restart.
func TestSnapshotOnFullDisk(t *testing.T) {
	tier.Gate(t)
	need.Root(t)
	onMemnet(t, func(t *testing.T) {
		dir, fill := smallDisk(t)
		cfg := Config{Dir: dir, LogSpace: 4 << 20}
		c := start(t, cfg)
		c.propose(initCluster(), system)
		for i := range 300 {
			c.propose(createWorkspace(fmt.Sprintf("ws-%d", i)), admin)
		}
		snapshots, other := filepath.Join(dir, raftSubdir, "snapshots"), filepath.Join(dir, "other")
		check := func(when string, want int) {
			t.Helper()
			if folders, err := os.ReadDir(snapshots); err != nil || len(folders) != want {
				t.Errorf("%s: %d folders of snapshots, want %d: %v", when, len(folders), want, err)
			}
		}
		fill()
		for _, free := range []int64{0, 2 * 4096} { // for nothing; for the first pages of the snapshot
			info, err := os.Stat(other)
			if err == nil {
				err = os.Truncate(other, info.Size()-free)
			}
			if err != nil {
				t.Fatal(err)
			}
			if err := c.raft.Snapshot().Error(); err == nil {
				t.Fatal("a snapshot was written to the full disk")
			}
			check(fmt.Sprintf("with %d free bytes", free), 0)
		}
		if err := os.Remove(other); err != nil {
			t.Fatal(err)
		}
		if err := c.raft.Snapshot().Error(); err != nil {
			t.Error(err)
		}
		c.stop()
		if err := os.Mkdir(filepath.Join(snapshots, "1-2-3.tmp"), 0o700); err != nil {
			t.Fatal(err)
		}
		start(t, cfg)
		check("after a restart", 1)
	})
}
