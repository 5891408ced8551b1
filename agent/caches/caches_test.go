package caches

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"berth/agent/locks"
	"berth/model"
	"berth/runtime"
	"berth/runtime/runtimetest"
)

// node has a disk of 100 MiB, so its caches get 50.
type node struct {
	*Store
	t        *testing.T
	volumes  *runtimetest.FakeVolumes
	promised int64
	excess   int64
}

func withNode(t *testing.T, test func(n *node)) {
	synctest.Test(t, func(t *testing.T) {
		n := &node{t: t, volumes: runtimetest.NewFakeVolumes(t.TempDir())}
		n.Store = New(Config{
			Disk: Disk{Volumes: n.volumes, MaxMiB: 1000, FreeMiB: n.freeMiB, OfferedMiB: func(mib int64) int64 { return mib }},
			Dir:  t.TempDir(), Locks: locks.New(), IsReady: func() bool { return true }, Changed: n.answer, Log: slog.New(slog.DiscardHandler),
			PromisedMiB: func(context.Context) (int64, error) { return n.promised, nil },
		})
		n.fullness = func(string) float64 { return 0.5 }
		test(n)
	})
}

func (n *node) answer() {
	n.SetInstructions(model.CacheInstructions{CountedMiB: n.HeldMiB(), ExcessMiB: n.excess})
}

func (n *node) freeMiB() (int64, error) {
	list, err := n.volumes.List(n.t.Context())
	free := int64(100)
	for _, v := range list {
		free -= v.DiskMiB
	}
	return free, err
}

// start writes 10 MiB to a cache of 20.
func (n *node) start(id string) (file string) {
	n.t.Helper()
	time.Sleep(time.Minute)
	dir, err := n.Acquire(n.t.Context(), id, id, 10)
	if err == nil {
		file = filepath.Join(dir, "model")
		err = errors.Join(os.WriteFile(file, nil, 0o600), os.Truncate(file, 10<<20))
	}
	if err != nil {
		n.t.Fatal(err)
	}
	return file
}

func (n *node) run(ids ...string) {
	for _, id := range ids {
		n.start(id)
		n.cfg.Locks.Unlock(id)
		n.collect(n.t.Context())
	}
}

func (n *node) want(want string) {
	n.t.Helper()
	list, _ := n.volumes.List(n.t.Context())
	var ids []string
	for _, v := range list {
		ids = append(ids, v.ID)
	}
	if got := strings.Join(ids, " "); got != want {
		n.t.Errorf("caches are %q, want %q", got, want)
	}
}

func TestLeastRecentlyUsedCacheIsEvicted(t *testing.T) {
	withNode(t, func(n *node) {
		n.run("a", "b", "c", "d", "a", "e")
		n.want("a c d e")
		time.Sleep(maxIdleTime - time.Second)
		n.collect(n.t.Context())
		n.want("e")
	})
}

func TestUnusedCachesGiveWay(t *testing.T) {
	spec := runtime.VolumeSpec{ID: "v", SizeMiB: 80}
	for _, press := range []func(*node, runtime.Volumes){
		func(n *node, v runtime.Volumes) { n.promised = 80; _, _ = v.Mount(n.t.Context(), spec) },
		func(n *node, v runtime.Volumes) {
			_ = v.Receive(n.t.Context(), spec, strings.NewReader(""), func(int64) {})
		},
		func(n *node, _ runtime.Volumes) { n.EvictAll(); n.collect(n.t.Context()) },
	} {
		withNode(t, func(n *node) {
			n.start("busy")
			n.run("idle")
			press(n, n.YieldTo(runtimetest.NewFakeVolumes(n.t.TempDir())))
			n.want("busy")
			if got := n.HeldMiB(); got != 20 {
				t.Errorf("%d MiB are held, want 20", got)
			}
		})
	}
}

func TestCacheTakesNoPromisedSpace(t *testing.T) {
	withNode(t, func(n *node) {
		n.run("a")
		n.promised = 80
		if _, err := n.Acquire(n.t.Context(), "b", "b", 10); !errors.Is(err, errNoSpace) {
			t.Errorf("got %v, want errNoSpace", err)
		}
		n.want("a")
	})
}

func TestPowerCutEmptiesMountedCache(t *testing.T) {
	withNode(t, func(n *node) {
		file := n.start("a")
		n.volumes.Reboot()
		n.cfg.Locks.Reset()
		_, err := n.Acquire(n.t.Context(), "next", "a", 4)
		if _, missing := os.Stat(file); !errors.Is(err, errEmptied) || !n.isInUse("a") || missing == nil {
			t.Errorf("want an empty cache, got %v, %v", err, missing)
		}
	})
}

func (n *node) wantError(id string, needMiB int64, want error) {
	n.t.Helper()
	if _, err := n.Acquire(n.t.Context(), id, id, needMiB); !errors.Is(err, want) {
		n.t.Errorf("got %v, want %v", err, want)
	}
}

func TestCacheTakesOnlyWhatTheSchedulerCounts(t *testing.T) {
	withNode(t, func(n *node) {
		n.excess = 15
		n.wantError("a", 10, errNoSpace)
		n.want("")
		n.excess = 5
		n.collect(n.t.Context())
		n.start("a")
		if got := New(n.cfg).HeldMiB(); got != 15 {
			t.Errorf("%d MiB are held after a restart, want 15", got)
		}

		n.cfg.Changed = func() {} // the release below goes unanswered, so the answer for 20 MiB is out of date
		n.cfg.Locks.Unlock("a")
		n.collect(n.t.Context())
		n.wantError("b", 10, errNoAnswer)
		n.want("a")
	})
}

func TestFullCacheKeepsItsFiles(t *testing.T) {
	withNode(t, func(n *node) {
		file := n.start("a")
		n.cfg.Locks.Unlock("a")
		n.fullness = func(string) float64 { return 1 }
		n.wantError("a", 10, nil)
		if got := n.HeldMiB(); got != 40 {
			t.Errorf("the cache has %d MiB, want 40", got)
		}
		n.wantError("a", 10, errBusy)
		n.cfg.Locks.Unlock("a")
		n.wantError("a", 10, errFull)
		if _, err := os.Stat(file); err != nil {
			t.Error(err)
		}
	})
}

func TestClearedCacheIsDeletedOnceUnused(t *testing.T) {
	withNode(t, func(n *node) {
		n.run("anna-0-idle", "anna-7-new", "bob-0-idle")
		n.start("anna-0-busy")
		n.SetInstructions(model.CacheInstructions{Generations: map[string]string{"anna": "7"}})
		n.collect(n.t.Context())
		n.want("anna-0-busy anna-7-new bob-0-idle")
		n.cfg.Locks.Unlock("anna-0-busy")
		n.collect(n.t.Context())
		n.want("anna-7-new bob-0-idle")
	})
}
