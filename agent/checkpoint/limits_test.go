package checkpoint

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"berth/model"
)

func TestPortsAtTheEndsOfTheRange(t *testing.T) {
	f, err := Open(filepath.Join(t.TempDir(), "agent.json"))
	if err != nil {
		t.Fatal(err)
	}
	allocate := func(instance string, first, last int) int {
		t.Helper()
		a := &model.Assignment{Instance: instance, Spec: model.RunSpec{Ports: []model.Port{{Name: "page", Number: "80", Publish: true}}}}
		ports, err := f.AllocatePorts(a, PortRange{First: first, Last: last}, PortConflict{}, func(string) bool { return true })
		if err != nil {
			t.Fatal(err)
		}
		return ports["page"]
	}
	for _, step := range []struct {
		instance    string
		first, last int
		want        int
	}{
		{"a", 100, 101, 100}, {"b", 100, 101, 101},
		{"b", 100, 101, 101}, // the last port is kept
		{"b", 100, 100 + 2, 101}, {"a", 100, 102, 100},
		{"c", 100, 102, 102},
		{"b", 102, 104, 103}, // 101 is below the new range
		{"c", 99, 101, 99},   // 102 is above the new range
	} {
		if got := allocate(step.instance, step.first, step.last); got != step.want {
			t.Errorf("%s in %d to %d: %d, want %d", step.instance, step.first, step.last, got, step.want)
		}
	}
}

func TestReleasedDevice(t *testing.T) {
	f, err := Open(filepath.Join(t.TempDir(), "agent.json"))
	if err != nil {
		t.Fatal(err)
	}
	f.AdoptDevices("run-1", []model.DeviceAllocation{{UUID: "GPU-1", Milli: 1}})
	if !f.IsDeviceHeld("GPU-1") {
		t.Error("adopted, but not held")
	}
	f.ReleaseDevices("run-1")
	if f.IsDeviceHeld("GPU-1") {
		t.Error("released, but held")
	}
}

func TestEarlierDeadline(t *testing.T) {
	for _, test := range []struct {
		lease, max int64
		reason     string
	}{
		{0, 0, ""}, {9, 0, model.ReasonLeaseExpired}, {0, 9, model.ReasonMaxDuration},
		{9, 9, model.ReasonLeaseExpired}, {10, 9, model.ReasonMaxDuration},
	} {
		l := Lifecycle{Lease: Deadline{Kill: test.lease}, Max: Deadline{Kill: test.max}}
		if _, reason := l.Deadline(); reason != test.reason {
			t.Errorf("lease until %d, max_duration until %d: %q, want %q", test.lease, test.max, reason, test.reason)
		}
	}
}

// The first end of a run counts. A later end may only add details.
func TestSecondEnd(t *testing.T) {
	first := model.RunReport{Run: "r", Phase: model.PhaseFailed, Reason: "a"}
	for _, test := range []struct {
		phase    model.Phase
		reason   string
		isStored bool
	}{{model.PhaseFailed, "a", true}, {model.PhaseStopped, "a", false}, {model.PhaseFailed, "b", false}} {
		f, err := Open(filepath.Join(t.TempDir(), "agent.json"))
		if err == nil {
			err = errors.Join(f.SaveEnd(first), f.SaveEnd(model.RunReport{Run: "r", Phase: test.phase, Reason: test.reason, Message: "second"}))
		}
		if err != nil {
			t.Fatal(err)
		}
		if end := f.End("r"); (end.Message == "second") != test.isStored {
			t.Errorf("%+v: %+v", test, end)
		}
	}
}

func TestFileGrows(t *testing.T) {
	for size, want := range map[int]int{minFileSize: minFileSize, minFileSize + 1: 2 * minFileSize} {
		path := filepath.Join(t.TempDir(), "agent.json")
		err := replaceFile(path, make([]byte, size))
		if text, _ := os.ReadFile(path); err != nil || len(text) != want {
			t.Errorf("%d bytes are stored in %d: %v", size, len(text), err)
		}
	}
}

func TestLeastRecentInstanceLosesItsPort(t *testing.T) {
	d := data{Ports: map[string]hostPorts{}}
	for port := 1; port <= 50; port++ {
		d.Ports[strconv.Itoa(port)] = hostPorts{LastStart: uint64(port), ByName: map[string]int{"page": port}}
	}
	if port, err := d.pickPort("new", PortRange{First: 1, Last: 50}, func(owner string) bool { return owner == "1" }); port != 2 || err != nil {
		t.Errorf("port %d, %v; want 2", port, err)
	}
}
