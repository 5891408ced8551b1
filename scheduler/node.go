package scheduler

import (
	"cmp"
	"slices"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/state/fit"
)

// nodeState is a working copy of a node for one pass over the queue (a round). info never changes. The other fields
// reflect the runs that the round has placed so far.
//
// A device is a GPU or a MIG slice, which is a hardware partition of a GPU. Runs can share a device, so its use is
// counted in thousandths ("milli").
//
// A node can set aside part of its capacity for GPU runs: its "GPU part" (NodeInfo.GPUPart). Whatever lies outside that
// part is the "rest".
type nodeState struct {
	info        *NodeInfo
	index       int // position in the slice of nodes
	free        fit.Capacity
	freeRest    fit.Capacity // how much of the rest is free
	runs        int          // number of active runs
	devices     []device
	excluded    bool // the current search for a gang's nodes skips this one
	hasSlices   bool // some devices are MIG slices
	freeMilli   int  // free thousandths, summed over all usable devices
	idleDevices int  // number of usable devices that no run holds
	calendar    nodeCalendar

	// holdBack sets these two fields when part of the node is reserved for a waiting run.
	heldBack     fit.Capacity // subtracted from free for a waiting run that needs GPUs
	restReserved bool         // a CPU-only run is waiting for freeRest

	// forecast caches when the node's runs will finish. It's computed on demand, and reset whenever the node changes.
	forecast *releaseForecast
}

// device is the part of a device's state that changes during a round.
type device struct {
	// status holds the device's problems (fit.DeviceStatus). If the node lets runs start on faulty devices, status
	// omits fit.DeviceFaulty and faulty is true instead. Only runs that accept faults may then use the device.
	status fit.Problems
	faulty bool

	heldMilli  int    // thousandths of the device that runs hold
	exclusive  bool   // runs can't share the device
	firstRun   string // ID of the first run that holds the device, if any
	parent     int    // index of the GPU that this MIG slice belongs to, or -1 if it isn't a slice
	heldSlices int    // number of this GPU's MIG slices that are in use
}

func (d *device) isUsable() bool { return d.status == 0 }

// sortNodes sorts nodes by ID, so that results don't depend on the order of the input.
func sortNodes(nodes []nodeState) {
	slices.SortFunc(nodes, func(a, b nodeState) int { return cmp.Compare(a.info.ID, b.info.ID) })
	for i := range nodes {
		nodes[i].index = i
	}
}

// findNode returns the index of the node with the given ID. nodes must be sorted.
func findNode(nodes []nodeState, id string) (at int, found bool) {
	return slices.BinarySearchFunc(nodes, id, func(n nodeState, id string) int { return cmp.Compare(n.info.ID, id) })
}

func newNode(info *NodeInfo) nodeState {
	n := nodeState{
		info:     info,
		free:     info.Total.Minus(info.Used),
		runs:     info.Runs,
		devices:  make([]device, len(info.Devices)),
		calendar: info.calendar,
	}
	freeOfGPUPart := info.GPUPart.Total.Minus(info.UsedOfGPUPart)
	n.freeRest = n.free.Minus(freeOfGPUPart)

	for i := range n.devices {
		d := &n.devices[i]
		deviceInfo := &info.Devices[i]
		*d = device{
			status:    fit.DeviceStatus(deviceInfo),
			heldMilli: deviceInfo.HeldMilli(),
			parent:    -1,
			exclusive: deviceInfo.IsExclusive(),
		}

		// With the fault policy "observe", the node lets runs start on faulty devices.
		if info.OnFault == model.FaultObserve && d.status&fit.DeviceFaulty != 0 {
			d.status &^= fit.DeviceFaulty
			d.faulty = true
		}

		if len(deviceInfo.Holders) > 0 {
			d.firstRun = deviceInfo.Holders[0].Run
		}
		if deviceInfo.Parent != "" {
			n.hasSlices = true
		}
	}

	if n.hasSlices {
		n.loadParents()
	}
	n.updateTotals()
	return n
}

// reset rebuilds the node from info, discarding the changes made by earlier rounds.
func (n *nodeState) reset(info *NodeInfo) {
	index := n.index
	*n = newNode(info)
	n.index = index
}

// loadParents links each MIG slice to its GPU.
func (n *nodeState) loadParents() {
	index := make(map[string]int, len(n.devices))
	for i := range n.info.Devices {
		index[n.info.Devices[i].UUID] = i
	}

	for i := range n.devices {
		if parent, ok := index[n.info.Devices[i].Parent]; ok {
			n.devices[i].parent = parent
		}
	}
}

// canHold reports whether device i can take a run that needs milli thousandths of it now.
func (n *nodeState) canHold(i, milli int) bool {
	d := &n.devices[i]
	parentHeld := d.parent >= 0 && n.devices[d.parent].heldMilli > 0
	state := fit.Device{
		Status:      d.status,
		HeldMilli:   d.heldMilli,
		IsExclusive: d.exclusive,
		RelatedHeld: d.heldSlices > 0 || parentHeld,
	}
	return state.Check(milli) == 0
}

// isPartlyFree reports whether any fraction of device i is free, however small.
func (n *nodeState) isPartlyFree(i int) bool { return n.canHold(i, 1) }

// check returns the problems that prevent the run from starting on the node. It doesn't check the devices.
func (n *nodeState) check(d *demand) fit.Problems {
	node := fit.Node{Status: n.info.Status, SharesGPUs: n.info.AllowsSharing, Free: n.freeFor(d), Runs: n.runs}
	node.Runs += n.info.GPUPart.KeptRuns(&d.request.Resources) // part of the run limit is set aside for GPU runs

	// To make the search skip an excluded node, pretend that it's cordoned.
	if n.excluded {
		node.Status |= fit.NodeCordoned
	}

	problems, _ := d.request.Shares.Check(n.info.Shares)
	problems |= node.Check(&fit.Run{Adds: d.addsTo(n), GPUMilli: d.milli})
	problems |= d.request.Image.check(n.info)
	problems |= n.calendar.check(d)

	// Request.Nodes is the rule for which nodes the run may use. ignoresRule is set only while explaining why a run
	// waits, and never while placing it.
	if d.ignoresRule {
		return problems &^ fit.RuleProblems
	}
	return problems | d.request.Nodes.Check(n.info.settings())
}

// allocate gives CPU, memory, storage and the chosen devices to a run. chosen holds indexes into n.devices.
func (n *nodeState) allocate(d *demand, chosen []int) {
	n.take(d.addsTo(n), d.fromGPUPart(n))
	n.runs++
	n.calendar.add(d)

	for _, i := range chosen {
		if n.devices[i].heldMilli == 0 {
			if parent := n.devices[i].parent; parent >= 0 {
				n.devices[parent].heldSlices++
			}
			n.idleDevices--
			n.devices[i].firstRun = d.request.Run
		}
		n.freeMilli -= d.milli
		n.devices[i].heldMilli += d.milli
	}
}

// trueFirst compares two booleans so that true sorts before false.
func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// clone returns a copy that can be modified without affecting n.
func (n *nodeState) clone() nodeState {
	c := *n
	c.devices = slices.Clone(n.devices)
	c.forecast = nil
	return c
}

// afterHealthChecks returns a copy of the node on which all GPU health checks have finished. A check only takes
// seconds, so a run should wait for that GPU instead of preempting another run.
func (n *nodeState) afterHealthChecks() nodeState {
	later := n.clone()
	for i := range later.devices {
		if n.info.Devices[i].IsBeingTested() { // a device that's being tested shows as releasing
			later.devices[i].status &^= fit.DeviceReleasing
		}
	}
	later.updateTotals()
	return later
}

// endDrains puts drained GPUs back into service if their drains have expired by the given time.
func (n *nodeState) endDrains(at time.Time) {
	for i := range n.devices {
		if n.devices[i].status&fit.DeviceDrained == 0 {
			continue
		}
		if end := n.info.Devices[i].DrainEnd(); !end.IsZero() && !end.After(at) {
			n.devices[i].status &^= fit.DeviceDrained
			n.updateTotals()
		}
	}
}

// updateTotals recomputes freeMilli, idleDevices and each device's heldSlices.
func (n *nodeState) updateTotals() {
	n.freeMilli = 0
	n.idleDevices = 0
	for i := range n.devices {
		n.devices[i].heldSlices = 0
	}

	for i := range n.devices {
		d := &n.devices[i]
		if d.parent >= 0 && d.heldMilli > 0 {
			n.devices[d.parent].heldSlices++
		}
		if d.isUsable() {
			n.freeMilli += max(0, gpu.MilliPerDevice-d.heldMilli)
			if d.heldMilli == 0 {
				n.idleDevices++
			}
		}
	}
}

// withoutRuns returns the node as it would be with no runs on it, keeping only the GPUs that the demand could then use.
func (n *nodeState) withoutRuns(demand *demand) nodeState {
	info := *n.info
	info.Used = fit.Capacity{}
	info.UsedOfGPUPart = fit.Capacity{}
	info.Runs = 0

	info.Devices = nil
	for i, d := range n.info.Devices {
		if d.IsBeingTested() {
			d.Reason = "" // Reason is what marks the health check, which is temporary, like a run
		}
		d.Holders = nil
		if !demand.hasMultiGPUFault(n, i) {
			info.Devices = append(info.Devices, d)
		}
	}
	info.Devices = slices.DeleteFunc(info.Devices, func(d gpu.Device) bool { return fit.DeviceStatus(&d) != 0 })

	idle := newNode(&info)
	idle.calendar = n.calendar
	idle.calendar.remove(func(fit.Occupant) bool { return true })
	return idle
}

// without returns a copy of the node as it will be once all health checks have finished and two sets of runs are gone:
// those that are already ending, and the victims of a preemption.
func (n *nodeState) without(ending, victims []*allocation) *nodeState {
	later := n.afterHealthChecks()
	for _, a := range slices.Concat(ending, victims) {
		later.release(a)
	}
	return &later
}

func (n *nodeState) deviceName(i int) string { return n.info.Devices[i].NameOn(n.info.Name) }
