package checkpoint

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	goruntime "runtime"
	"strings"
	"testing"
	"time"

	"berth/gpu"
	"berth/model"
)

func TestFractionsOfADevice(t *testing.T) {
	f, err := Open(filepath.Join(t.TempDir(), "agent.json"))
	if err != nil {
		t.Fatal(err)
	}
	fraction := func(run string, index uint64, milli int) *model.Assignment {
		return &model.Assignment{Run: run, Epoch: gpu.Epoch{Incarnation: 1, Index: index}, Devices: []model.DeviceAllocation{{UUID: "GPU-1", Milli: milli}}}
	}
	var busy *DeviceBusyError
	var stale *StalePlacementError
	for _, step := range []struct {
		a       *model.Assignment
		refused any
	}{
		{fraction("a", 30, 300), nil},
		{fraction("b", 20, 700), nil}, // older, but both runs have only a share
		{fraction("b", 20, 700), nil}, // repeated
		{fraction("c", 40, 1), &busy},
		{fraction("whole-old", 25, 1000), &stale},
		{fraction("whole", 40, 1000), &busy},
	} {
		err := f.ReserveDevices(step.a)
		if step.refused == nil && err != nil || step.refused != nil && !errors.As(err, step.refused) {
			t.Errorf("%s: %v", step.a.Run, err)
		}
	}
	f.ReleaseDevices("a")
	f.ReleaseDevices("b")
	if err := f.ReserveDevices(fraction("whole", 40, 1000)); err != nil {
		t.Error(err)
	}
	f.ReleaseDevices("whole")
	if err := f.ReserveDevices(fraction("late share", 39, 100)); !errors.As(err, &stale) {
		t.Errorf("a share from before a whole run: %v", err)
	}
}

func TestDamagedFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "agent.json")
	if err := os.WriteFile(path, []byte(`{"cluster": "c`), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(path); err == nil || !strings.Contains(err.Error(), path) {
		t.Errorf("error: %v", err)
	}
}

func TestGraceStartsOfThisBoot(t *testing.T) {
	path := filepath.Join(t.TempDir(), "agent.json")
	first, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	for run, boot := range map[string]string{"run-1": "boot-1", "run-0": "boot-0", "old": "boot-1"} {
		if err := first.SaveGraceStart(run, model.BootTimestamp{BootID: boot, BoottimeMS: 1500}); err != nil {
			t.Fatal(err)
		}
	}
	second, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	second.RetainRuns(func(run string) bool { return run != "old" })
	for run, want := range map[string]time.Duration{"run-1": 1500 * time.Millisecond, "run-0": 0, "old": 0, "never": 0} {
		if got := second.GraceStart(run, "boot-1"); got != want {
			t.Errorf("%s: its grace began at %s, want %s", run, got, want)
		}
	}
}

func TestLifecycles(t *testing.T) {
	path := t.TempDir() + "/agent.json"
	first, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	kept := Lifecycle{BootID: "boot-1", StartedMS: 5, LivedMS: 7, Lease: Deadline{8, 9}, Max: Deadline{10, 11}}
	if err := first.SaveLifecycle("run-1", kept); err != nil {
		t.Fatal(err)
	}
	if err := first.SaveLifetimes([]model.RunLifetime{{Run: "run-1", LivedMS: 6}, {Run: "other", LivedMS: 6}}); err != nil {
		t.Fatal(err)
	}
	second, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	if got := second.Lifecycle("run-1", "boot-1"); got != kept {
		t.Errorf("%+v", got)
	}
	if got := second.Lifecycle("run-1", "boot-2"); got != (Lifecycle{BootID: "boot-1", StartedMS: 5, LivedMS: 7}) {
		t.Errorf("in the next boot: %+v", got)
	}
	second.RetainRuns(func(string) bool { return false })
	if got := second.Lifecycle("run-1", "boot-1"); got != (Lifecycle{BootID: "boot-1"}) || len(second.data.Lifecycles) != 0 {
		t.Errorf("forgotten: %+v", got)
	}
}

func TestPortsAreReused(t *testing.T) {
	path := filepath.Join(t.TempDir(), "agent.json")
	f, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	running := map[string]bool{"b": true}
	allocate := func(instance string, taken ...string) int {
		t.Helper()
		a := &model.Assignment{Instance: instance, Spec: model.RunSpec{Ports: []model.Port{{Name: "page", Number: "80", Publish: true}}}}
		ports, err := f.AllocatePorts(a, PortRange{First: 30000, Last: 30002}, PortConflict{Taken: taken}, func(owner string) bool { return running[owner] })
		if errors.Is(err, ErrNoPorts) {
			return 0
		}
		if err != nil {
			t.Fatal(err)
		}
		return ports["page"]
	}
	for _, step := range []struct {
		instance string
		taken    []string
		want     int
	}{
		{"a", nil, 30000}, {"b", nil, 30001}, {"c", nil, 30002}, {"a", nil, 30000},
		{"d", nil, 30002},              // c started least recently, except b, which is running
		{"d", []string{"page"}, 30000}, // a's
	} {
		if got := allocate(step.instance, step.taken...); got != step.want {
			t.Errorf("%s got %d, want %d", step.instance, got, step.want)
		}
	}
	running = map[string]bool{"b": true, "d": true, "e": true}
	if got := allocate("e"); got != 30002 {
		t.Errorf("e got %d", got)
	}
	if got := allocate("f"); got != 0 {
		t.Errorf("f got %d while all are in use", got)
	}
	again, err := Open(path)
	if err != nil || again.data.Ports["e"].ByName["page"] != 30002 {
		t.Errorf("on disk: %v, %v", again.data.Ports, err)
	}
}

func TestFileGrows(t *testing.T) {
	for size, want := range map[int]int{minFileSize: minFileSize, minFileSize + 1: 2 * minFileSize} {
		path := filepath.Join(t.TempDir(), "agent.json")
		err := replaceFile(path, make([]byte, size), 0)
		if text, _ := os.ReadFile(path); err != nil || len(text) != want {
			t.Errorf("%d bytes are stored in %d: %v", size, len(text), err)
		}
	}
}

// bytesWritten returns how many bytes this thread has passed to write calls.
func bytesWritten(t *testing.T) int {
	t.Helper()
	counters, err := os.ReadFile("/proc/thread-self/io")
	if err != nil {
		t.Fatal(err)
	}

	var read, written int
	if _, err := fmt.Sscanf(string(counters), "rchar: %d\nwchar: %d", &read, &written); err != nil {
		t.Fatal(err)
	}
	return written
}

func TestSaveSkipsPadding(t *testing.T) {
	goruntime.LockOSThread()
	defer goruntime.UnlockOSThread()

	path := filepath.Join(t.TempDir(), "agent.json")
	f, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	save := func(length int) {
		t.Helper()
		bootID := strings.Repeat("b", length)
		if err := f.SaveLifecycle("run", Lifecycle{BootID: bootID}); err != nil {
			t.Fatal(err)
		}
		again, err := Open(path)
		if err != nil || again.data.Lifecycles["run"].BootID != bootID {
			t.Fatalf("a value of %d bytes can't be read back (%v)", length, err)
		}
	}

	// A shorter text must leave nothing of a longer one, even one from an earlier process.
	for _, length := range []int{9000, 10, 20, 5000, 2 * minFileSize, 30, 1, 7000, 8000} {
		save(length)
	}
	f, err = Open(path)
	if err != nil {
		t.Fatal(err)
	}
	save(10)
	save(10)

	before := bytesWritten(t)
	save(20)
	if written := bytesWritten(t) - before; written > 4096 {
		t.Errorf("saving a small checkpoint wrote %d bytes", written)
	}
}
