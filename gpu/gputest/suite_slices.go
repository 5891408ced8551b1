package gputest

import (
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"berth/gpu"
)

// starts has the first memory slices of the MIG slices of a GPU, by profile.
type starts map[string][]int

func readSlices(t *testing.T, s gpu.Driver, parent string) starts {
	t.Helper()
	inventory, found := readInventory(t, s), starts{}
	for _, problem := range Problems(inventory) {
		t.Error(problem)
	}
	for _, d := range inventory.Devices {
		if d.Parent == parent {
			found[d.Profile] = append(found[d.Profile], d.MIGStart)
			slices.Sort(found[d.Profile])
		}
	}
	return found
}

// SlicerSuite tests the contract of gpu.Driver.MakeSlice. open must return a driver of the same host each time; the suite
// closes it. The first GPU must be an A100 with 80 GB, in MIG mode and without slices.
func SlicerSuite(t *testing.T, open func(t *testing.T) gpu.Driver) {
	t.Helper()
	s := open(t)
	defer closeReader(t, s)
	host := readInventory(t, s)
	parent := host.Devices[0]
	if len(host.Sliceable) == 0 || host.Sliceable[0].UUID != parent.UUID || parent.Unusable == "" {
		t.Fatalf("the first GPU isn't sliceable: %+v", host)
	}
	for _, step := range []struct {
		name    string
		gpu     string
		profile string
		start   int
		remove  string // profile of the slices to remove
		isError bool
		want    starts
	}{
		{"the first slice", parent.UUID, "3g.40gb", 4, "", false, starts{"3g.40gb": {4}}},
		{"repeated request", parent.UUID, "3g.40gb", 4, "3g.40gb", false, starts{"3g.40gb": {4}}},
		{"next to another slice", parent.UUID, "1g.10gb", 2, "", false, starts{"3g.40gb": {4}, "1g.10gb": {2}}},
		{"overlapping another slice", parent.UUID, "3g.40gb", 0, "", true, starts{"3g.40gb": {4}, "1g.10gb": {2}}},
		{"an unknown profile", parent.UUID, "9g.90gb", 0, "1g.10gb", true, starts{"3g.40gb": {4}, "1g.10gb": {2}}},
		{"an unknown GPU", "GPU-x", "1g.10gb", 0, "", true, starts{"3g.40gb": {4}, "1g.10gb": {2}}},
		{"after removing one slice", parent.UUID, "3g.40gb", 0, "1g.10gb", false, starts{"3g.40gb": {0, 4}}},
		{"after removing all slices", parent.UUID, "7g.80gb", 0, "3g.40gb", false, starts{"7g.80gb": {0}}},
	} {
		order := gpu.SliceOrder{Profile: step.profile, Start: step.start, Remove: []string{"MIG-removed-before"}}
		for _, d := range readInventory(t, s).Devices {
			if d.Profile != "" && d.Profile == step.remove {
				order.Remove = append(order.Remove, d.UUID)
			}
		}
		if err := s.MakeSlice(t.Context(), step.gpu, order); (err != nil) != step.isError {
			t.Errorf("%s: error %v", step.name, err)
		}
		if diff := cmp.Diff(step.want, readSlices(t, s, parent.UUID)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", step.name, diff)
		}
	}
	other := open(t)
	defer closeReader(t, other)
	if diff := cmp.Diff(readSlices(t, s, parent.UUID), readSlices(t, other, parent.UUID)); diff != "" {
		t.Errorf("second reader returned different slices (-first +second):\n%s", diff)
	}
}
