package checkpoint

import (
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

func TestLeastRecentInstanceLosesItsPort(t *testing.T) {
	d := data{Ports: map[string]hostPorts{}}
	for port := 1; port <= 50; port++ {
		d.Ports[strconv.Itoa(port)] = hostPorts{LastStart: uint64(port), ByName: map[string]int{"page": port}}
	}
	if port, err := d.pickPort("new", PortRange{First: 1, Last: 50}, func(owner string) bool { return owner == "1" }); port != 2 || err != nil {
		t.Errorf("port %d, %v; want 2", port, err)
	}
}

func TestRunsWithoutGPUsLeavePortsFree(t *testing.T) {
	f, err := Open(filepath.Join(t.TempDir(), "agent.json"))
	if err != nil {
		t.Fatal(err)
	}
	for i := range 11 {
		a := &model.Assignment{Instance: strconv.Itoa(i), Spec: model.RunSpec{Ports: []model.Port{{Name: "page", Number: "80", Publish: true}}}}
		a.Resources.GPUCount = i / 10
		if _, err := f.AllocatePorts(a, PortRange{First: 100, Last: 109}, PortConflict{}, func(string) bool { return true }); (err != nil) != (i == 9) {
			t.Errorf("run %d with %d GPUs: %v", i, a.Resources.GPUCount, err)
		}
	}
}
