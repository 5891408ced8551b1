package scheduler

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"berth/model"
	"berth/scheduler/queue"
	"berth/state"
)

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
	if h == nil || request.calendarInput.isConfined {
		return ""
	}
	var parts []string
	c := d.candidateOn(h)
	for _, f := range c.shortfalls() {
		text := c.describeShortfall(f)
		if names := describeHolders(view, c.findHolders(view, f), f, nameOf); names != "" {
			text += ": " + names
		}
		parts = append(parts, text)
	}
	hasStoredMessage := run.PlaceReserved || run.Group != "" || Code(run.Reason) == CodeWaitingForTurn || len(parts) == 0
	if hasStoredMessage {
		parts = append([]string{run.Message}, parts...)
	}
	if ahead := p.waits.describeQueue(run); ahead != "" {
		parts = append(parts, ahead)
	}
	// New hardware of a worker gets no runs until a cluster admin accepts it. The text says if that would help.
	if text := describeUnaccepted(p.cache.hosts, d); text != "" {
		parts = append(parts, text)
	}
	if text := describeMoveObstacle(p.cache.hosts, &request); text != "" && !hasStoredMessage { // see withMoveObstacle
		parts = append(parts, text)
	}
	return strings.Join(parts, "; ")
}

// resourceWaits has the codes of runs that wait for resources.
var resourceWaits = append([]Code{CodeWaitingForTurn}, shortfallWaits...)

// waitCache has results that DescribeWait needs for many runs. They are valid for one version of the state.
type waitCache struct {
	index     uint64
	closest   map[Request]int // index of the host that findClosest returned, by Request.fitKey
	positions map[string]int  // in the queue, by run; nil: the queue is long
}

// maxDescribedHosts limits how many comparisons of a host with a request DescribeWait makes for one version of the
// state. The limit is enough for 100 different requests on 1 000 hosts.
const maxDescribedHosts = 100_000

func newWaitCache(view state.View) waitCache {
	c := waitCache{index: view.Index(), closest: map[Request]int{}}
	if !queue.IsLong(view) {
		c.positions = map[string]int{}
		for i, r := range queue.Sort(view, queue.Whole(view).Eligible(view, view.At(), nil)) {
			c.positions[r.ID] = i
		}
	}
	return c
}

// describeQueue says how many runs are before a run in the queue; empty: none, or the run isn't in the queue.
func (c *waitCache) describeQueue(run *model.Run) string {
	n, known := c.positions[run.ID]
	n -= run.Rank // the ranks of a gang are neighbours in the queue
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
	key := d.request.fitKey()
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
		n, f := len(d.candidateOn(h).shortfalls()), d.freeResourcesOn(h)
		if cmp.Or(cmp.Compare(n, missing), free.compare(f)) < 0 {
			closest, missing, free = i, n, f
		}
	}
	return closest
}

// shortfalls returns the filters of the resources of which the host has too little free.
func (c candidate) shortfalls() (short []*filter) {
	for _, f := range []*filter{gpuFilter, cpuFilter, memoryFilter, storageFilter} {
		if !f.passes(c) {
			short = append(short, f)
		}
	}
	return short
}

// describeShortfall says how much of a filter's resource is free on the host, and how much the run needs.
func (c candidate) describeShortfall(f *filter) string {
	if f == gpuFilter {
		return c.describeGPUs()
	}
	text := c.host.node.Name + " " + describeLack(f, c, max(0, f.available(c)), false)
	if f == storageFilter {
		text += detachedText([]host{*c.host})
	}
	return text
}
