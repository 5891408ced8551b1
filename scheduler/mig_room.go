package scheduler

import (
	"cmp"
	"fmt"
	"slices"

	"berth/gpu"
	"berth/internal/words"
	"berth/scheduler/mig"
	"berth/state/fit"
)

// sliceRoom is the part of a host that is reserved for a new MIG slice: a position on a GPU, and the cores, memory and
// storage of the waiting run. The slice can be made when the runs on the overlapping slices have ended.
type sliceRoom struct {
	gpu      int
	place    gpu.MIGSlice
	adds     fit.Capacity // of the run
	overlaps []int        // indexes of the existing slices in the way
	blocked  []int        // overlapping slices without a run; hold marks them as removed, so no run gets them
}

// reserveSlice reserves a MIG placement for a slice for which no GPU has room now. Otherwise runs with smaller slices
// would take all room that becomes free, and the run would wait forever. In later rounds (passes over the queue), the
// run comes before runs without a reserved place. ok is false if nothing can be reserved.
func (r *round) reserveSlice(d *demand, options []sliceOption) (decision Decision, ok bool) {
	if len(options) == 0 || len(r.sliceRooms) >= maxReservedPlaces(len(r.hosts)) {
		return decision, false
	}
	best := r.findNextPlacement(options, d.request)
	// Reserved room stays idle, so it is reserved only if all runs in the way are expected to end soon.
	if !allEndSoon(best.blockers, d.request, r.now) {
		return decision, false
	}
	h, profile := best.host, best.profile
	// If a limit or a budget forbids the run, return that reason and reserve nothing.
	if order := r.admit(best.newOrder(d, best.start)); order.Reason != nil {
		return order, true
	}
	res := &reservedPlace{request: d.request, hostIndex: h.index, earliest: &earliestStart{start: lastEnd(best.blockers), blockers: best.blockers},
		room: &sliceRoom{gpu: best.gpu, place: gpu.MIGSlice{Profile: profile, Start: best.start}, overlaps: best.overlaps, adds: d.addsTo(h)}}
	r.impose(res)
	// If the user's own runs are in the way, the room is reserved only against the other runs of this user.
	goesFirst := r.markOwnPlace(d.request.User, res)
	return Decision{Run: d.request.Run, HasReservedPlace: goesFirst, Reason: &Reason{Code: CodeWaitingForGPU,
		Message: fmt.Sprintf("waiting for a %s slice: %s is reserved for this run, but %s must be freed first",
			profile.Name, h.deviceName(best.gpu), words.Count(best.inUse, "slice"))}}, true
}

// slicePlacement is a place on a GPU for a MIG slice that a run waits for.
type slicePlacement struct {
	*sliceOption
	start    int           // first memory slice
	inUse    int           // number of overlapping slices that runs hold
	blockers []*allocation // runs that hold these slices
	overlaps []int         // indexes of all existing slices that overlap, also of unused slices
}

// explainReservedRoom says that a run's slice would fit on a GPU, but the room is reserved for another run; nil: other
// slices are in the way everywhere.
func explainReservedRoom(options []sliceOption) *Reason {
	for i := range options {
		o := &options[i]
		used := o.layout.InUse()
		for range mig.PossiblePlacements(&used, o.profile.Name) {
			return &Reason{Code: CodeWaitingForTurn, Message: fmt.Sprintf("waiting in line: space for a %s slice on %s is reserved for an earlier run",
				o.profile.Name, o.host.deviceName(o.gpu))}
		}
	}
	return nil
}

// findNextPlacement returns the placement that will probably be free first: the placement with the fewest runs in the
// way that won't end soon, and then with the fewest slices in use.
func (r *round) findNextPlacement(options []sliceOption, request *Request) slicePlacement {
	var places []slicePlacement
	for i := range options {
		o := &options[i]
		used := o.withReservedRooms(o.layout.InUse())
		for _, start := range o.profile.Starts {
			slice := gpu.MIGSlice{Profile: o.profile, Start: start}
			inUse := o.conflictsIn(&used, slice)
			p := slicePlacement{sliceOption: o, start: start, inUse: len(used.Conflicts(slice)), overlaps: o.conflictsIn(&o.layout.MIGLayout, slice)}
			allocations := r.forecastOf(o.host).allocations
			for j := range allocations {
				if slices.ContainsFunc(allocations[j].devices, func(d heldDevice) bool { return slices.Contains(inUse, d.index) }) {
					p.blockers = append(p.blockers, &allocations[j])
				}
			}
			places = append(places, p)
		}
	}
	return slices.MinFunc(places, func(a, b slicePlacement) int {
		return cmp.Or(cmp.Compare(r.countLasting(a.blockers, request), r.countLasting(b.blockers, request)),
			cmp.Compare(a.inUse, b.inUse), compareProfiles(a.profile, b.profile))
	})
}

// conflictsIn returns the indexes of the host's devices that are slices of a layout and in the way of a new slice.
func (o *sliceOption) conflictsIn(layout *gpu.MIGLayout, slice gpu.MIGSlice) (devices []int) {
	for _, i := range layout.Conflicts(slice) {
		if at := slices.IndexFunc(o.host.node.Devices, func(d gpu.Device) bool { return d.UUID == layout.Slices[i].UUID }); at >= 0 {
			devices = append(devices, at)
		}
	}
	return devices
}

// hold keeps other runs off the room, and off the unused slices in the way.
func (s *sliceRoom) hold(h *host) {
	h.free = h.free.Minus(s.adds)
	h.devices[s.gpu].reserved = append(slices.Clip(h.devices[s.gpu].reserved), s.place)
	s.blocked = nil
	for _, i := range s.overlaps {
		if d := &h.devices[i]; d.heldMilli == 0 && d.isUsable() {
			d.status |= fit.DeviceRemoved
			s.blocked = append(s.blocked, i)
		}
	}
}

// release undoes hold.
func (s *sliceRoom) release(h *host) {
	h.free = h.free.Plus(s.adds)
	h.devices[s.gpu].reserved = slices.DeleteFunc(slices.Clone(h.devices[s.gpu].reserved), func(p gpu.MIGSlice) bool { return p == s.place })
	for _, i := range s.blocked {
		h.devices[i].status &^= fit.DeviceRemoved
	}
}
