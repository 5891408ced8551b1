package scheduler_test

import (
	"errors"
	"fmt"
	"strings"

	"berth/gpu"
	"berth/gpu/gputest"
	"berth/model"
)

// slicedNode adds a node that makes MIG slices on its GPUs.
func (s *scene) slicedNode(name string, gpus int) {
	s.t.Helper()
	driver := gputest.New("NVIDIA A100-SXM4-80GB", gpus)
	inventory, err := driver.Inventory(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	for i := range inventory.Devices {
		inventory.Devices[i].UUID = fmt.Sprintf("%s-%d", name, i)
	}
	driver.Set(inventory)
	driver.EnableMIG()
	if s.drivers == nil {
		s.drivers = map[string]*gputest.Fake{}
	}
	s.drivers[name] = driver
	s.node(name, 0)
	s.carryOut(name, "")
}

// carryOut lets a node carry out its orders for MIG slices, as its agent does; refusal is the error of the driver.
// The result has the slices of the node.
func (s *scene) carryOut(name, refusal string) string {
	s.t.Helper()
	driver := s.drivers[name]
	driver.FailSlices(nil)
	if refusal != "" {
		driver.FailSlices(errors.New(refusal))
	}
	done := map[string]gpu.SliceableGPU{}
	for uuid, order := range s.View().NodeOrders(name).SliceOrders {
		result := gpu.SliceableGPU{Order: order.Epoch}
		if err := driver.MakeSlice(s.t.Context(), uuid, order); err != nil {
			result.Error = err.Error()
		}
		done[uuid] = result
	}
	inventory, err := driver.Inventory(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	for i := range inventory.Sliceable {
		g := &inventory.Sliceable[i]
		g.Order, g.Error = done[g.UUID].Order, done[g.UUID].Error
	}
	s.report(name, model.Report{Devices: &inventory})
	s.settle()
	var slices []string
	for _, d := range inventory.Devices {
		if d.Parent != "" {
			slices = append(slices, fmt.Sprintf("%s:%s@%d", d.Parent, d.Profile, d.MIGStart))
		}
	}
	return name + " has " + strings.Join(slices, " ") + "\n"
}
