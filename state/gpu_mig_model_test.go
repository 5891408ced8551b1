package state

import (
	"slices"

	"pgregory.net/rapid"

	"berth/gpu"
	"berth/gpu/gputest"
	"berth/model"
)

// slicedGPU is the GPU of host n2 on which an operator creates and destroys MIG slices.
var slicedGPU = func() gpu.Info {
	i := info("sliced", "")
	i.Model, i.Unusable = i.Type, "MIG is enabled"
	return i
}()

// inventory returns the devices that the driver of a node lists.
func (m *modelRun) inventory(node string) *gpu.Inventory {
	host := hostOf(node)
	inventory := &gpu.Inventory{Devices: slices.Clone(hardware[host])}
	if host == "n2" {
		inventory.Devices = append(append(inventory.Devices, slicedGPU), m.migSlices...)
	}
	return inventory
}

// replaceSlice creates a slice on slicedGPU. It first destroys the oldest slice if the GPU is full, even if a run holds it.
func (m *modelRun) replaceSlice(t *rapid.T) {
	const maxSlices = 2
	if len(m.migSlices) == maxSlices {
		m.migSlices = m.migSlices[1:]
	}

	profile := one(t, []string{"1g.10gb", "3g.40gb"}, "profile")
	m.migSlices = append(m.migSlices, gputest.NewSlice(slicedGPU, m.newID(t, "mig", nil), profile))
}

// useSlice proposes a slice for a waiting run, usually for a run that needs one GPU. Some proposals
// are impossible.
func (m *modelRun) useSlice(t *rapid.T, waiting []string) {
	fitting := slices.DeleteFunc(slices.Clone(waiting), func(id string) bool {
		r := m.view().Run(id)
		return r == nil || r.Resources.GPUCount != 1 || r.Resources.MilliPerGPU() != gpu.MilliPerDevice || r.Group != ""
	})
	run := oneOf(t, waiting)
	if len(fitting) > 0 && !rarely(t, "any run") {
		run = oneOf(t, fitting)
	}
	node := m.nodes[slices.IndexFunc(m.nodes, func(id string) bool { return hostOf(id) == "n2" })]
	if len(m.migSlices) == 0 || coin.Draw(t, "new slice") {
		m.replaceSlice(t)
		m.report(t, node, func(r *model.Report) { r.Devices = m.inventory(node) })
	}

	s := Suggestion{Node: node, Stamp: ptr(m.stamp(node))}
	s.Devices = []model.DeviceAllocation{{UUID: one(t, m.migSlices, "slice").UUID, Milli: gpu.MilliPerDevice}}
	m.do(t, &PlaceRuns{Placements: []Placement{placement(m.view(), run, s)}}, m.caller(t, model.RoleSystem))
}

// noteSlices counts what an entry did to MIG slices.
func (p paths) noteSlices(before, after View) {
	for old, d := range changes(before, after, devices) {
		if old == nil || old.Parent != slicedGPU.UUID {
			continue
		}
		p.count(d == nil || d.Missing && !old.Missing, "slice destroyed")
		p.count(d != nil && len(d.Holders) > len(old.Holders), "placed on a slice")
	}
}
