package scheduler

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"berth/gpu"
	"berth/internal/words"
	"berth/scheduler/mig"
	"berth/scheduler/score"
	"berth/state"
	"berth/state/fit"
)

// MIG divides a GPU into slices, and a profile is a size of slice. If no free slice fits a run, the scheduler orders a
// node to make one. The node reports the slice as a new device, and a later round (pass over the queue) places the run on
// this device.

// makeSlice orders a new MIG slice for a run that fits nowhere now. The run waits until the slice exists. ok is false
// if the run doesn't accept a new slice, or if no GPU has room; options then has the GPUs that may have room after
// other runs have ended.
func (r *round) makeSlice(d *demand) (decision Decision, options []sliceOption, ok bool) {
	options, ordered, failure := r.findSliceOptions(d)
	if ordered != nil {
		return r.awaitSlice(d, ordered.host, ordered.sliceKind), nil, true
	}
	if on, start := chooseSlice(options, r.scores.Mix); on != nil {
		return r.orderSlice(d, on, start), nil, true
	}
	if failure != "" {
		return Decision{Run: d.request.Run, Reason: &Reason{Code: CodeWaitingForSlice, Message: failure}}, nil, true
	}
	if reason := explainReservedRoom(options); reason != nil {
		return Decision{Run: d.request.Run, Reason: reason}, nil, true
	}
	return decision, options, false
}

// sliceRetryInterval is how long the scheduler orders no MIG slice on a GPU after the node has failed to create a slice
// there.
const sliceRetryInterval = 5 * time.Minute

// sliceTimeout is how long runs wait for a slice that a node makes. Then they get a slice on another GPU: a node
// that doesn't carry out its orders must not keep runs from the other nodes.
const sliceTimeout = 2 * time.Minute

// sliceKind is a kind of MIG slice that a node can make on a GPU.
type sliceKind struct {
	gpu     int // index of the GPU
	profile *gpu.MIGProfile
	info    gpu.Info // of the slice
}

func sliceKindsOf(devices []gpu.Device) (kinds []sliceKind) {
	for i := range devices {
		if devices[i].Unaccepted {
			continue
		}
		for j := range devices[i].MIGProfiles {
			p := &devices[i].MIGProfiles[j]
			kinds = append(kinds, sliceKind{i, p, devices[i].NewSlice(p)})
		}
	}
	return kinds
}

// findNewSlices sets whether the node can make a slice of the requested kind when a GPU has room.
func (c *candidate) findNewSlices() {
	for _, k := range c.host.sliceKinds {
		switch {
		case !c.demand.matches(&k.info):
		case c.host.node.Devices[k.gpu].Missing:
			c.missing = max(c.missing, 1)
		default:
			c.offersNewSlice, c.matching = true, max(c.matching, 1)
		}
	}
}

// canMakeSlices reports whether the host has a working GPU on which it can create slices of the requested kind.
func (c *candidate) canMakeSlices() bool {
	return slices.ContainsFunc(c.host.sliceKinds, func(k sliceKind) bool {
		// DeviceUnusable is ignored, because a GPU in MIG mode is always unusable as a whole.
		return c.demand.matches(&k.info) && c.host.devices[k.gpu].status&^fit.DeviceUnusable == 0
	})
}

// sliceOption is a kind of slice on a GPU that may have room for the slice.
type sliceOption struct {
	sliceKind
	host   *host
	layout fit.MIGLayout
}

// withReservedRooms returns a layout of the GPU in which the space that is kept for the slices of other waiting runs
// counts as taken.
func (o *sliceOption) withReservedRooms(l gpu.MIGLayout) gpu.MIGLayout {
	l.Slices = append(slices.Clip(l.Slices), o.host.devices[o.gpu].reserved...)
	return l
}

// newOrder returns the decision that the node makes the slice for a run. start is the position of the slice in the memory
// of the GPU.
func (o *sliceOption) newOrder(d *demand, start int) Decision {
	slice := &state.NewSlice{GPU: o.host.node.Devices[o.gpu].UUID, Profile: o.profile.Name, Start: start}
	return Decision{Run: d.request.Run, Preparation: state.Suggestion{Kind: state.SuggestMakeSlice, Node: o.host.node.ID, Slice: slice}}
}

// findSliceOptions returns the GPUs on which a slice for a run may be made, now or after other runs have ended. If a node
// is making such a slice already, findSliceOptions returns only this GPU, in the result named ordered. failure says why a
// GPU gets no order now; empty: no GPU is left out for this reason.
func (r *round) findSliceOptions(d *demand) (options []sliceOption, ordered *sliceOption, failure string) {
	if !d.acceptsNewSlice {
		return nil, nil, ""
	}
	for i := range r.hosts {
		h := &r.hosts[i]
		if len(h.sliceKinds) == 0 || h.check(d) != 0 || !d.acceptsNode(h) {
			continue
		}
		for _, kind := range h.sliceKinds {
			if h.devices[kind.gpu].getsSlice || !d.matches(&kind.info) {
				continue
			}
			parent := &h.node.Devices[kind.gpu]
			if text := r.explainSliceFailure(parent.SliceOrder, h.deviceName(kind.gpu)); text != "" {
				failure = text
			} else if order := parent.SliceOrder; order.IsPending() && order.Profile == kind.profile.Name {
				return nil, &sliceOption{sliceKind: kind, host: h}, ""
			} else if layout, ok := fit.NewMIGLayout(parent, h.devices[kind.gpu].status, h.slicesOf(kind.gpu)); ok {
				options = append(options, sliceOption{kind, h, layout})
			}
		}
	}
	return options, nil, failure
}

// explainSliceFailure returns why a GPU gets no new order now after an earlier order, which may be nil; empty: the
// GPU may get a new order, or the node is still making the slice.
func (r *round) explainSliceFailure(order *gpu.SliceOrder, name string) string {
	switch {
	case order.IsPending() && !r.now.Before(order.Ordered.Add(sliceTimeout)):
		return fmt.Sprintf("waiting for a %s slice on %s: requested at %s, but not created yet", order.Profile, name, words.Time(order.Ordered))
	case order != nil && !order.IsPending() && r.now.Before(order.Failed.Add(sliceRetryInterval)):
		return fmt.Sprintf("failed to create a %s slice on %s (retrying at %s): %s",
			order.Profile, name, words.Time(order.Failed.Add(sliceRetryInterval)), order.Message)
	}
	return ""
}

// chooseSlice chooses the GPU and the start of the smallest possible slice; nil: no GPU has room.
func chooseSlice(options []sliceOption, mix *score.Mix) (on *sliceOption, start int) {
	slices.SortStableFunc(options, func(a, b sliceOption) int { return compareProfiles(a.profile, b.profile) })
	for len(options) > 0 {
		profile := options[0].profile.Name
		n := slices.IndexFunc(options, func(o sliceOption) bool { return o.profile.Name != profile })
		if n < 0 {
			n = len(options)
		}
		if i, start, ok := placeSlice(options[:n], profile, mix); ok {
			return &options[i], start
		}
		options = options[n:]
	}
	return nil, 0
}

// compareProfiles sorts the smallest profile first.
func compareProfiles(a, b *gpu.MIGProfile) int {
	return cmp.Or(cmp.Compare(a.Compute, b.Compute), cmp.Compare(a.Size, b.Size), cmp.Compare(a.Name, b.Name))
}

// slicesOf returns the existing slices of a GPU.
func (h *host) slicesOf(parent int) (existing []fit.Slice) {
	for i := range h.devices {
		if d := &h.devices[i]; d.parent == parent {
			existing = append(existing, fit.Slice{Info: &h.node.Devices[i].Info, IsUnused: d.isUsable() && d.heldMilli == 0})
		}
	}
	return existing
}

// placeSlice chooses the GPU and the start of a new slice. Unused slices are only removed if no GPU has room beside
// them.
func placeSlice(options []sliceOption, profile string, mix *score.Mix) (on, start int, ok bool) {
	all, used := make([]gpu.MIGLayout, len(options)), make([]gpu.MIGLayout, len(options))
	for i := range options {
		o := &options[i]
		all[i], used[i] = o.withReservedRooms(o.layout.MIGLayout), o.withReservedRooms(o.layout.InUse())
	}
	mix = cmp.Or(mix, &score.Mix{})
	for _, layouts := range [][]gpu.MIGLayout{all, used} {
		if on, slice, ok := mig.PlaceSlice(layouts, profile, mix); ok {
			return on, slice.Start, true
		}
	}
	return 0, 0, false
}

// orderSlice returns the decision to make a slice. If the run would exceed a limit there, no slice is made.
func (r *round) orderSlice(d *demand, on *sliceOption, start int) Decision {
	h, order := on.host, r.admit(on.newOrder(d, start))
	if order.Reason != nil {
		return order
	}
	remove, _ := on.layout.PlanRemoval(on.profile.Name, start)
	r.changeHost(h.index, func(h *host) {
		for i := range h.devices {
			if slices.Contains(remove, h.node.Devices[i].UUID) {
				h.devices[i].status |= fit.DeviceRemoved
			}
		}
	})
	decision := r.awaitSlice(d, h, on.sliceKind)
	decision.Preparation = order.Preparation
	return decision
}

// awaitSlice returns the decision that a run waits for a slice that the node makes. No other run of the round waits
// for the same slice, or gets the CPU and memory of the run.
func (r *round) awaitSlice(d *demand, h *host, kind sliceKind) Decision {
	r.changeHost(h.index, func(h *host) {
		h.devices[kind.gpu].getsSlice = true
		h.allocate(d, nil)
	})
	return Decision{Run: d.request.Run, HasReservedPlace: true, Reason: &Reason{Code: CodeWaitingForSlice,
		Message: fmt.Sprintf("creating a %s slice on %s", kind.profile.Name, h.deviceName(kind.gpu))}}
}
