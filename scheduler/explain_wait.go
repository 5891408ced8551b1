package scheduler

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"berth/model"
	"berth/state"
)

// maxReasonLength is the length up to which DescribeWait adds optional details to a waiting reason.
const maxReasonLength = 110

// DescribeWait returns one line for a run that waits for resources: what is missing and, if the line has room, which
// runs use it. The state stores only a summary, because these numbers change with each start and end of a run.
// DescribeWait returns "" if the summary is the whole message. nameOf returns "" for runs that the reader may not see.
func (p *Planner) DescribeWait(view state.View, run *model.Run, nameOf RunNamer) string {
	if run.Phase != model.PhasePending || !slices.Contains(resourceWaits, Code(run.Reason)) {
		return ""
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	p.cache.update(view, &p.scores)
	if p.waits.closest == nil || p.waits.index != view.Index() {
		p.waits = waitCache{index: view.Index(), closest: map[Request]int{}}
	}

	request := RequestForRun(view, run)
	d := newDemand(&request)
	n := p.waits.closestNode(p.cache.nodes, d)
	if n == nil || request.calendarInput.confined {
		return ""
	}

	c := d.candidateOn(n)
	short := c.shortfalls()
	if len(short) == 0 {
		return ""
	}

	text := run.Message
	if !run.PlaceReserved && run.Group == "" && Code(run.Reason) != CodeWaitingForTurn {
		text = c.describeShortfall(short[0])
	}

	addIfRoom := func(label, detail string) {
		if longer := text + label + detail; detail != "" && len(longer) <= maxReasonLength {
			text = longer
		}
	}

	if describeUnaccepted(p.cache.nodes, d) != "" {
		addIfRoom("; ", "new hardware needs admin approval")
	}

	addIfRoom("; blocked by ", describeHolders(view, c.findHolders(view, short[0]), short[0], nameOf))
	return text
}

// resourceWaits has the codes of runs that wait for resources.
var resourceWaits = append([]Code{CodeWaitingForTurn}, shortfallWaits...)

// waitCache has results that DescribeWait needs for many runs. They are valid for one version of the state.
type waitCache struct {
	index   uint64
	closest map[Request]int // index of the node that findClosest returned, by Request.fitKey
}

// maxDescribedNodes limits how many comparisons of a node with a request DescribeWait makes for one version of the
// state. The limit is enough for 100 different requests on 1 000 nodes.
const maxDescribedNodes = 100_000

// closestNode returns the node on which the fewest resources are missing for a demand; nil: no node that
// takes new runs could ever meet the demand, or maxDescribedNodes is reached.
func (c *waitCache) closestNode(nodes []nodeState, d *demand) *nodeState {
	key := d.request.fitKey()
	at, known := c.closest[key]
	if !known {
		if (len(c.closest)+1)*len(nodes) > max(maxDescribedNodes, len(nodes)) {
			return nil
		}
		at = findClosest(nodes, d)
		c.closest[key] = at
	}

	if at < 0 {
		return nil
	}
	return &nodes[at]
}

// findClosest returns the index of the node on which the fewest kinds of resources are missing, and among
// equal nodes the node with the most free resources; -1: no node could run the demand if other runs ended.
func findClosest(nodes []nodeState, d *demand) int {
	closest := -1
	missing := math.MaxInt
	free := freeResources{}
	for i := range nodes {
		h := &nodes[i]
		if !h.isBlockedByRunsOnly(d) {
			continue
		}

		n := len(d.candidateOn(h).shortfalls())
		f := d.freeResourcesOn(h)
		if cmp.Or(cmp.Compare(n, missing), free.compare(f)) < 0 {
			closest = i
			missing = n
			free = f
		}
	}
	return closest
}

// shortfalls returns the filters of the resources of which the node has too little free.
func (c candidate) shortfalls() (short []*filter) {
	for _, f := range []*filter{gpuFilter, cpuFilter, memoryFilter, storageFilter} {
		if !f.passes(c) {
			short = append(short, f)
		}
	}
	return short
}

// describeShortfall says how much of a filter's resource is free on the node, and how much the run needs.
func (c candidate) describeShortfall(f *filter) string {
	if f == gpuFilter {
		return c.describeGPUs()
	}
	free := max(0, f.available(c))
	has, needs := formatAmounts(f, free, f.requested(c))
	if free == 0 {
		has = "none"
	}
	return fmt.Sprintf("waiting for %s: needs %s, but %s has %s free%s", f.noun, needs, c.node.info.Name, has, c.restText())
}
