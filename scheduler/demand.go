package scheduler

import (
	"berth/gpu"
	"berth/model"
	"berth/state/fit"
)

// demand is a run's request for resources, along with the caches that make it fast to check against many nodes. A
// device is a GPU or a MIG slice, which is a hardware partition of a GPU.
type demand struct {
	request *Request
	count   int // number of devices
	milli   int // thousandths of each device

	// matchCache caches the results of matches. The next three fields hold its latest result, which saves the lookup.
	matchCache  map[fit.Hardware]bool
	hasLast     bool
	lastKind    fit.Hardware
	lastMatches bool

	// lastPart and lastGrant cache the latest argument and result of the grant method, which fills in the default CPUs
	// and memory that the run gets on a node.
	lastPart  fit.GPUPart
	lastGrant *model.Resources

	freeDevices []int     // buffer that candidateOn reuses
	sizeFixed   bool      // the run gets the same CPUs and memory on every node
	isMultiGPU  bool      // the run uses several GPUs or is part of a gang
	avoids      avoidance // what the current search skips because runs have failed there
	ignoresRule bool      // ignore Request.Nodes; only set while explaining why a run waits
}

func newDemand(request *Request) *demand {
	r := &request.Resources
	d := &demand{request: request, count: r.GPUCount, milli: r.MilliPerGPU(), matchCache: map[fit.Hardware]bool{}}
	if r.IsShared() { // a fraction of a GPU still needs a device
		d.count = max(1, d.count)
	}
	d.sizeFixed = r.CPUMilli != 0 && r.MemoryMiB != 0
	d.isMultiGPU = fit.IsMultiGPU(r, request.IsGangRank)
	return d
}

func (d *demand) wantsWholeDevices() bool { return d.milli == gpu.MilliPerDevice }

// matches reports whether a device is of the requested kind.
func (d *demand) matches(info *gpu.Info) bool {
	kind := fit.HardwareOf(info)
	if d.hasLast && kind == d.lastKind { // a node's devices are usually identical
		return d.lastMatches
	}

	match, known := d.matchCache[kind]
	if !known {
		mismatches := fit.CheckHardware(info, &d.request.Resources)
		match = mismatches == 0
		d.matchCache[kind] = match
	}

	d.hasLast = true
	d.lastKind = kind
	d.lastMatches = match
	return match
}

// candidate is the result of checking a demand against one node. It holds everything that decides whether the run fits.
type candidate struct {
	node     *nodeState
	demand   *demand
	problems fit.Problems // the node's problems, not including those of its GPUs

	// matching counts the devices of the requested kind, including busy and broken ones.
	matching int
	// missing counts the GPUs of the requested kind that the driver no longer lists. MIG slices don't count.
	missing int
	// incompatible counts the devices of the requested kind that the image rules out. They don't count as matching.
	incompatible int
	// multiGPUFaults counts the matching devices for which hasMultiGPUFault is true.
	multiGPUFaults int
	// freeDevices holds the indexes of the devices that the run can use now. It's only valid until the next call to
	// candidateOn.
	freeDevices []int
	// unusableReason says why a device of the requested kind is present but unusable. It's empty if there is no such
	// device.
	unusableReason string
}

// candidateOn checks node n and counts its devices for the demand. The filters in node_filter.go evaluate the result.
func (d *demand) candidateOn(n *nodeState) candidate {
	c := candidate{node: n, demand: d, problems: n.check(d) | d.checkFailures(n)}
	if d.count == 0 {
		return c
	}

	requirement := d.request.Requirement.on(n.info) // what the image needs from a GPU, or empty
	d.freeDevices = d.freeDevices[:0]
	for i := range n.devices {
		info := &n.info.Devices[i]
		// An unaccepted device is new or changed, and gets no runs until a cluster admin accepts it.
		if info.Unaccepted || !d.matches(&info.Info) {
			continue
		}

		// A missing GPU may come back, so count it separately, unless one of its slices is counted in its place.
		if info.Missing {
			isSlice := info.Parent != ""
			if !isSlice && !c.hasMatchingSlice(i, anySlice) {
				c.missing++
			}
			continue
		}
		if info.Unusable != "" {
			c.unusableReason = info.Unusable
			continue
		}
		if requirement != "" && !requirement.Allows(n.info.cudaOf(&info.Info)) {
			c.incompatible++
			continue
		}

		// A run can't use both a GPU and its MIG slice, so a GPU with a matching slice isn't counted. The loop counts
		// the slice in its place.
		if !c.hasMatchingSlice(i, anySlice) {
			c.matching++
			if d.hasMultiGPUFault(n, i) {
				c.multiGPUFaults++
			}
		}

		// Among the free devices, only a slice that's free too takes its GPU's place.
		if d.canUseDevice(n, i) && !c.hasMatchingSlice(i, freeSlice) {
			d.freeDevices = append(d.freeDevices, i)
		}
	}

	c.freeDevices = d.freeDevices
	return c
}

// fitsOn reports whether the run fits on a node now.
func (d *demand) fitsOn(n *nodeState) bool { return firstFailedFilter(d.candidateOn(n)) == nil }

// canUseDevice reports whether the run can use device i of node n now.
func (d *demand) canUseDevice(n *nodeState, i int) bool {
	if !n.canHold(i, d.milli) {
		return false
	}
	if d.avoids != avoidNothing && d.haveRunsFailedOnGPU(n, i) {
		return false
	}
	if n.devices[i].faulty && !n.info.OnFault.AcceptsFaults(d.request.OnFault) {
		return false
	}
	if d.hasMultiGPUFault(n, i) {
		return false
	}
	return n.calendar.allowsGPU(d, n.info.Devices[i].UUID)
}

// hasMultiGPUFault reports whether the run uses several GPUs but a fault limits device i to single-GPU runs.
func (d *demand) hasMultiGPUFault(n *nodeState, i int) bool {
	return d.isMultiGPU && n.info.Devices[i].IsSingleGPUOnly() && !n.info.OnFault.AcceptsFaults(d.request.OnFault)
}

// sliceFilter says which MIG slices hasMatchingSlice considers.
type sliceFilter int

const (
	anySlice  sliceFilter = iota // busy or free
	freeSlice                    // only slices that the run can use now
)

// hasMatchingSlice reports whether GPU i has a MIG slice that the run accepts. The caller counts such slices instead of
// their GPU: a run can't use both a GPU and its slice, and counting the slices never gives a smaller number.
func (c *candidate) hasMatchingSlice(i int, which sliceFilter) bool {
	if !c.node.hasSlices {
		return false
	}

	for j := range c.node.devices {
		if c.node.devices[j].parent != i {
			continue
		}

		info := &c.node.info.Devices[j]
		usable := !info.Missing && !info.Unaccepted && info.Unusable == ""
		if !usable || !c.demand.matches(&info.Info) {
			continue
		}
		if which == anySlice || c.demand.canUseDevice(c.node, j) {
			return true
		}
	}
	return false
}

// idleDevicesNeeded returns how many idle devices a run with a GPU fraction would have to use because too few partly
// used devices can take it.
func (c *candidate) idleDevicesNeeded() int {
	partlyHeld := 0
	for _, i := range c.freeDevices {
		if c.node.devices[i].heldMilli > 0 {
			partlyHeld++
		}
	}
	return max(0, c.demand.count-partlyHeld)
}

// addsTo returns the additional CPU, memory and storage that the run would use on node n. It excludes the storage that
// the run's volume already takes up there.
func (d *demand) addsTo(n *nodeState) fit.Capacity {
	return d.needsOn(n).Minus(fit.Capacity{StorageMiB: d.existingStorage(n)})
}

// existingStorage returns how much of the requested storage the run's volume already takes up on node n, in MiB.
func (d *demand) existingStorage(n *nodeState) int64 {
	if d.request.Node == "" || d.request.Node != n.info.ID {
		return 0
	}
	return min(d.request.ExistingVolumeMiB, d.request.Resources.StorageMiB)
}
