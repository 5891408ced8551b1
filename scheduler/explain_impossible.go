package scheduler

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// This file detects requests that the cluster could never meet, however long they waited, and explains why.

// CheckPossible returns an error if the cluster's nodes could never hold the given number of identical runs at once.
// A node that hasn't reported its resources yet is assumed to be large enough.
func (p *Planner) CheckPossible(view state.View, request Request, runs int) *model.Error {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.cache.update(view, &p.scores)

	// Don't reject a run just because its volume must go on a worker node and there is none. The run can wait, with a
	// message that says what an admin can do.
	request.volume.needsWorker = false
	if reason := explainImpossibleRuns(p.cache.nodes, newDemand(&request), runs); reason != nil {
		return model.Errorf(model.Code(reason.Code), "%s", reason.Message)
	}
	return nil
}

// explainImpossibleRuns returns the reason why the given number of identical runs could never run at once, even on idle
// nodes. It returns nil if they could.
func explainImpossibleRuns(nodes []nodeState, d *demand, runs int) *Reason {
	possible := 0
	for i := range nodes {
		// New hardware counts too, even if no cluster admin has accepted it yet.
		possible += d.maxRunsOn(nodes[i].ifAccepted())
		if possible >= runs {
			return nil
		}
	}

	if len(nodes) == 0 {
		return nil // the run waits for a node to join
	}

	// The runs can't all fit. Either a single run is too large, or there are too many of them.
	if reason := explainOnAllowedNodes(nodes, d, explainImpossible); reason != nil {
		return reason
	}
	if runs == 1 {
		return nil
	}
	return gangTooLarge(nodes, d, runs)
}

// explainImpossible returns the reason why the run wouldn't fit anywhere even if every node were idle and accepting
// runs, or nil if it would fit. It ignores volumes. name is how the message refers to the nodes, such as "the cluster".
func explainImpossible(nodes []nodeState, d *demand, name string) *Reason {
	candidates := make([]candidate, len(nodes))
	for i := range nodes {
		candidates[i] = d.candidateOn(&nodes[i])
	}

	// Each filter checks one requirement of the run. Narrow the candidate nodes down one filter at a time. The filter
	// that would leave none is the reason.
	for _, f := range []*filter{shareFilter, kindFilter, gpuSharingFilter, cpuFilter, memoryFilter, storageFilter} {
		if slices.ContainsFunc(candidates, f.canEverPass) {
			candidates = slices.DeleteFunc(candidates, func(c candidate) bool { return !f.canEverPass(c) })
			continue
		}

		switch f {
		case shareFilter:
			return explainMissingShares(nodes, d)
		case gpuSharingFilter:
			return &Reason{
				Code: CodeSharingOff,
				Message: fmt.Sprintf(
					"GPU sharing is disabled on all nodes with %s. Request whole GPUs, or enable [gpu] sharing on a node",
					kindText(d, 0)),
			}
		default:
			return explainCapacity(nodes, d, name, f, candidates)
		}
	}
	return nil
}

// explainCapacity returns the reason for a run that needs more of f's resource than any candidate has. name is how the
// message refers to the nodes.
func explainCapacity(nodes []nodeState, d *demand, name string, f *filter, candidates []candidate) *Reason {
	best := slices.MaxFunc(candidates, func(a, b candidate) int {
		return cmp.Compare(f.capacityOf(a), f.capacityOf(b))
	})
	largest := f.capacityOf(best)

	// kindFilter's resource is the GPUs of the requested kind.
	if f == kindFilter {
		if reason := explainIncompatible(candidates); reason != nil {
			return reason
		}
		if largest == 0 {
			text := inventory(nodes, name)
			if hasGPUs := text != name+hasNoGPUs; hasGPUs {
				text = fmt.Sprintf("no node has %s; %s", kindText(d, 0), text)
			}
			if needsMissingSlice(nodes, d) {
				text += ". Request another GPU type, or ask an admin to create a MIG slice with this profile"
			}
			return &Reason{Code: CodeKindAbsent, Message: text}
		}
		return &Reason{
			Code: CodeCountImpossible,
			Message: fmt.Sprintf("no node has %d %s (max %d per node); %s",
				d.count, kindText(d, d.count), largest, inventory(nodes, name)),
		}
	}

	// The resource is CPU, memory or storage. The candidates are just the nodes with enough GPUs, so say so.
	among := ""
	if d.count > 0 {
		among = fmt.Sprintf(" with %d %s", d.count, kindText(d, d.count))
	}

	needs, most := formatPair(f, f.requested(best), largest)
	text := fmt.Sprintf("no node%s has %s%s (max %s)", among, needs, best.cpuOnlyText(), most)
	if best.node.withholdsFrom(d) { // a CPU-only run on a node with GPUs
		text += fmt.Sprintf(
			"; the rest is set aside for GPU runs. Request less (%s), request a GPU, or ask an admin to lower [gpu] node_percent",
			f.flag)
	} else {
		text += fmt.Sprintf(". Request less (%s)", f.flag)
	}
	return &Reason{Code: CodeResourcesImpossible, Message: text}
}

// needsMissingSlice reports whether the run requests a MIG profile that no node has. A slice that exists but is
// unusable doesn't count as missing, because the inventory already says what's wrong with it.
func needsMissingSlice(nodes []nodeState, d *demand) bool {
	if !gpu.NamesMIG(d.request.Resources.GPUType) {
		return false
	}

	for i := range nodes {
		for j := range nodes[i].info.Devices {
			if d.matches(&nodes[i].info.Devices[j].Info) {
				return false
			}
		}
	}
	return true
}

// hasNoGPUs ends the inventory of nodes without any GPUs.
const hasNoGPUs = " has no GPUs"

// inventory lists the nodes' devices by type, in a sentence that starts with subject, such as "the cluster".
func inventory(nodes []nodeState, subject string) string {
	devices := map[string]int{}    // usable devices, keyed by type
	nodeCounts := map[string]int{} // nodes that have such a device, keyed by type
	unusable := map[string]int{}   // unusable devices, keyed by description
	for i := range nodes {
		typesOnNode := map[string]bool{}
		for j := range nodes[i].info.Devices {
			info := &nodes[i].info.Devices[j]
			if info.Missing || info.Unaccepted {
				continue
			}
			if info.Unusable != "" {
				unusable[info.Type+" (unusable: "+info.Unusable+")"]++
				continue
			}

			devices[info.Type]++
			typesOnNode[info.Type] = true
		}

		for name := range typesOnNode {
			nodeCounts[name]++
		}
	}

	if len(devices)+len(unusable) == 0 {
		return subject + hasNoGPUs
	}

	var parts []string
	for _, name := range slices.Sorted(maps.Keys(devices)) {
		parts = append(parts, fmt.Sprintf("%d × %s on %s", devices[name], name, words.Count(nodeCounts[name], "node")))
	}
	for _, name := range slices.Sorted(maps.Keys(unusable)) {
		parts = append(parts, fmt.Sprintf("%d × %s", unusable[name], name))
	}
	return subject + " has " + strings.Join(parts, ", ")
}

// gangTooLarge returns the reason why a gang wouldn't fit even on idle nodes, or nil if it would. A gang is a group of
// runs, called ranks, that must start together, and size is their number.
func gangTooLarge(nodes []nodeState, d *demand, size int) *Reason {
	return explainOnAllowedNodes(nodes, d, func(nodes []nodeState, d *demand, name string) *Reason {
		possible := 0
		candidates := make([]candidate, len(nodes))
		for i := range nodes {
			possible = min(size, possible+d.maxRunsOn(&nodes[i]))
			candidates[i] = d.candidateOn(&nodes[i])
		}

		if possible == size {
			return nil
		}

		if reason := explainIncompatible(candidates); reason != nil {
			reason.Message = fmt.Sprintf("a gang of %d can never fit (room for %s): %s",
				size, words.Count(possible, "rank"), reason.Message)
			return reason
		}

		if d.count > 0 {
			return &Reason{
				Code: CodeCountImpossible,
				Message: fmt.Sprintf("a gang of %d with %d %s each can never fit (room for %s); %s",
					size, d.count, kindText(d, d.count), words.Count(possible, "rank"), inventory(nodes, name)),
			}
		}

		return &Reason{
			Code: CodeResourcesImpossible,
			Message: fmt.Sprintf("a gang of %d with %s each can never fit: %s has room for %s",
				size, describeNeeds(&d.request.Resources), name, words.Count(possible, "rank")),
		}
	})
}

// maxRunsOn returns how many runs with this demand would fit on node n if it were idle and accepting runs.
func (d *demand) maxRunsOn(n *nodeState) int {
	c := d.candidateOn(n)
	if !canEverFit(c) {
		return 0
	}

	// The scarcest resource decides. MaxInt32 stands for "unlimited", and is small enough not to overflow below.
	runs := int64(math.MaxInt32)
	for _, f := range []*filter{kindFilter, cpuFilter, memoryFilter, storageFilter} {
		capacity := min(f.capacityOf(c), math.MaxInt32)
		// kindFilter counts the GPUs of the requested kind. Runs that need a fraction of a GPU can share each of them.
		if f == kindFilter {
			capacity *= int64(gpu.MilliPerDevice / d.milli)
		}
		if requested := f.requested(c); requested > 0 {
			runs = min(runs, capacity/requested)
		}
	}
	return int(runs)
}
