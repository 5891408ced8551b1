package fit

import (
	"testing"

	"berth/gpu"
)

// TestImpossibleNumberOfSlices checks that a node can't slow down the scheduler with very many slices on one GPU.
func TestImpossibleNumberOfSlices(t *testing.T) {
	d := &gpu.Device{MIGProfiles: []gpu.MIGProfile{{Name: "1g.10gb", Compute: 1, Instances: 7, Size: 1, Starts: []int{0}}}}
	slice := Slice{Info: &gpu.Info{Profile: "1g.10gb"}}
	var existing []Slice
	for range gpu.MaxMIGSlices {
		existing = append(existing, slice)
	}
	if _, ok := NewMIGLayout(d, 0, existing); !ok {
		t.Error("a possible number of slices is refused")
	}
	if _, ok := NewMIGLayout(d, 0, append(existing, slice)); ok {
		t.Error("an impossible number of slices is accepted")
	}
}

// No slice is made on a GPU that a run holds, beside an unknown slice, or with an unknown profile.
func TestRefusedSlices(t *testing.T) {
	d := &gpu.Device{MIGProfiles: []gpu.MIGProfile{{Name: "1g.10gb", Compute: 1, Instances: 7, Size: 1, Starts: []int{0}}}}
	layout, _ := NewMIGLayout(d, 0, nil)
	if _, ok := layout.PlanRemoval("unknown", 0); ok {
		t.Error("a slice with an unknown profile can be made")
	}
	if _, ok := NewMIGLayout(d, 0, []Slice{{Info: &gpu.Info{Profile: "unknown"}}}); ok {
		t.Error("a slice can be made beside a slice of unknown size")
	}
	d.Holders = []gpu.Holder{{Run: "r"}}
	if _, ok := NewMIGLayout(d, 0, nil); ok {
		t.Error("a slice can be made on a GPU that a run holds")
	}
}
