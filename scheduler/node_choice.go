package scheduler

import (
	"cmp"
	"slices"

	"berth/scheduler/score"
	"berth/scheduler/topology"
)

// This file picks one of the nodes on which a run fits. Package score does that using statistics about earlier
// requests, with bestFit as a simple fallback. Package topology then picks the GPUs within the node.

// findCheapest returns the node where the run leaves the most usable capacity for future runs, and the indexes of its
// devices there. best is nil if the run fits nowhere.
func findCheapest(nodes []nodeState, scores *score.Scorer, d *demand) (best *nodeState, chosen []int) {
	// If the run can use GPUs that belong to a reservation, those win regardless of cost.
	best, chosen, _ = findPreferred(nodes, d)
	if best != nil {
		return best, chosen
	}

	scored := scoredNodes{nodes, d}
	canScore := scores.Prepare(scored) // false if there are no statistics yet, or if there is only one node
	mustStayWithVolume := d.request.isBound()
	if !canScore || mustStayWithVolume {
		best = bestFit(nodes, d)
	} else if cheapest := scores.Cheapest(scored, &d.request.Resources); cheapest >= 0 {
		// Among equally cheap nodes, take one that already has the run's image.
		best = &nodes[scored.preferImage(cheapest, scores)]
	}

	if best == nil {
		return nil, nil
	}
	return best, chooseDevices(d.candidateOn(best))
}

// scoredNodes implements [score.Nodes] for one run.
type scoredNodes struct {
	nodes  []nodeState
	demand *demand
}

func (s scoredNodes) Len() int { return len(s.nodes) }

func (s scoredNodes) Less(a, b int) bool {
	return bestPossibleRank(&s.nodes[a]).before(bestPossibleRank(&s.nodes[b]))
}

func (s scoredNodes) Fits(i int) bool { return s.demand.fitsOn(&s.nodes[i]) }

func (s scoredNodes) Describe(i int) (score.Node, bool) {
	n := &s.nodes[i]
	if n.info.Status != 0 { // the node isn't accepting runs
		return score.Node{}, false
	}

	out := score.Node{
		CPUMilli:      n.free.CPUMilli,
		MemoryMiB:     n.free.MemoryMiB,
		AllowsSharing: n.info.AllowsSharing,
		Devices:       make([]score.Device, len(n.devices)),
	}

	for i := range n.devices {
		d := &n.devices[i]
		out.Devices[i] = score.Device{
			Info:      &n.info.Devices[i],
			IsUsable:  d.isUsable(),
			HasRoom:   n.canHold(i, 0),
			HeldMilli: d.heldMilli,
		}
	}
	return out, true
}

// bestFit returns the best-ranked node on which the run fits, or nil if there is none.
func bestFit(nodes []nodeState, d *demand) (best *nodeState) {
	var bestRank nodeRank
	for i := range nodes {
		// Checking the fit is the slow part, so first skip the nodes that can't win.
		n := &nodes[i]
		if d.wantsWholeDevices() && n.idleDevices < d.count {
			continue
		}
		if best != nil && !bestPossibleRank(n).before(bestRank) {
			continue
		}

		c := d.candidateOn(n)
		if firstFailedFilter(c) != nil {
			continue
		}

		if r := rankOf(c); best == nil || r.before(bestRank) {
			best = c.node
			bestRank = r
		}
	}
	return best
}

// nodeRank is the sort key by which bestFit orders nodes. It prefers nodes where a GPU fraction needs no idle device,
// then those with the least GPU capacity left, then those with the least CPU left, and then those that have the run's
// image. As a result, CPU-only runs stay off nodes with free GPUs.
type nodeRank struct {
	idleDevicesNeeded int
	freeMilli         int
	freeCPU           int64
	missingImages     int // 0 or 1
	id                string
}

func (r nodeRank) before(o nodeRank) bool {
	return cmp.Or(
		cmp.Compare(r.idleDevicesNeeded, o.idleDevicesNeeded),
		cmp.Compare(r.freeMilli, o.freeMilli),
		cmp.Compare(r.freeCPU, o.freeCPU),
		cmp.Compare(r.missingImages, o.missingImages),
		cmp.Compare(r.id, o.id),
	) < 0
}

// bestPossibleRank returns the rank that node n would have if it had the image and the run needed no idle device for a
// GPU fraction.
func bestPossibleRank(n *nodeState) nodeRank {
	return nodeRank{freeMilli: n.freeMilli, freeCPU: n.free.CPUMilli, id: n.info.ID}
}

func rankOf(c candidate) nodeRank {
	r := bestPossibleRank(c.node)
	if !c.demand.wantsWholeDevices() {
		r.idleDevicesNeeded = c.idleDevicesNeeded()
	}
	if !c.demand.request.hasImage(c.node.info) {
		r.missingImages = 1
	}
	return r
}

// chooseDevices returns the indexes of the free devices that the run gets, in ascending order.
func chooseDevices(c candidate) []int {
	count := c.demand.count
	if count == 0 || count == len(c.freeDevices) {
		return slices.Clone(c.freeDevices)
	}

	node := topology.Node{
		Devices: c.node.info.Devices,
		Links:   c.node.info.Links,
		Free:    c.freeDevices,
		Held:    c.node.holderOf,
	}
	if c.demand.wantsWholeDevices() {
		return node.ChooseWhole(count)
	}
	return node.ChooseForGPUFraction(count)
}

// holderOf returns the first run that holds device i, and the thousandths held by all runs together. It returns zero
// values for a device that is broken or hasn't been released yet.
func (n *nodeState) holderOf(i int) (run string, milli int) {
	if d := &n.devices[i]; d.isUsable() {
		return d.firstRun, d.heldMilli
	}
	return "", 0
}
