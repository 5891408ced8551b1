package gc

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/fstest"
	"time"

	"berth/runtime"
	"berth/runtime/runtimetest"
)

// An id from the cluster must not name other files than the logs of one run.
func TestIDsOfLogs(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, fstest.MapFS{"other.log": {}, "logs/run-1.log": {}}); err != nil {
		t.Fatal(err)
	}
	New(Config{LogDir: filepath.Join(dir, "logs")}).deleteLogs([]string{"", ".", "..", "*", "run", "../other"})
	if err := fstest.TestFS(os.DirFS(dir), "other.log", "logs/run-1.log"); err != nil {
		t.Error(err)
	}
}

// listedVolumes has a fixed list of volumes.
type listedVolumes struct {
	runtime.Volumes
	list []runtime.Volume
}

func (v listedVolumes) List(context.Context) ([]runtime.Volume, error) { return v.list, nil }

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
