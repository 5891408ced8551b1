package scheduler

import (
	"fmt"
	"math"
	"slices"

	"berth/model"
	"berth/state"
)

// maxReasonLength is the line length beyond which DescribeWait leaves out optional details.
const maxReasonLength = 110

// DescribeWait returns one line about a run that is waiting for resources. The line says which resource the run lacks
// and, if there is space, which runs are using it. The state stores only a summary, because these details change
// whenever a run starts or finishes. DescribeWait returns "" if it has nothing to add to the summary. nameOf must
// return "" for runs that the caller isn't allowed to see.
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

	// Keep the stored message if the run has resources reserved, is part of a gang, or is just waiting in line.
	text := run.Message
	if !run.PlaceReserved && run.Group == "" && Code(run.Reason) != CodeWaitingForTurn {
		text = c.describeShortfall(short[0])
	}

	addIfShortEnough := func(label, detail string) {
		longer := text + label + detail
		if detail != "" && len(longer) <= maxReasonLength {
			text = longer
		}
	}

	if describeUnaccepted(p.cache.nodes, d) != "" {
		addIfShortEnough("; ", "new hardware needs admin approval")
	}

	inTheWay := c.findHolders(view, short[0])
	addIfShortEnough("; blocked by ", describeHolders(view, inTheWay, short[0], nameOf))
	return text
}

// resourceWaits lists the codes that mean a run is waiting for resources.
var resourceWaits = append([]Code{CodeWaitingForTurn}, shortfallWaits...)

// waitCache caches results that DescribeWait needs for many runs. It's valid for one version of the state.
type waitCache struct {
	index   uint64          // log index of that version
	closest map[Request]int // results of findClosest, keyed by Request.fitKey
}

// maxDescribedNodes limits how many times DescribeWait checks a request against a node for one version of the state.
// It's enough for 100 distinct requests on 1,000 nodes.
const maxDescribedNodes = 100_000

// closestNode is a cached version of findClosest. It returns nil if no node that accepts runs could ever meet the
// demand, or if maxDescribedNodes has been reached.
func (c *waitCache) closestNode(nodes []nodeState, d *demand) *nodeState {
	key := d.request.fitKey()
	at, known := c.closest[key]
	if !known {
		// The first request is always checked, however large the cluster is.
		checks := (len(c.closest) + 1) * len(nodes)
		if checks > max(maxDescribedNodes, len(nodes)) {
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

// findClosest returns the index of the node that comes closest to fitting, meaning that it's short of the fewest kinds
// of resources. Ties go to the node with the most free resources. It returns -1 if no node could meet the demand even
// after other runs have finished.
func findClosest(nodes []nodeState, d *demand) int {
	closest := -1
	fewestMissing := math.MaxInt
	var mostFree freeResources
	for i := range nodes {
		n := &nodes[i]
		if !n.isBlockedByRunsOnly(d) {
			continue
		}

		missing := len(d.candidateOn(n).shortfalls())
		free := d.freeResourcesOn(n)
		winsTie := missing == fewestMissing && free.compare(mostFree) > 0
		if missing < fewestMissing || winsTie {
			closest = i
			fewestMissing = missing
			mostFree = free
		}
	}
	return closest
}

// shortfalls returns the filters for the resources that the node is short of.
func (c candidate) shortfalls() (short []*filter) {
	for _, f := range []*filter{gpuFilter, cpuFilter, memoryFilter, storageFilter} {
		if !f.passes(c) {
			short = append(short, f)
		}
	}
	return short
}

// describeShortfall says how much of f's resource the run needs and how much the node has free.
func (c candidate) describeShortfall(f *filter) string {
	if f == gpuFilter {
		return c.describeGPUs()
	}

	free := max(0, f.available(c))
	has, needs := formatAmounts(f, free, f.requested(c))
	if free == 0 {
		has = "none"
	}
	return fmt.Sprintf("waiting for %s: needs %s, but %s has %s free%s",
		f.noun, needs, c.node.info.Name, has, c.cpuOnlyText())
}
