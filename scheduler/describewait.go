package scheduler

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
	"berth/scheduler/queue"
	"berth/state"
	"berth/state/fit"
)

// waitCache has results that DescribeWait needs for many runs. They are valid for one version of the state.
type waitCache struct {
	index     uint64
	closest   map[Request]int // index of the host that findClosest returned, by request without owner
	positions map[string]int  // in the queue, by run; nil: the queue is long
}

// maxDescribedHosts limits how many comparisons of a host with a request DescribeWait makes for one version of the
// state. The limit is enough for 100 different requests on 1 000 hosts.
const maxDescribedHosts = 100_000

// DescribeWait returns a message for a run that waits for resources: which resources are missing, which
// runs use them, and how many runs are before the run in the queue. The state stores only a summary,
// because these numbers change with each start and end of a run. DescribeWait returns "" if the summary is
// the whole message. nameOf returns "" for runs that the reader may not see.
func (p *Planner) DescribeWait(view state.View, run *model.Run, nameOf RunNamer) string {
	if run.Phase != model.PhasePending || !slices.Contains(resourceWaits, Code(run.Reason)) {
		return ""
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cache.update(view, &p.scores)
	if p.waits.closest == nil || p.waits.index != view.Index() {
		p.waits = newWaitCache(view)
	}
	request := RequestForRun(view, run)
	d := newDemand(&request)
	h := p.waits.closestHost(p.cache.hosts, d)
	if h == nil {
		return ""
	}
	var parts []string
	c := d.candidateOn(h)
	for _, f := range c.shortages() {
		text := c.describeShortage(f)
		if names := describeHolders(view, c.findHolders(view, f), f, nameOf); names != "" {
			text += ": " + names
		}
		parts = append(parts, text)
	}
	if run.PlaceReserved || run.Group != "" || Code(run.Reason) == CodeWaitingForTurn || len(parts) == 0 {
		parts = append([]string{run.Message}, parts...)
	}
	if ahead := p.waits.describeQueue(run); ahead != "" {
		parts = append(parts, ahead)
	}
	if text := describeUnaccepted(p.cache.hosts, d); text != "" {
		parts = append(parts, text)
	}
	return strings.Join(parts, "; ")
}

// resourceWaits has the codes of runs that wait for resources.
var resourceWaits = append([]Code{CodeWaitingForTurn}, shortageWaits...)

func newWaitCache(view state.View) waitCache {
	c := waitCache{index: view.Index(), closest: map[Request]int{}}
	if !queue.IsLong(view) {
		c.positions = map[string]int{}
		for i, r := range queue.Sort(view, queue.Eligible(view, view.At(), nil)) {
			c.positions[r.ID] = i
		}
	}
	return c
}

// describeQueue says how many runs are before a run in the queue; empty: none, or the run isn't in the queue.
func (c *waitCache) describeQueue(run *model.Run) string {
	n, known := c.positions[run.ID]
	n -= run.Rank // the members of a gang are neighbours in the queue
	switch {
	case c.positions == nil:
		return "many runs wait"
	case !known || n <= 0:
		return ""
	case n == 1:
		return "1 run is before it in the queue"
	}
	return fmt.Sprintf("%d runs are before it in the queue", n)
}

// closestHost returns the host on which the fewest resources are missing for a demand; nil: no host that
// takes new runs could ever meet the demand, or maxDescribedHosts is reached.
func (c *waitCache) closestHost(hosts []host, d *demand) *host {
	key := d.request.withoutOwner()
	at, known := c.closest[key]
	if !known {
		if (len(c.closest)+1)*len(hosts) > max(maxDescribedHosts, len(hosts)) {
			return nil
		}
		at = findClosest(hosts, d)
		c.closest[key] = at
	}
	if at < 0 {
		return nil
	}
	return &hosts[at]
}

// findClosest returns the index of the host on which the fewest kinds of resources are missing, and among
// equal hosts the host with the most free resources; -1: no host could run the demand if other runs ended.
func findClosest(hosts []host, d *demand) int {
	closest, missing, free := -1, math.MaxInt, freeResources{}
	for i := range hosts {
		h := &hosts[i]
		if !h.isBlockedByRunsOnly(d) {
			continue
		}
		n, f := len(d.candidateOn(h).shortages()), d.freeResourcesOn(h)
		if cmp.Or(cmp.Compare(n, missing), free.compare(f)) < 0 {
			closest, missing, free = i, n, f
		}
	}
	return closest
}

// shortages returns the filters of the resources of which the host has too little free.
func (c candidate) shortages() (short []*filter) {
	for _, f := range []*filter{gpuFilter, cpuFilter, memoryFilter, storageFilter} {
		if !f.passes(c) {
			short = append(short, f)
		}
	}
	return short
}

// describeShortage says how much of a filter's resource is free on the host, and how much the run needs.
func (c candidate) describeShortage(f *filter) string {
	if f == gpuFilter {
		return c.describeGPUs()
	}
	text := c.host.node.Name + " " + describeLack(f, c.demand, max(0, f.available(c)), false)
	if f == storageFilter {
		text += detachedText([]host{*c.host})
	}
	return text
}

// findHolders returns the runs that use a filter's resource on the host. For storage there are none, because most
// storage belongs to volumes, which may have no run.
func (c candidate) findHolders(view state.View, f *filter) (all holders) {
	if f == gpuFilter {
		for i := range c.host.node.Devices {
			if c.competesForGPUs(i) && !c.demand.isKeptOff(c.host, i) {
				for _, holder := range c.host.node.Devices[i].Holders {
					all.add(holder.Run, int64(holder.Milli))
				}
			}
		}
		return all
	}
	for r := range view.NodeRuns(c.host.node.ID) {
		switch {
		case !r.Phase.IsActive():
		case f == cpuFilter:
			all.add(r.ID, r.Resources.CPUMilli)
		case f == memoryFilter:
			all.add(r.ID, r.Resources.MemoryMiB)
		}
	}
	return all
}

// competesForGPUs reports whether a run on a device of the host may keep the requested GPUs busy. On a host
// with MIG slices that is true for all devices, because a GPU and its slices can't be used at the same time.
func (c candidate) competesForGPUs(device int) bool {
	return c.host.hasSlices || c.demand.matches(&c.host.node.Devices[device].Info)
}

// describeGPUs says how many GPUs of the requested kind are free.
func (c candidate) describeGPUs() string {
	d, h := c.demand, c.host
	broken, tested, drained := 0, 0, c.describeDrains()
	for i := range h.devices {
		info := &h.node.Devices[i]
		if c.competesForGPUs(i) && info.IsBeingTested() {
			tested++
		} else if c.competesForGPUs(i) && h.devices[i].status&^fit.DeviceReleasing != 0 &&
			info.Unusable == "" && !info.Missing && !info.Unaccepted && !info.IsDrained() {
			broken++
		}
	}
	kind, free, reserved := kindText(d, c.matching), len(c.freeDevices), c.countReservedGPUs()
	if free == 0 && c.offersNewSlice {
		if !c.canMakeSlices() {
			return fmt.Sprintf("%s makes a %s for the run, but its GPUs can't be used now: berth device ls", h.node.Name, kind) + drained
		}
		return fmt.Sprintf("%s has no free %s, and no GPU there has room for another", h.node.Name, kind) + drained
	}
	if free == 0 && broken+tested == 0 && drained == "" && c.keptOff == 0 && reserved == 0 && d.wantsWholeDevices() {
		switch c.matching {
		case 1:
			return fmt.Sprintf("the only %s of %s is taken", kind, h.node.Name)
		case 2:
			return fmt.Sprintf("both %s of %s are taken", kind, h.node.Name)
		}
		return fmt.Sprintf("all %d %s of %s are taken", c.matching, kind, h.node.Name)
	}
	gpuShare := ""
	if !d.wantsWholeDevices() {
		gpuShare = " with " + words.Percent(int64(d.milli))
	}
	text := fmt.Sprintf("%s has %d of %d %s%s free, and the run needs %d", h.node.Name, free, c.matching, kind, gpuShare, d.count)
	if reserved > 0 {
		text += fmt.Sprintf(" (%d more would be free without reservations: berth reservation ls)", reserved)
	}
	if tested > 0 {
		text += fmt.Sprintf(" (%d more after a test of the GPUs)", tested)
	}
	if broken > 0 {
		text += fmt.Sprintf(" (%d can't be used now: berth device ls)", broken)
	}
	if c.keptOff > 0 {
		text += fmt.Sprintf(" (%d with a fault that allows only runs with one GPU: berth device ls)", c.keptOff)
	}
	return text + drained
}

// describeDrainsInTheWay returns describeDrains of the first host that could hold a run without its drains and its runs.
func describeDrainsInTheWay(hosts []host, d *demand) string {
	for i := range hosts {
		h := &hosts[i]
		if !d.acceptsNode(h) || !slices.ContainsFunc(h.devices, func(o device) bool { return o.status&fit.DeviceDrained != 0 }) {
			continue
		}
		if c := d.candidateOn(h); canEverFit(c) && c.describeDrains() != "" {
			return c.describeDrains()
		}
	}
	return ""
}

// describeDrains returns a remark about the drained GPUs that the run could use otherwise; empty: there are none.
func (c candidate) describeDrains() string {
	var drained []*gpu.Device
	for i := range c.host.devices {
		if info := &c.host.node.Devices[i]; c.host.devices[i].status&fit.DeviceDrained != 0 &&
			info.Parent == "" && !info.Missing && (c.competesForGPUs(i) || c.offersNewSlice && len(info.MIGProfiles) > 0) {
			drained = append(drained, info)
		}
	}
	switch len(drained) {
	case 0:
		return ""
	case 1:
		return fmt.Sprintf(" (%s/%d is %s)", c.host.node.Name, drained[0].Index, drained[0].DescribeDrains())
	}
	return fmt.Sprintf(" (%s/%d is %s, and berth device ls shows %d more with a drain)",
		c.host.node.Name, drained[0].Index, drained[0].DescribeDrains(), len(drained)-1)
}
