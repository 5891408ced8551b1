package caches

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"berth/runtime"
)

// wantMount checks that a cache is "writable", "read-only" or "unmounted".
func (n *node) wantMount(id, want string) {
	n.t.Helper()
	v, err := n.volumes.Inspect(n.t.Context(), id)
	if err != nil {
		n.t.Fatal(err)
	}

	got := "unmounted"
	if v.ReadOnly {
		got = "read-only"
	} else if v.Mounted {
		got = "writable"
	}
	if got != want {
		n.t.Errorf("cache %s is %s, want %s", id, got, want)
	}
}

func TestUnusedCacheStaysMounted(t *testing.T) {
	withNode(t, func(n *node) {
		n.run("a")
		n.wantMount("a", "read-only")
		if got := New(n.cfg).HeldMiB(); got != 0 {
			t.Errorf("%d MiB are held after a restart, want none", got)
		}

		// Syncing it again would write to the disk of an idle node, and would fail here.
		n.volumes.FailNext("Sync", errors.New("synced again"))
		n.collect(n.t.Context())
		n.wantMount("a", "read-only")

		n.start("a")
		n.collect(n.t.Context())
		n.wantMount("a", "writable")
	})
}

func TestOnlyRecentCachesStayMounted(t *testing.T) {
	withNode(t, func(n *node) {
		n.cfg.FreeMiB = func() (int64, error) { return 1000, nil }
		n.start("busy")
		for i := range maxMountedIdle {
			n.run(fmt.Sprint("c", i))
		}
		n.wantMount("c0", "read-only")

		n.run("c0", "one-more")
		n.wantMount("c0", "read-only")
		n.wantMount("c1", "unmounted")
		n.wantMount("c2", "read-only")
		n.wantMount("busy", "writable")
	})
}

func TestPowerCutKeepsUnusedCache(t *testing.T) {
	withNode(t, func(n *node) {
		n.run("a")
		n.volumes.Reboot()
		n.wantError("a", 4, nil)
	})
}

func TestFailedSyncEmptiesCache(t *testing.T) {
	withNode(t, func(n *node) {
		n.volumes.FailNext("Sync", errors.New("I/O error"))
		n.run("a")
		n.wantMount("a", "unmounted")
		n.wantError("a", 4, errEmptied)
	})
}

func TestCacheThatStaysWritableIsUnmounted(t *testing.T) {
	withNode(t, func(n *node) {
		n.volumes.FailNext("RemountReadOnly", runtime.ErrInUse)
		n.run("a")
		n.wantMount("a", "unmounted")
		n.wantError("a", 4, nil)
	})
}

// After a reboot, the container of the interrupted run keeps the cache locked until it's removed.
func TestDamagedCacheIsNeverMarkedClean(t *testing.T) {
	withNode(t, func(n *node) {
		n.start("a")
		n.volumes.Reboot()
		n.wantError("a", 4, errUnclean)

		n.cfg.Locks.Unlock("a")
		n.collect(n.t.Context())
		n.wantError("a", 4, errEmptied)
	})
}

func TestStoppingUnmountsUnusedCaches(t *testing.T) {
	withNode(t, func(n *node) {
		n.run("idle")
		n.start("busy")

		ctx, cancel := context.WithCancel(n.t.Context())
		cancel()
		n.Run(ctx)
		n.wantMount("idle", "unmounted")
		n.wantMount("busy", "writable")
	})
}

// syncHook calls afterSync each time a volume has been synced.
type syncHook struct {
	runtime.Volumes
	afterSync func()
}

func (v syncHook) Sync(ctx context.Context, id string) error {
	err := v.Volumes.Sync(ctx, id)
	v.afterSync()
	return err
}

// A short job can start and end while the writes of the previous one are being synced.
func TestCacheIsCleanOnlyAfterLastWriteIsSynced(t *testing.T) {
	withNode(t, func(n *node) {
		n.cfg.Volumes = syncHook{n.volumes, sync.OnceFunc(func() {
			n.start("a")
			n.cfg.Locks.Unlock("a")
			n.volumes.FailNext("Sync", errors.New("power cut"))
		})}
		n.run("a")
		n.volumes.Reboot()
		n.wantError("a", 4, errEmptied)
	})
}

func TestLongRunKeepsCacheWithoutWrites(t *testing.T) {
	withNode(t, func(n *node) {
		n.start("a")
		started := time.Now()
		time.Sleep(2 * maxIdleTime)
		n.collect(n.t.Context())
		if info, err := os.Stat(n.lastUsePath("a")); err != nil || !info.ModTime().Equal(started) {
			t.Errorf("the time of last use was rewritten during the run (%v)", err)
		}

		// The cache counts as just used, both before and after it's released.
		n.cfg.Locks.Unlock("a")
		n.trim(n.t.Context(), 0)
		n.want("a")
		n.collect(n.t.Context())
		n.want("a")
	})
}
