package scheduler

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"berth/gpu"
	"berth/internal/words"
	"berth/state/fit"
)

// filter is one condition that a node must meet for a run. The filters of resources compare amounts, so that a
// message can say how much is missing.
type filter struct {
	code     Code                     // of runs that wait because of this filter
	problems fit.Problems             // a node with one of these fails; 0: the amounts or isPossible decide
	describe func(c candidate) string // why a node fails, such as "is cordoned"; begins with "has" or "is"; nil: see describeLack
	// isPossible reports whether the node can ever meet a condition that isn't an amount; nil: each node can.
	isPossible func(c candidate) bool

	// These fields are nil if the condition isn't an amount.
	requested func(c candidate) int64 // amount that the run needs on the node
	available func(c candidate) int64 // amount that the node has free now
	capacity  func(c candidate) int64 // amount that the node has when it is idle and takes new runs
	format    func(int64) string      // writes an amount with its unit; nil for GPUs
	noun      string                  // what the amount measures; empty for GPUs
	flag      string                  // the flag that sets the amount; empty for GPUs
}

// passes reports whether a node meets the condition now.
func (f *filter) passes(c candidate) bool {
	switch {
	case f.problems != 0:
		return c.problems&f.problems == 0
	case f.available != nil:
		return f.available(c) >= f.requested(c)
	}
	return f.isPossible(c)
}

// canEverPass reports whether an idle node would meet the condition.
func (f *filter) canEverPass(c candidate) bool {
	if f.capacity != nil {
		return f.capacityOf(c) >= f.requested(c)
	}
	return f.isPossible == nil || f.isPossible(c)
}

// capacityOf returns the capacity of a node. Before the first report of the node, the capacity is unlimited: a new node
// has 0 cores until then, and a request must not fail permanently because of that.
func (f *filter) capacityOf(c candidate) int64 {
	if !c.node.info.HasReportedDevices {
		return math.MaxInt64
	}
	return f.capacity(c)
}

// filters has all filters. The order matters: the message that says why a run waits names only the first failed filter
// of each node.
var filters = []*filter{volumeFilter, ruleFilter, schedulableFilter, shareFilter, kindFilter, gpuSharingFilter,
	multiGPUFilter, gpuFilter, cpuFilter, memoryFilter, storageFilter, fullFilter, imageFilter, calendarFilter}

var volumeFilter = &filter{
	code:       CodeWaitingForVolume,
	isPossible: func(c candidate) bool { return c.demand.acceptsNode(c.node) },
	describe: func(c candidate) string {
		if c.demand.request.isBound() {
			return "has no access to the volume"
		}
		return "isn't an allowed destination for the volume"
	},
}

var schedulableFilter = &filter{
	code:     CodeWaitingForNode,
	problems: fit.NodeFenced | fit.NodeDraining | fit.NodeCordoned | fit.NodeUnreachable | fit.NodeNotReady,
	describe: func(c candidate) string {
		text := statusText(c.node.info.Status)
		if c.node.info.Reason != "" && text == statusText(fit.NodeNotReady) {
			text += " (" + words.Reason(c.node.info.Reason) + ")"
		}
		return "is " + text
	},
}

// kindFilter fails for nodes with too few devices of the requested kind, busy devices included.
var kindFilter = &filter{
	code:      CodeWaitingForGPU,
	requested: func(c candidate) int64 { return int64(c.demand.count) },
	available: func(c candidate) int64 { return int64(c.matching) },
	// Missing GPUs count: the driver may list them again, or `berth admin device forget` removes them.
	capacity: func(c candidate) int64 { return int64(c.matching + c.missing) },
	describe: func(c candidate) string {
		switch {
		case !c.node.info.HasReportedDevices:
			return "has no GPU inventory yet"
		case c.matching == 0 && c.missing > 0:
			return fmt.Sprintf("has %s that the driver no longer detects", kindText(c.demand, 0))
		case c.matching == 0 && c.unusableReason != "":
			return fmt.Sprintf("has only unusable %s (%s)", kindText(c.demand, 0), c.unusableReason)
		case c.matching == 0:
			return "has no " + kindText(c.demand, 0)
		default:
			return fmt.Sprintf("has only %d %s", c.matching, kindText(c.demand, c.matching))
		}
	},
}

// gpuSharingFilter fails if the run wants a fraction of a GPU, on nodes that give runs whole GPUs only.
var gpuSharingFilter = &filter{
	code:       CodeSharingOff,
	problems:   fit.SharingOff,
	isPossible: func(c candidate) bool { return c.problems&fit.SharingOff == 0 || !c.node.info.HasReportedDevices },
	describe:   func(candidate) string { return "has GPU sharing disabled" },
}

// multiGPUFilter fails for nodes with too few devices that work together, busy devices included. The run waits for a
// repair.
var multiGPUFilter = &filter{
	code:      CodeWaitingForGPU,
	requested: kindFilter.requested,
	available: func(c candidate) int64 { return int64(c.matching - c.multiGPUFaults) },
	capacity:  kindFilter.capacity,
	describe: func(c candidate) string {
		return fmt.Sprintf("has %d of %d %s with a fault that prevents multi-GPU runs (see berth admin device ls)",
			c.multiGPUFaults, c.matching, kindText(c.demand, c.matching))
	},
}

var gpuFilter = &filter{
	code:      CodeWaitingForGPU,
	requested: kindFilter.requested,
	available: func(c candidate) int64 { return int64(len(c.freeDevices)) },
	capacity:  kindFilter.capacity,
}

var cpuFilter = &filter{
	code:      CodeWaitingForCPU,
	problems:  fit.CPU,
	requested: func(c candidate) int64 { return c.demand.needsOn(c.node).CPUMilli },
	available: func(c candidate) int64 { return c.node.freeFor(c.demand).CPUMilli },
	capacity:  func(c candidate) int64 { return c.node.totalFor(c.demand).CPUMilli },
	format:    words.Cores,
	noun:      "CPUs",
	flag:      "--cpus",
}

var memoryFilter = &filter{
	code:      CodeWaitingForMemory,
	problems:  fit.Memory,
	requested: func(c candidate) int64 { return c.demand.needsOn(c.node).MemoryMiB },
	available: func(c candidate) int64 { return c.node.freeFor(c.demand).MemoryMiB },
	capacity:  func(c candidate) int64 { return c.node.totalFor(c.demand).MemoryMiB },
	format:    memory,
	noun:      "memory",
	flag:      "--memory",
}

var storageFilter = &filter{
	code:      CodeWaitingForStorage,
	problems:  fit.Storage,
	requested: func(c candidate) int64 { return c.demand.needsOn(c.node).StorageMiB },
	available: func(c candidate) int64 {
		return max(0, c.node.freeFor(c.demand).StorageMiB) + c.demand.existingStorage(c.node)
	},
	capacity: func(c candidate) int64 {
		return max(c.node.totalFor(c.demand).StorageMiB, c.demand.existingStorage(c.node))
	},
	format: storage,
	noun:   "storage",
	flag:   "--storage",
}

var fullFilter = &filter{
	code:     CodeWaitingForNode,
	problems: fit.NodeFull,
	describe: func(candidate) string { return fmt.Sprintf("is at the per-node run limit (%d)", fit.MaxRuns) },
}

// reservedFilter describes nodes on which the run would fit if no resources were reserved for other runs. It isn't in
// filters: only explainBusy sees the nodes without their reserved places.
var reservedFilter = &filter{
	code:     CodeWaitingForTurn,
	describe: func(candidate) string { return "has free resources that are reserved for another run" },
}

// firstFailedFilter returns the first filter that fails; nil: the run fits on the node.
func firstFailedFilter(c candidate) *filter {
	for _, f := range filters {
		if !f.passes(c) {
			return f
		}
	}
	return nil
}

// canEverFit reports whether the run would fit on the node if the node were idle and took new
// runs.
func canEverFit(c candidate) bool {
	return !slices.ContainsFunc(filters, func(f *filter) bool { return !f.canEverPass(c) })
}

// kindText names the requested kind of GPU, such as "H100 or A100 with at least 40 GiB" or "GPUs". n
// is the number in front of it, for the plural; 0: no number.
func kindText(d *demand, n int) string {
	r := &d.request.Resources
	text := strings.Join(slices.Collect(gpu.Alternatives(r.GPUType)), " or ")
	if text == "" {
		text = strings.TrimSpace(strings.ToUpper(r.GPUVendor) + " GPU")
		if n != 1 {
			text += "s"
		}
	}

	if r.GPUMemoryMiB > 0 {
		text += fmt.Sprintf(" with at least %s", words.Size(r.GPUMemoryMiB))
	}
	return text
}

func memory(mib int64) string { return words.Size(mib) + " of memory" }

func storage(mib int64) string { return words.Size(mib) + " of storage" }
