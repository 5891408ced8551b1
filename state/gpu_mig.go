package state

import (
	"fmt"

	"berth/gpu"
	"berth/model"
	"berth/state/fit"
	"berth/state/memdb"
)

// NewSlice is a MIG slice that the scheduler wants on a GPU.
type NewSlice struct {
	GPU     string `cbor:"1,keyasint"` // UUID
	Profile string `cbor:"2,keyasint"`
	Start   int    `cbor:"3,keyasint"` // position in the GPU's memory, in the driver's placement units
}

// device returns the device that the slice will be; nil: the GPU doesn't exist or doesn't offer the profile.
func (s *NewSlice) device(in memdb.Reader) *gpu.Device {
	parent := devices.Get(in, "id", s.GPU)
	if parent == nil {
		return nil
	}
	layout := gpu.NewMIGLayout(parent.MIGProfiles)
	profile := layout.Profile(s.Profile)
	if profile == nil {
		return nil
	}
	return &gpu.Device{Info: parent.NewSlice(profile), Node: parent.Node}
}

const reasonSlice = "waiting_for_slice"

// orderSlice orders the node to make the MIG slice that the scheduler suggests, or returns why the node can't make it.
// Unused slices in the way are removed.
func (t deviceRules) orderSlice(run *model.Run, s *Suggestion) (reason, message string) {
	d, want := devices.Get(t, "id", s.Slice.GPU), s.Slice
	node := nodes.Get(t, "id", s.Node)
	if d == nil || node == nil || d.Node != s.Node {
		return "device_unknown", fmt.Sprintf("GPU %s not found on node %s", want.GPU, nodeName(t, s.Node))
	}
	// The status of a node or a device has a bit for each problem, so 0 means usable.
	if fit.NodeStatus(node) != 0 || !mayRunOn(t, run, node) {
		return reasonSlice, "node " + node.Name + " isn't accepting new runs"
	}
	var existing []fit.Slice
	for child := range devices.Scan(t, "parent", d.UUID) {
		existing = append(existing, fit.Slice{Info: &child.Info, IsUnused: fit.DeviceStatus(child) == 0 && len(child.Holders) == 0})
	}
	layout, ok := fit.NewMIGLayout(d, fit.DeviceStatus(d), existing)
	if !ok {
		return reasonSlice, "can't create a MIG slice on " + t.name(d) + " right now"
	}
	remove, ok := layout.PlanRemoval(want.Profile, want.Start)
	if !ok {
		return reasonSlice, fmt.Sprintf("%s has no room for a %s slice", t.name(d), want.Profile)
	}
	n := *d
	n.SliceOrder = &gpu.SliceOrder{Profile: want.Profile, Start: want.Start, Remove: remove, Ordered: t.at, Epoch: t.epoch()}
	t.put(&n)
	e := model.Event{Type: "device.slicing", Object: d.UUID, Node: d.Node, Message: fmt.Sprintf("creating a %s slice on %s", want.Profile, t.name(d))}
	if len(remove) > 0 {
		e.Message += " and removing unused slices: " + shortList(remove)
	}
	t.addEvent(e)
	return "", ""
}

// applySliceable stores which slices the node makes on a GPU, and the outcome of the pending order for a slice
// (SliceOrder). A node that makes no slices any more has dropped the order.
func (t deviceRules) applySliceable(d *gpu.Device, sliceable []gpu.SliceableGPU) {
	order := d.SliceOrder
	d.MIGProfiles, d.SliceOrder = nil, nil
	for i := range sliceable {
		s := &sliceable[i]
		if s.UUID != d.UUID {
			continue
		}
		d.MIGProfiles, d.SliceOrder = s.Profiles, order
		if !order.IsPending() || s.Order != order.Epoch {
			return
		}
		d.SliceOrder = nil
		if s.Error == "" {
			return
		}
		failed := *order
		failed.Failed, failed.Message, failed.Remove = t.at, s.Error, nil
		d.SliceOrder = &failed
		t.addEventOf("device.slice_failed", d, "driver_refused",
			fmt.Sprintf("failed to create a %s slice on %s: %s", order.Profile, t.name(d), s.Error))
	}
}
