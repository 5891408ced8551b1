package state

import (
	"fmt"
	"slices"

	"pgregory.net/rapid"

	"berth/gpu"
	"berth/gpu/gputest"
	"berth/model"
)

// slicedGPU is the GPU of host n2 on which the host makes MIG slices when runs ask for them.
var slicedGPU = func() gpu.Info {
	i := info("sliced", "")
	i.Model, i.Unusable = i.Type, "MIG is enabled"
	return i
}()

// migHost has the MIG slices of slicedGPU, and the outcome of the latest order.
type migHost struct {
	slices []gpu.Info
	done   gpu.Epoch
	err    string
}

// inventory returns the devices that the driver of a node lists.
func (m *modelRun) inventory(node string) *gpu.Inventory {
	host := hostOf(node)
	inventory := &gpu.Inventory{Devices: slices.Clone(hardware[host])}
	if host == "n2" {
		inventory.Devices = append(append(inventory.Devices, slicedGPU), m.mig.slices...)
		inventory.Sliceable = []gpu.SliceableGPU{{UUID: slicedGPU.UUID, Profiles: gputest.A100Profiles(), Order: m.mig.done, Error: m.mig.err}}
	}
	return inventory
}

// makeSlice carries out the order for slicedGPU. The driver refuses some orders.
func (m *modelRun) makeSlice(t *rapid.T, node string) {
	order, isOrdered := m.view().NodeOrders(node).SliceOrders[slicedGPU.UUID]
	if !isOrdered || order.Epoch == m.mig.done || rarely(t, "driver is slow") {
		return
	}
	m.mig.done, m.mig.err = order.Epoch, ""
	if rarely(t, "driver refuses") {
		m.mig.err = "in use by another client"
		return
	}
	m.mig.slices = slices.DeleteFunc(slices.Clone(m.mig.slices), func(s gpu.Info) bool { return slices.Contains(order.Remove, s.UUID) })
	layout := gpu.NewMIGLayout(gputest.A100Profiles())
	made := slicedGPU.NewSlice(layout.Profile(order.Profile))
	made.UUID, made.MIGStart = m.newID(t, "mig", nil), order.Start
	m.mig.slices = append(m.mig.slices, made)
}

// useSlice proposes a new or an existing slice for a waiting run, usually for a run that needs one GPU. Some proposals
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
	s := Suggestion{Node: node, Stamp: ptr(m.stamp(node))}
	if len(m.mig.slices) > 0 && coin.Draw(t, "existing slice") {
		s.Devices = []model.DeviceAllocation{{UUID: one(t, m.mig.slices, "slice").UUID, Milli: gpu.MilliPerDevice}}
	} else {
		profile := one(t, gputest.A100Profiles(), "profile")
		start := one(t, profile.Starts, "start")
		if rarely(t, "impossible start") {
			start++
		}
		s.Kind, s.Reason, s.Message, s.PlaceReserved = SuggestMakeSlice, reasonSlice, "a slice is made for the run", true
		s.Slice = &NewSlice{GPU: one(t, []string{slicedGPU.UUID, slicedGPU.UUID, slicedGPU.UUID, "a", "unknown"}, "gpu"), Profile: profile.Name, Start: start}
	}
	m.do(t, &PlaceRuns{Placements: []Placement{placement(m.view(), run, s)}}, m.caller(t, model.RoleSystem))
	if coin.Draw(t, "node is quick") {
		m.makeSlice(t, node)
		m.report(t, node, func(r *model.Report) { r.Devices = m.inventory(node) })
	}
}

// slicesKept checks I22.
func slicesKept(before, after View, cmd Command) error {
	for d := range after.Devices() {
		old := before.Device(d.UUID)
		if old != nil && old.SliceOrder.IsPending() && d.SliceOrder.IsPending() && old.SliceOrder.Epoch != d.SliceOrder.Epoch {
			return fmt.Errorf("I22: %s got a second order by %T", d.UUID, cmd)
		}
		if !d.SliceOrder.IsPending() {
			continue
		}
		for _, uuid := range d.SliceOrder.Remove {
			if s := after.Device(uuid); s != nil && len(s.Holders) > 0 {
				return fmt.Errorf("I22: slice %s is removed from %s, but %s holds the slice", uuid, d.UUID, s.Holders[0].Run)
			}
		}
	}
	return nil
}

// noteSlices counts what an entry did to MIG slices.
func (p paths) noteSlices(before, after View) {
	for old, d := range changes(before, after, devices) {
		if old == nil || d == nil {
			continue
		}
		p.count(d.SliceOrder.IsPending() && !old.SliceOrder.IsPending(), "slice ordered")
		p.count(d.SliceOrder.IsPending() && !old.SliceOrder.IsPending() && len(d.SliceOrder.Remove) > 0, "slice ordered in place of others")
		p.count(old.SliceOrder.IsPending() && d.SliceOrder == nil, "slice made")
		p.count(old.SliceOrder.IsPending() && d.SliceOrder != nil && !d.SliceOrder.IsPending(), "slice refused")
		p.count(d.Parent == slicedGPU.UUID && len(d.Holders) > len(old.Holders), "placed on a made slice")
	}
}
