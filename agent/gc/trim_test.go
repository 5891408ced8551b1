package gc

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"berth/runtime"
)

// A trim follows no link of a member, keeps the results of all attempts, and can be repeated after a crash.
func TestTrimKeepsOnlyResults(t *testing.T) {
	host := t.TempDir()
	link := func(target string) *fstest.MapFile {
		return &fstest.MapFile{Mode: fs.ModeSymlink, Data: []byte(target)}
	}
	if err := os.CopyFS(host, fstest.MapFS{
		"other/file": {}, "v/data/deep/checkpoint": {}, "v/data/out": link("../../other"), "v/root/results": link("../results"), "v/previous": link("../other"),
		"v/results/run-1/model": {}, "v/results/run-2": {Mode: fs.ModeDir},
	}); err != nil {
		t.Fatal(err)
	}
	c, dir := New(Config{Volumes: listedVolumes{list: []runtime.Volume{{ID: "v", Mounted: true}}}}), filepath.Join(host, "v")
	for range 2 {
		if isEmpty, err := c.trimMounted(t.Context(), "v", dir); isEmpty || err != nil {
			t.Fatalf("a volume with results is empty: %v, %v", isEmpty, err)
		}
	}
	if left, err := os.ReadDir(dir); len(left) != 1 {
		t.Errorf("the volume has %v (%v)", left, err)
	}
	if err := errors.Join(os.Remove(filepath.Join(host, "other/file")), os.Remove(filepath.Join(dir, "results/run-1/model"))); err != nil {
		t.Fatalf("the trim has deleted too much: %v", err)
	}
	if isEmpty, err := c.trimMounted(t.Context(), "v", dir); !isEmpty || err != nil {
		t.Errorf("a volume without results is empty: %v, %v", isEmpty, err)
	}
}

// The empty directory below a mount doesn't count as a volume without results.
func TestTrimOfUnmountedVolume(t *testing.T) {
	c := New(Config{Volumes: listedVolumes{list: []runtime.Volume{{ID: "v"}}}})
	if isEmpty, err := c.trimMounted(t.Context(), "v", t.TempDir()); isEmpty || err == nil {
		t.Errorf("the volume is empty: %v, %v", isEmpty, err)
	}
}
