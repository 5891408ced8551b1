package scheduler

import (
	"cmp"
	"slices"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/state/fit"
)

// nodeState is the working copy of a node during a round (one pass over the queue). node stays unchanged; the other fields
// include the runs that the round has placed so far.
type nodeState struct {
	info        *NodeInfo
	index       int // in the slice of nodes
	free        fit.Capacity
	freeRest    fit.Capacity // what is free of the rest of the node beside NodeInfo.GPUPart
	runs        int          // number of active runs
	devices     []device
	excluded    bool // the current search for the nodes of a gang skips the node
	hasSlices   bool // some devices are MIG slices
	freeMilli   int  // free thousandths of all usable devices
	idleDevices int  // number of usable devices that no run holds
	calendar    nodeCalendar
	// These fields describe a reserved place (holdBack).
	heldBack     fit.Capacity // taken from free for a run with GPUs
	restReserved bool         // a run without GPUs waits for the rest
	// forecast is nil until a round needs the ends of the runs, and after each change of the node.
	forecast *releaseForecast
}

// device is the part of a device that changes during a round.
type device struct {
	status     fit.Problems // from fit.DeviceStatus, without DeviceFaulty on a node where runs may start on faulty devices
	faulty     bool         // only runs that accept a fault may start on the device
	heldMilli  int
	exclusive  bool   // runs can't share the device
	firstRun   string // id of the first run that holds the device; empty: none
	parent     int    // index of the device that this slice belongs to; -1: not a slice
	heldSlices int    // number of this device's slices that runs hold
}

func (d *device) isUsable() bool { return d.status == 0 }

// sortNodes sorts nodes by node id, so that the order of the input doesn't matter.
func sortNodes(nodes []nodeState) {
	slices.SortFunc(nodes, func(a, b nodeState) int { return cmp.Compare(a.info.ID, b.info.ID) })
	for i := range nodes {
		nodes[i].index = i
	}
}

// findNode returns the index of a node's node in sorted nodes.
func findNode(nodes []nodeState, node string) (at int, found bool) {
	return slices.BinarySearchFunc(nodes, node, func(n nodeState, id string) int { return cmp.Compare(n.info.ID, id) })
}

func newNode(n *NodeInfo) nodeState {
	h := nodeState{info: n, devices: make([]device, len(n.Devices)), free: n.Total.Minus(n.Used)}
	h.calendar = n.calendar
	h.runs = n.Runs
	h.freeRest = h.free.Minus(n.GPUPart.Total).Plus(n.UsedOfGPUPart)
	for i := range h.devices {
		d := &h.devices[i]
		info := &n.Devices[i]
		*d = device{
			status:    fit.DeviceStatus(info),
			heldMilli: info.HeldMilli(),
			parent:    -1,
			exclusive: info.IsExclusive(),
		}

		// With the fault policy "observe", the node lets runs start on faulty devices.
		if n.OnFault == model.FaultObserve && d.status&fit.DeviceFaulty != 0 {
			d.status &^= fit.DeviceFaulty
			d.faulty = true
		}

		if len(info.Holders) > 0 {
			d.firstRun = info.Holders[0].Run
		}
		h.hasSlices = h.hasSlices || info.Parent != ""
	}

	if h.hasSlices {
		h.loadParents()
	}

	h.updateTotals()
	return h
}

// reset drops the changes of earlier rounds.
func (h *nodeState) reset(n *NodeInfo) {
	at := h.index
	*h = newNode(n)
	h.index = at
}

// loadParents finds the GPU of each MIG slice.
func (n *nodeState) loadParents() {
	index := make(map[string]int, len(n.devices))
	for i := range n.info.Devices {
		index[n.info.Devices[i].UUID] = i
	}
	for i := range n.devices {
		parent, ok := index[n.info.Devices[i].Parent]
		if !ok {
			continue
		}
		n.devices[i].parent = parent
	}
}

// hasRoom reports whether a run can have that many thousandths of device i now.
func (n *nodeState) hasRoom(i, milli int) bool {
	d := &n.devices[i]
	state := fit.Device{
		Status:      d.status,
		HeldMilli:   d.heldMilli,
		IsExclusive: d.exclusive,
		RelatedHeld: d.heldSlices > 0 || d.parent >= 0 && n.devices[d.parent].heldMilli > 0,
	}
	return state.Check(milli) == 0
}

// check returns the problems that prevent the run from starting on the node. It doesn't check the devices.
func (h *nodeState) check(d *demand) fit.Problems {
	n := fit.Node{Status: h.info.Status, SharesGPUs: h.info.AllowsSharing, Free: h.freeFor(d), Runs: h.runs}
	n.Runs += h.info.GPUPart.KeptRuns(&d.request.Resources)
	if h.excluded {
		n.Status |= fit.NodeCordoned
	}

	shares, _ := d.request.Shares.Check(h.info.Shares)
	problems := n.Check(&fit.Run{Adds: d.addsTo(h), GPUMilli: d.milli}) | shares | d.request.Image.check(h.info) | h.calendar.check(d)
	// The rule (Request.Nodes) says which nodes the run may use. It is ignored only to explain why a run waits.
	if d.ignoresRule {
		return problems &^ fit.RuleProblems
	}
	return problems | d.request.Nodes.Check(h.info.settings())
}

// allocate gives devices, CPU, memory and storage to a run.
func (n *nodeState) allocate(d *demand, chosen []int) {
	n.take(d.addsTo(n), d.ofGPUPart(n))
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

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// clone returns a copy that can be changed without a change of the node.
func (n *nodeState) clone() nodeState {
	c := *n
	c.devices = slices.Clone(n.devices)
	c.forecast = nil
	return c
}

// afterTests returns a copy of the node on which the tests of GPUs have ended. A test takes seconds, so a run should wait
// for a GPU under test instead of preempting another run.
func (n *nodeState) afterTests() nodeState {
	later := n.clone()
	for i := range later.devices {
		if n.info.Devices[i].IsBeingTested() {
			later.devices[i].status &^= fit.DeviceReleasing
		}
	}
	later.updateTotals()
	return later
}

// endDrains ends the drains of GPUs that are over at a time.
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

// updateTotals computes the sums over all devices.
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
			n.idleDevices += boolToInt(d.heldMilli == 0)
		}
	}
}

// withoutRuns returns the node as if no run were there, and with only the GPUs that would then be usable for the demand.
func (n *nodeState) withoutRuns(demand *demand) nodeState {
	node := *n.info
	node.Used = fit.Capacity{}
	node.UsedOfGPUPart = fit.Capacity{}
	node.Runs = 0
	node.Devices = nil
	for i, d := range n.info.Devices {
		if d.IsBeingTested() { // a test ends soon, like a run
			d.Reason = ""
		}
		d.Holders = nil
		if !demand.hasMultiGPUFault(n, i) {
			node.Devices = append(node.Devices, d)
		}
	}

	node.Devices = slices.DeleteFunc(node.Devices, func(d gpu.Device) bool { return fit.DeviceStatus(&d) != 0 })
	idle := newNode(&node)
	idle.calendar = n.calendar
	idle.calendar.remove(func(fit.Occupant) bool { return true })
	return idle
}

// without returns the node after the end of some runs and of all tests.
func (n *nodeState) without(ending, victims []*allocation) *nodeState {
	later := n.afterTests()
	for _, a := range slices.Concat(ending, victims) {
		later.release(a)
	}
	return &later
}

func (n *nodeState) deviceName(i int) string { return n.info.Devices[i].NameOn(n.info.Name) }
