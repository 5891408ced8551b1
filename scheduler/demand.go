package scheduler

import (
	"berth/gpu"
	"berth/model"
	"berth/state/fit"
)

// demand is a request, prepared for the comparison with many nodes.
type demand struct {
	request     *Request
	count       int                   // number of devices
	milli       int                   // thousandths of each device
	matchCache  map[fit.Hardware]bool // result of matches, by hardware
	hasLast     bool                  // lastKind and lastMatches have the last result of matches
	lastKind    fit.Hardware
	lastMatches bool
	lastPart    fit.GPUPart // lastPart and lastGrant have the last result of grant
	lastGrant   *model.Resources
	freeDevices []int     // buffer of candidateOn
	sizeFixed   bool      // the cores and the memory are the same on all nodes
	isMultiGPU  bool      // the run has several GPUs, or is a rank of a gang
	avoids      avoidance // nodes or GPUs that the current search skips, because runs have failed there
	ignoresRule bool      // only for explanations: the run may use all nodes, whatever Request.Nodes says
}

func newDemand(request *Request) *demand {
	r := &request.Resources
	d := &demand{request: request, count: r.GPUCount, milli: r.MilliPerGPU(), matchCache: map[fit.Hardware]bool{}}
	if r.IsShared() {
		d.count = max(1, d.count)
	}
	d.sizeFixed = r.CPUMilli != 0 && r.MemoryMiB != 0
	d.isMultiGPU = fit.IsMultiGPU(r, request.IsGangRank)
	return d
}

func (d *demand) wantsWholeDevices() bool { return d.milli == gpu.MilliPerDevice }

// matches reports whether a device is of the requested kind.
func (d *demand) matches(info *gpu.Info) bool {
	k := fit.HardwareOf(info)
	if d.hasLast && k == d.lastKind { // most devices of a node are equal
		return d.lastMatches
	}

	match, known := d.matchCache[k]
	if !known {
		match = fit.CheckHardware(info, &d.request.Resources) == 0
		d.matchCache[k] = match
	}

	d.hasLast = true
	d.lastKind = k
	d.lastMatches = match
	return match
}

// candidate is a node, with everything that decides whether a demand fits there.
type candidate struct {
	node           *nodeState
	demand         *demand
	problems       fit.Problems // of the node, without the problems of its GPUs
	matching       int          // number of devices of the requested kind, including busy and broken devices
	missing        int          // number of GPUs of the requested kind that the driver doesn't list; MIG slices don't count
	multiGPUFaults int          // number of matching devices for which hasMultiGPUFault is true
	freeDevices    []int        // indexes of devices with enough room; valid until the next call of candidateOn
	// unusableReason is the reason of a device of the requested kind that is there but can't be
	// used; empty: there is none.
	unusableReason string
}

// candidateOn checks a node, and counts its devices for the demand. The filters (node_filter.go) judge the result.
func (d *demand) candidateOn(n *nodeState) candidate {
	c := candidate{node: n, demand: d, problems: n.check(d) | d.checkFailures(n)}
	if d.count == 0 {
		return c
	}

	d.freeDevices = d.freeDevices[:0]
	for i := range n.devices {
		info := &n.info.Devices[i]
		// An unaccepted device is new or changed, and gets no runs until a cluster admin accepts it.
		if info.Unaccepted || !d.matches(&info.Info) {
			continue
		}

		if info.Missing {
			if info.Parent == "" && (!n.hasSlices || !c.hasMatchingSlice(i, false)) {
				c.missing++
			}
			continue
		}
		if info.Unusable != "" {
			c.unusableReason = info.Unusable
			continue
		}

		if !n.hasSlices || !c.hasMatchingSlice(i, false) {
			c.matching++
			c.multiGPUFaults += boolToInt(d.hasMultiGPUFault(n, i))
		}

		if d.hasRoomOn(n, i) && (!n.hasSlices || !c.hasMatchingSlice(i, true)) {
			d.freeDevices = append(d.freeDevices, i)
		}
	}

	c.freeDevices = d.freeDevices
	return c
}

// fitsOn reports whether the run fits on a node now.
func (d *demand) fitsOn(n *nodeState) bool { return firstFailedFilter(d.candidateOn(n)) == nil }

// hasRoomOn reports whether the run can have device i of a node now.
func (d *demand) hasRoomOn(n *nodeState, i int) bool {
	switch {
	case !n.hasRoom(i, d.milli),
		d.avoids != avoidNothing && d.haveRunsFailedOnGPU(n, i),
		n.devices[i].faulty && !n.info.OnFault.AcceptsFaults(d.request.OnFault),
		d.hasMultiGPUFault(n, i):
		return false
	}
	return n.calendar.allowsGPU(d, n.info.Devices[i].UUID)
}

// hasMultiGPUFault reports whether device i of a node takes only runs with one GPU, while the run uses several GPUs.
func (d *demand) hasMultiGPUFault(n *nodeState, i int) bool {
	return d.isMultiGPU && n.info.Devices[i].IsSingleGPUOnly() && !n.info.OnFault.AcceptsFaults(d.request.OnFault)
}

// hasMatchingSlice reports whether GPU i has a MIG slice that the run accepts. If mustHaveRoom is true, the slice must
// also have enough free capacity now. The caller counts such slices instead of their GPU: a run can't use both a GPU
// and its slice, and counting the slices never gives a smaller number.
func (c *candidate) hasMatchingSlice(i int, mustHaveRoom bool) bool {
	for j := range c.node.devices {
		info := &c.node.info.Devices[j]
		if c.node.devices[j].parent == i && !info.Missing && !info.Unaccepted && info.Unusable == "" && c.demand.matches(&info.Info) &&
			(!mustHaveRoom || c.demand.hasRoomOn(c.node, j)) {
			return true
		}
	}
	return false
}

// idleDevicesNeeded returns how many idle devices a run that needs a fraction of each GPU would use, because too few
// partly held devices have room.
func (c *candidate) idleDevicesNeeded() int {
	partlyHeld := 0
	for _, i := range c.freeDevices {
		if c.node.devices[i].heldMilli > 0 {
			partlyHeld++
		}
	}
	return max(0, c.demand.count-partlyHeld)
}

// addsTo returns the CPU, memory and storage that the run would newly use on a node. Storage that the run's volume
// already uses there isn't included.
func (d *demand) addsTo(n *nodeState) fit.Capacity {
	return d.needsOn(n).Minus(fit.Capacity{StorageMiB: d.existingStorage(n)})
}

// existingStorage returns the part of the requested storage that the run's volume on the node
// has already.
func (d *demand) existingStorage(n *nodeState) int64 {
	if d.request.Node == "" || d.request.Node != n.info.ID {
		return 0
	}
	return min(d.request.ExistingVolumeMiB, d.request.Resources.StorageMiB)
}
