package scheduler

import (
	"cmp"
	"slices"

	"berth/scheduler/score"
	"berth/scheduler/topology"
)

// Of the hosts on which a run fits, which one should the run get? Package score answers from statistics of earlier
// requests; bestFit is the simple fallback. Package topology then chooses the GPUs within the host.

// findCheapest returns the host where this run takes the least usable capacity from future runs, and the devices that
// the run gets there; nil: the run fits on no host. If there are no statistics of requests yet, or the run is bound to
// the node of its volume, bestFit chooses the host. If the run can use GPUs of a reservation, findPreferred chooses
// first, whatever the costs are.
func findCheapest(hosts []host, scores *score.Scorer, d *demand) (best *host, chosen []int) {
	best, chosen, _ = findPreferred(hosts, d)
	if best != nil {
		return best, chosen
	}

	scored := scoredHosts{hosts, d}
	if !scores.Prepare(scored) || d.request.isBound() {
		best = bestFit(hosts, d)
	} else if i := scores.Cheapest(scored, &d.request.Resources); i >= 0 {
		best = &hosts[scored.preferImage(i, scores)]
	}

	if best == nil {
		return nil, nil
	}
	return best, chooseDevices(d.candidateOn(best))
}

// scoredHosts implements [score.Hosts] for the request (demand) of one run.
type scoredHosts struct {
	hosts  []host
	demand *demand
}

func (s scoredHosts) Len() int { return len(s.hosts) }

func (s scoredHosts) Less(a, b int) bool {
	return bestPossibleRank(&s.hosts[a]).before(bestPossibleRank(&s.hosts[b]))
}

func (s scoredHosts) Fits(i int) bool { return s.demand.fitsOn(&s.hosts[i]) }

func (s scoredHosts) Describe(i int) (score.Host, bool) {
	h := &s.hosts[i]
	if h.node.Status != 0 { // a problem keeps all new runs off the node
		return score.Host{}, false
	}

	out := score.Host{
		CPUMilli:      h.free.CPUMilli,
		MemoryMiB:     h.free.MemoryMiB,
		AllowsSharing: h.node.AllowsSharing,
		Devices:       make([]score.Device, len(h.devices)),
	}

	for i := range h.devices {
		d := &h.devices[i]
		out.Devices[i] = score.Device{
			Info:      &h.node.Devices[i],
			IsUsable:  d.isUsable(),
			HasRoom:   h.hasRoom(i, 0),
			HeldMilli: d.heldMilli,
		}
	}
	return out, true
}

// bestFit returns the host with the best rank among the hosts on which the run fits. It checks
// the fit only of hosts with a better rank than the best host so far, since that check takes
// the most time.
func bestFit(hosts []host, d *demand) (best *host) {
	var bestRank rank
	for i := range hosts {
		h := &hosts[i]
		if d.wantsWholeDevices() && h.idleDevices < d.count || best != nil && !bestPossibleRank(h).before(bestRank) {
			continue
		}

		c := d.candidateOn(h)
		if firstFailedFilter(c) != nil {
			continue
		}

		if r := rankOf(c); best == nil || r.before(bestRank) {
			best = c.host
			bestRank = r
		}
	}
	return best
}

// rank orders hosts for bestFit: first hosts where a GPU fraction needs no idle device, then hosts
// with the least GPU left, then hosts with the least CPU left, then hosts with the image. So runs
// without GPUs stay off hosts with free GPUs.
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

// bestPossibleRank returns the rank of a host if the run needs no idle device for a GPU fraction, and if the host has the
// image.
func bestPossibleRank(h *host) rank {
	return rank{freeMilli: h.freeMilli, freeCPU: h.free.CPUMilli, id: h.node.ID}
}

func rankOf(c candidate) rank {
	r := bestPossibleRank(c.host)
	if !c.demand.wantsWholeDevices() {
		r.idleDevicesNeeded = c.idleDevicesNeeded()
	}
	if !c.demand.request.hasImage(c.host.node) {
		r.missingImages = 1
	}
	return r
}

// chooseDevices returns which of the free devices of a host a run gets, by index in
// ascending order.
func chooseDevices(c candidate) []int {
	n := c.demand.count
	if n == 0 || n == len(c.freeDevices) {
		return slices.Clone(c.freeDevices)
	}

	h := topology.Host{
		Devices: c.host.node.Devices,
		Links:   c.host.node.Links,
		Free:    c.freeDevices,
		Held:    c.host.holderOf,
	}

	if c.demand.wantsWholeDevices() {
		return h.ChooseWhole(n)
	}
	return h.ChooseForGPUFraction(n)
}

// holderOf returns the first run that holds a device, and the thousandths that all runs hold. Both results are zero for
// a device that is broken or not released yet.
func (h *host) holderOf(i int) (run string, milli int) {
	if d := &h.devices[i]; d.isUsable() {
		return d.firstRun, d.heldMilli
	}
	return "", 0
}
