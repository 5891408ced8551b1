package scheduler

import (
	"cmp"
	"slices"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/state/fit"
)

// host is the working copy of a node during a round (one pass over the queue). node stays unchanged; the other fields
// include the runs that the round has placed so far.
type host struct {
	node        *NodeInfo
	index       int // in the slice of hosts
	free        fit.Capacity
	freeRest    fit.Capacity // what is free of the rest of the host beside NodeInfo.GPUPart
	runs        int          // number of active runs
	devices     []device
	excluded    bool // the current search for the hosts of a gang skips the host
	hasSlices   bool // some devices are MIG slices
	freeMilli   int  // free thousandths of all usable devices
	idleDevices int  // number of usable devices that no run holds
	calendar    hostCalendar
	// These fields describe a reserved place (holdBack).
	heldBack     fit.Capacity // taken from free for a run with GPUs
	restReserved bool         // a run without GPUs waits for the rest
	// forecast is nil until a round needs the ends of the runs, and after each change of the host.
	forecast *releaseForecast
}

// device is the part of a device that changes during a round.
type device struct {
	status     fit.Problems // from fit.DeviceStatus, without DeviceFaulty on a host where runs may start on faulty devices
	faulty     bool         // only runs that accept a fault may start on the device
	heldMilli  int
	exclusive  bool   // runs can't share the device
	firstRun   string // id of the first run that holds the device; empty: none
	parent     int    // index of the device that this slice belongs to; -1: not a slice
	heldSlices int    // number of this device's slices that runs hold
}

func (d *device) isUsable() bool { return d.status == 0 }

// sortHosts sorts hosts by node id, so that the order of the input doesn't matter.
func sortHosts(hosts []host) {
	slices.SortFunc(hosts, func(a, b host) int { return cmp.Compare(a.node.ID, b.node.ID) })
	for i := range hosts {
		hosts[i].index = i
	}
}

// findHost returns the index of a node's host in sorted hosts.
func findHost(hosts []host, node string) (at int, found bool) {
	return slices.BinarySearchFunc(hosts, node, func(h host, id string) int { return cmp.Compare(h.node.ID, id) })
}

func newHost(n *NodeInfo) host {
	h := host{node: n, devices: make([]device, len(n.Devices)), free: n.Total.Minus(n.Used)}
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

		// With the fault policy "observe", the host lets runs start on faulty devices.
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
func (h *host) reset(n *NodeInfo) {
	at := h.index
	*h = newHost(n)
	h.index = at
}

// loadParents finds the GPU of each MIG slice.
func (h *host) loadParents() {
	index := make(map[string]int, len(h.devices))
	for i := range h.node.Devices {
		index[h.node.Devices[i].UUID] = i
	}
	for i := range h.devices {
		parent, ok := index[h.node.Devices[i].Parent]
		if !ok {
			continue
		}
		h.devices[i].parent = parent
	}
}

// hasRoom reports whether a run can have that many thousandths of device i now.
func (h *host) hasRoom(i, milli int) bool {
	d := &h.devices[i]
	state := fit.Device{
		Status:      d.status,
		HeldMilli:   d.heldMilli,
		IsExclusive: d.exclusive,
		RelatedHeld: d.heldSlices > 0 || d.parent >= 0 && h.devices[d.parent].heldMilli > 0,
	}
	return state.Check(milli) == 0
}

// check returns the problems that prevent the run from starting on the host. It doesn't check the devices.
func (h *host) check(d *demand) fit.Problems {
	n := fit.Node{Status: h.node.Status, SharesGPUs: h.node.AllowsSharing, Free: h.freeFor(d), Runs: h.runs}
	n.Runs += h.node.GPUPart.KeptRuns(&d.request.Resources)
	if h.excluded {
		n.Status |= fit.NodeCordoned
	}

	shares, _ := d.request.Shares.Check(h.node.Shares)
	problems := n.Check(&fit.Run{Adds: d.addsTo(h), GPUMilli: d.milli}) | shares | d.request.Image.check(h.node) | h.calendar.check(d)
	// The rule (Request.Nodes) says which nodes the run may use. It is ignored only to explain why a run waits.
	if d.ignoresRule {
		return problems &^ fit.RuleProblems
	}
	return problems | d.request.Nodes.Check(h.node.settings())
}

// allocate gives devices, CPU, memory and storage to a run.
func (h *host) allocate(d *demand, chosen []int) {
	h.take(d.addsTo(h), d.ofGPUPart(h))
	h.runs++
	h.calendar.add(d)
	for _, i := range chosen {
		if h.devices[i].heldMilli == 0 {
			if parent := h.devices[i].parent; parent >= 0 {
				h.devices[parent].heldSlices++
			}
			h.idleDevices--
			h.devices[i].firstRun = d.request.Run
		}
		h.freeMilli -= d.milli
		h.devices[i].heldMilli += d.milli
	}
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// clone returns a copy that can be changed without a change of the host.
func (h *host) clone() host {
	c := *h
	c.devices = slices.Clone(h.devices)
	c.forecast = nil
	return c
}

// afterTests returns a copy of the host on which the tests of GPUs have ended. A test takes seconds, so a run should wait
// for a GPU under test instead of preempting another run.
func (h *host) afterTests() host {
	later := h.clone()
	for i := range later.devices {
		if h.node.Devices[i].IsBeingTested() {
			later.devices[i].status &^= fit.DeviceReleasing
		}
	}
	later.updateTotals()
	return later
}

// endDrains ends the drains of GPUs that are over at a time.
func (h *host) endDrains(at time.Time) {
	for i := range h.devices {
		if h.devices[i].status&fit.DeviceDrained == 0 {
			continue
		}
		if end := h.node.Devices[i].DrainEnd(); !end.IsZero() && !end.After(at) {
			h.devices[i].status &^= fit.DeviceDrained
			h.updateTotals()
		}
	}
}

// updateTotals computes the sums over all devices.
func (h *host) updateTotals() {
	h.freeMilli = 0
	h.idleDevices = 0
	for i := range h.devices {
		h.devices[i].heldSlices = 0
	}

	for i := range h.devices {
		d := &h.devices[i]
		if d.parent >= 0 && d.heldMilli > 0 {
			h.devices[d.parent].heldSlices++
		}
		if d.isUsable() {
			h.freeMilli += max(0, gpu.MilliPerDevice-d.heldMilli)
			h.idleDevices += boolToInt(d.heldMilli == 0)
		}
	}
}

// withoutRuns returns the host as if no run were there, and with only the GPUs that would then be usable for the demand.
func (h *host) withoutRuns(demand *demand) host {
	node := *h.node
	node.Used = fit.Capacity{}
	node.UsedOfGPUPart = fit.Capacity{}
	node.Runs = 0
	node.Devices = nil
	for i, d := range h.node.Devices {
		if d.IsBeingTested() { // a test ends soon, like a run
			d.Reason = ""
		}
		d.Holders = nil
		if !demand.hasMultiGPUFault(h, i) {
			node.Devices = append(node.Devices, d)
		}
	}

	node.Devices = slices.DeleteFunc(node.Devices, func(d gpu.Device) bool { return fit.DeviceStatus(&d) != 0 })
	idle := newHost(&node)
	idle.calendar = h.calendar
	idle.calendar.remove(func(fit.Occupant) bool { return true })
	return idle
}

// without returns the host after the end of some runs and of all tests.
func (h *host) without(ending, victims []*allocation) *host {
	later := h.afterTests()
	for _, a := range slices.Concat(ending, victims) {
		later.release(a)
	}
	return &later
}

func (h *host) deviceName(i int) string { return h.node.Devices[i].NameOn(h.node.Name) }
