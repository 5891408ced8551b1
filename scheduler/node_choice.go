package scheduler

import (
	"cmp"
	"slices"

	"berth/scheduler/score"
	"berth/scheduler/topology"
)

// Of the nodes on which a run fits, which one should the run get? Package score answers from statistics of earlier
// requests; bestFit is the simple fallback. Package topology then chooses the GPUs within the node.

// findCheapest returns the node where this run takes the least usable capacity from future runs, and the devices that
// the run gets there; nil: the run fits on no node. If there are no statistics of requests yet, or the run is bound to
// the node of its volume, bestFit chooses the node. If the run can use GPUs of a reservation, findPreferred chooses
// first, whatever the costs are.
func findCheapest(nodes []nodeState, scores *score.Scorer, d *demand) (best *nodeState, chosen []int) {
	best, chosen, _ = findPreferred(nodes, d)
	if best != nil {
		return best, chosen
	}

	scored := scoredNodes{nodes, d}
	if !scores.Prepare(scored) || d.request.isBound() {
		best = bestFit(nodes, d)
	} else if i := scores.Cheapest(scored, &d.request.Resources); i >= 0 {
		best = &nodes[scored.preferImage(i, scores)]
	}

	if best == nil {
		return nil, nil
	}
	return best, chooseDevices(d.candidateOn(best))
}

// scoredNodes implements [score.Nodes] for the request (demand) of one run.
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
	if n.info.Status != 0 { // a problem keeps all new runs off the node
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
			HasRoom:   n.hasRoom(i, 0),
			HeldMilli: d.heldMilli,
		}
	}
	return out, true
}

// bestFit returns the node with the best rank among the nodes on which the run fits. It checks
// the fit only of nodes with a better rank than the best node so far, since that check takes
// the most time.
func bestFit(nodes []nodeState, d *demand) (best *nodeState) {
	var bestRank rank
	for i := range nodes {
		n := &nodes[i]
		if d.wantsWholeDevices() && n.idleDevices < d.count || best != nil && !bestPossibleRank(n).before(bestRank) {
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

// rank orders nodes for bestFit: first nodes where a GPU fraction needs no idle device, then nodes
// with the least GPU left, then nodes with the least CPU left, then nodes with the image. So runs
// without GPUs stay off nodes with free GPUs.
type rank struct {
	idleDevicesNeeded int
	freeMilli         int
	freeCPU           int64
	missingImages     int // 0 or 1
	id                string
}

func (r rank) before(o rank) bool {
	return cmp.Or(
		cmp.Compare(r.idleDevicesNeeded, o.idleDevicesNeeded),
		cmp.Compare(r.freeMilli, o.freeMilli),
		cmp.Compare(r.freeCPU, o.freeCPU),
		cmp.Compare(r.missingImages, o.missingImages),
		cmp.Compare(r.id, o.id),
	) < 0
}

// bestPossibleRank returns the rank of a node if the run needs no idle device for a GPU fraction, and if the node has the
// image.
func bestPossibleRank(n *nodeState) rank {
	return rank{freeMilli: n.freeMilli, freeCPU: n.free.CPUMilli, id: n.info.ID}
}

func rankOf(c candidate) rank {
	r := bestPossibleRank(c.node)
	if !c.demand.wantsWholeDevices() {
		r.idleDevicesNeeded = c.idleDevicesNeeded()
	}
	if !c.demand.request.hasImage(c.node.info) {
		r.missingImages = 1
	}
	return r
}

// chooseDevices returns which of the free devices of a node a run gets, by index in
// ascending order.
func chooseDevices(c candidate) []int {
	n := c.demand.count
	if n == 0 || n == len(c.freeDevices) {
		return slices.Clone(c.freeDevices)
	}

	h := topology.Node{
		Devices: c.node.info.Devices,
		Links:   c.node.info.Links,
		Free:    c.freeDevices,
		Held:    c.node.holderOf,
	}

	if c.demand.wantsWholeDevices() {
		return h.ChooseWhole(n)
	}
	return h.ChooseForGPUFraction(n)
}

// holderOf returns the first run that holds a device, and the thousandths that all runs hold. Both results are zero for
// a device that is broken or not released yet.
func (n *nodeState) holderOf(i int) (run string, milli int) {
	if d := &n.devices[i]; d.isUsable() {
		return d.firstRun, d.heldMilli
	}
	return "", 0
}
