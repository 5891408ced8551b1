package gc

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"berth/agent/locks"
	"berth/model"
	"berth/runtime"
	"berth/runtime/outputs"
)

// A trim follows no link of a member, keeps the results, deletes the other files only as instructed, and can be repeated after a crash.
func TestTrimKeepsOnlyResults(t *testing.T) {
	host := t.TempDir()
	link := func(target string) *fstest.MapFile {
		return &fstest.MapFile{Mode: fs.ModeSymlink, Data: []byte(target)}
	}
	if err := os.CopyFS(host, fstest.MapFS{
		"other/file": {}, "v/data/deep/checkpoint": {}, "v/data/out": link("../../other"), "v/root/results": link("../results"), "v/previous": link("../other"),
		"v/results/model": {},
	}); err != nil {
		t.Fatal(err)
	}
	c, dir := New(Config{Volumes: listedVolumes{list: []runtime.Volume{{ID: "v", Mounted: true}}}}), filepath.Join(host, "v")
	_, err := c.trimMounted(t.Context(), model.TrimInstruction{Volume: "v"}, dir)
	if left, _ := os.ReadDir(dir); err != nil || len(left) != 4 || left[0].Name() != "data" {
		t.Errorf("the volume has %v (%v)", left, err)
	}
	trim := model.TrimInstruction{Volume: "v", DeletesData: true}
	for range 2 {
		if empty, err := c.trimMounted(t.Context(), trim, dir); empty || err != nil {
			t.Fatalf("a volume with results is empty: %v, %v", empty, err)
		}
	}
	if left, err := os.ReadDir(dir); len(left) != 1 {
		t.Errorf("the volume has %v (%v)", left, err)
	}
	if err := errors.Join(os.Remove(filepath.Join(host, "other/file")), os.Remove(filepath.Join(dir, "results/model"))); err != nil {
		t.Fatalf("the trim has deleted too much: %v", err)
	}
	if empty, err := c.trimMounted(t.Context(), trim, dir); !empty || err != nil {
		t.Errorf("a volume without results is empty: %v, %v", empty, err)
	}
}

// A task that is started again must find what it has saved in its home directory.
func TestTrimKeepsChangesToTheImage(t *testing.T) {
	c := New(Config{Volumes: listedVolumes{list: []runtime.Volume{{ID: "v", Mounted: true}}}})
	dir := t.TempDir()
	if err := outputs.Begin(dir, outputs.Job{DataDir: "/workspace", WorkDir: "/workspace"}); err != nil {
		t.Fatal(err)
	}
	const saved = "root/upper/root/.trainer/state"
	if err := os.CopyFS(dir, fstest.MapFS{saved: {Data: []byte("step 7")}}); err != nil {
		t.Fatal(err)
	}

	empty, err := c.trimMounted(t.Context(), model.TrimInstruction{Volume: "v"}, dir)
	if empty || err != nil {
		t.Errorf("the volume is empty: %v, %v", empty, err)
	}
	if _, err := os.Stat(filepath.Join(dir, saved)); err != nil {
		t.Error(err)
	}
}

// A task that has written nothing still has its uploaded files.
func TestVolumeWithCodeIsNotEmpty(t *testing.T) {
	c, dir := New(Config{Volumes: listedVolumes{list: []runtime.Volume{{ID: "v", Mounted: true}}}}), t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, runtime.DiskUpload), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, deletesData := range []bool{false, true} {
		if empty, err := c.trimMounted(t.Context(), model.TrimInstruction{Volume: "v", DeletesData: deletesData}, dir); empty != deletesData || err != nil {
			t.Errorf("with DeletesData %v, the volume is empty: %v, %v", deletesData, empty, err)
		}
	}
}

// The host has booted without the disk that has the volumes. The cluster would forget a volume that is reported as empty.
func TestMissingVolumeIsNotEmpty(t *testing.T) {
	c := New(Config{Volumes: listedVolumes{}, Locks: locks.New(), Unlocked: func() {}})
	if report, err := c.trimVolume(t.Context(), model.TrimInstruction{Volume: "v"}); report.IsEmpty || err != nil {
		t.Errorf("the report is %+v (%v)", report, err)
	}
}

// The empty directory below a mount doesn't count as a volume without results.
func TestTrimOfUnmountedVolume(t *testing.T) {
	c := New(Config{Volumes: listedVolumes{list: []runtime.Volume{{ID: "v"}}}})
	if empty, err := c.trimMounted(t.Context(), model.TrimInstruction{Volume: "v"}, t.TempDir()); empty || err == nil {
		t.Errorf("the volume is empty: %v, %v", empty, err)
	}
}

// The cluster may order the deletion without having heard of the files that were left out of the results.
func TestTrimKeepsLeftOutFiles(t *testing.T) {
	c := New(Config{Volumes: listedVolumes{list: []runtime.Volume{{ID: "v", Mounted: true}}}})
	dir := t.TempDir()
	if err := outputs.Begin(dir, outputs.Job{DataDir: "/workspace", WorkDir: "/workspace/project"}); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(dir, fstest.MapFS{"data/elsewhere/model.pt": {}}); err != nil {
		t.Fatal(err)
	}

	empty, err := c.trimMounted(t.Context(), model.TrimInstruction{Volume: "v", DeletesData: true}, dir)
	if empty || err != nil {
		t.Errorf("the volume is empty: %v, %v", empty, err)
	}
	if _, err := os.Stat(filepath.Join(dir, "data/elsewhere/model.pt")); err != nil {
		t.Error(err)
	}
}
