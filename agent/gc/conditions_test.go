package gc

import (
	"context"
	"slices"
	"testing"
	"time"

	"berth/model"
	"berth/runtime"
	"berth/runtime/runtimetest"
)

// An id from the cluster must not name other files than the results of one run.
func TestIDsOfResults(t *testing.T) {
	c := New(Config{LogDir: t.TempDir(), Runs: noRuns{}})
	for run, isValid := range map[string]bool{"run-1": true, "": false, ".": false, "..": false, "a/b": false} {
		if err := c.deleteRun(t.Context(), model.RunResults{Run: run}); (err == nil) != isValid {
			t.Errorf("%q: %v", run, err)
		}
	}
}

// listedVolumes has a fixed list of volumes.
type listedVolumes struct {
	runtime.Volumes
	list []runtime.Volume
}

func (v listedVolumes) List(context.Context) ([]runtime.Volume, error) { return v.list, nil }

// Results don't count as deleted if their volume was unmounted meanwhile.
func TestResultsOnAnUnmountedVolume(t *testing.T) {
	for _, list := range [][]runtime.Volume{{{ID: "v", Mounted: true}}, {{ID: "v"}}, nil} {
		c := New(Config{Volumes: listedVolumes{list: list}})
		err := c.deleteMounted(t.Context(), model.RunResults{Run: "run-1", Volume: "v"}, t.TempDir())
		if (err == nil) != (len(list) > 0 && list[0].Mounted) {
			t.Errorf("%+v: %v", list, err)
		}
	}
}

func TestKeepListHasCompleteReferences(t *testing.T) {
	if !isOnKeepList([]string{"docker.io/library/*"}, "busybox:1") {
		t.Error("the complete reference doesn't match")
	}
}

func TestDiskAtHighWater(t *testing.T) {
	for used, want := range map[int64]int{85: 0, 86: 1} {
		store := runtimetest.New()
		store.Offer(runtimetest.Remote{Reference: "registry.test/a:1"})
		if _, err := store.Pull(t.Context(), runtime.ImageSource{Reference: "registry.test/a:1"}, nil); err != nil {
			t.Fatal(err)
		}
		store.SetImageDisk(runtime.DiskUse{Used: used, Total: 100})
		c := &imageCollector{Store: store, Policy: ImagePolicy{High: 85, Low: 75}}
		if removed, err := c.RunOnce(t.Context(), time.Now(), func(runtime.Image) bool { return false }); err != nil || len(removed) != want {
			t.Errorf("at %d %%: removed %v, %v", used, removed, err)
		}
	}
}

// On a full disk the least recently used image goes first, even if it is the larger one.
func TestSizeDoesNotCountOnAFullDisk(t *testing.T) {
	images := []imageUse{
		{Image: runtime.Image{Reference: "small", Digest: "1", Size: 5, Pulled: time.Unix(2, 0)}},
		{Image: runtime.Image{Reference: "large", Digest: "2", Size: 20, Pulled: time.Unix(1, 0)}},
	}
	if got := imagesToRemove(images, runtime.DiskUse{Used: 90, Total: 100}, nil, 85, 75); !slices.Equal(got, []string{"large"}) {
		t.Errorf("removed %v", got)
	}
}
