package bucketsnapshot

import (
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"berth/internal/backupstore"
	"berth/model"
	"berth/state"
	"berth/state/statetest"
)

// lab is a cluster with one volume.
type lab struct {
	*statetest.Store
	t *testing.T
}

func (lab) DeriveStorageKey(string) []byte { return make([]byte, 32) }

var admin, system = statetest.Admin("root"), state.Caller{Role: model.RoleSystem}

func (l lab) apply(by state.Caller, cmd state.Command) string {
	l.t.Helper()
	defer synctest.Wait()
	return l.MustPropose(l.t, cmd, by, time.Now()).Object
}

func newLab(t *testing.T) lab {
	l := lab{statetest.New(), t}
	l.apply(system, &state.InitCluster{ID: "c", Name: "test", Workspace: "ws"})
	report := model.Report{Node: "n1", Stamp: model.BootTimestamp{BootID: "boot", BoottimeMS: 1}, Ready: &model.Readiness{Ready: true},
		Facts: &model.NodeFacts{Name: "host", BootID: "boot", CPUMilli: 8000, MemoryMiB: 8000, StorageMiB: 8000, GPUSource: "none"}}
	l.apply(statetest.Node("n1"), &state.Report{Report: report})
	l.apply(admin, &state.CreateInstance{ID: "i", Workspace: "ws", Name: "i", Kind: model.KindInteractive, Start: true, Run: "r",
		Spec: model.RunSpec{Image: "demo", VolumePath: "/home", Stoppable: true}, Resources: model.Resources{CPUMilli: 1000, MemoryMiB: 1000, StorageMiB: 1000}})
	l.apply(system, statetest.PlaceRun("r", state.Suggestion{Node: "n1"}))
	report.Volumes = []model.VolumeReport{{ID: l.View().Run("r").Volume, OnDisk: true}}
	l.apply(statetest.Node("n1"), &state.Report{Report: report})
	return l
}

func (l lab) backUpVolume() {
	l.apply(system, &state.EndBackup{ID: l.apply(admin, &state.BackUpVolume{ID: l.View().Run("r").Volume}), Sum: "sum"})
}

func TestSchedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, store := newLab(t), backupstore.NewDir(t.TempDir())
		var attempts atomic.Int32
		w := &Writer{Now: time.Now, Log: slog.New(slog.DiscardHandler), OpenBucket: func(b *model.Bucket) (model.ObjectStore, error) {
			if attempts.Add(1); strings.HasSuffix(b.URL, "down") {
				return nil, errors.New("it is down")
			}
			return store, nil
		}}
		go w.Run(t.Context(), l, 1)
		want := func(after time.Duration, count int32, fails bool) {
			t.Helper()
			time.Sleep(after)
			synctest.Wait()
			if got := attempts.Swap(0); got != count || strings.Contains(w.Warning(), "it is down") != fails {
				t.Errorf("%d attempts, want %d; warning %q", got, count, w.Warning())
			}
		}
		setBucket := func(url string) { l.apply(admin, &state.UpdateCluster{Bucket: &model.Bucket{URL: url}}) }
		want(time.Hour, 0, false)
		setBucket("https://s3.example.com/lab")
		want(0, 1, false)
		l.backUpVolume()
		want(0, 1, false)
		l.backUpVolume()
		l.backUpVolume()
		want(minInterval-1, 0, false)
		want(1, 1, false)
		if found, err := backupstore.FindSnapshots(t.Context(), store, l); len(found.Items) != 3 || found.Items[2].Header.Index != l.View().Index() {
			t.Errorf("the bucket has %+v, %v", found, err)
		}
		want(maxInterval-1, 0, false)
		want(1, 1, false)
		setBucket("https://s3.example.com/down")
		want(retryInterval, 2, true)
		setBucket("")
		want(0, 0, false)
	})
}
