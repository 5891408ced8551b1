package scheduler_test

import (
	"fmt"

	"berth/gpu"
	"berth/gpu/gputest"
	"berth/model"
)

// slicedNode adds a node with one GPU that an operator has split into MIG slices, or changes the slices of such a node.
func (s *scene) slicedNode(name string, profiles ...string) {
	s.t.Helper()
	if s.View().Node(name) == nil {
		s.node(name, 0)
	}

	inventory, err := gputest.New("NVIDIA A100-SXM4-80GB", 1).Inventory(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	parent := inventory.Devices[0]
	parent.UUID = name + "-0"
	parent.Unusable = "MIG is enabled"

	inventory.Devices = []gpu.Info{parent}
	for i, profile := range profiles {
		slice := gputest.NewSlice(parent, fmt.Sprintf("MIG-%s-%d", name, i), profile)
		slice.Index = i
		inventory.Devices = append(inventory.Devices, slice)
	}

	s.report(name, model.Report{Devices: &inventory})
	s.settle()
}
