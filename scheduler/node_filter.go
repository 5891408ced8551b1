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

// filter is one condition that a node must meet to take a run. It's checked against a candidate, which pairs a node
// with the run's demand. A filter answers two questions:
//
//   - Does the node meet the condition now? The passes method uses problems if that's set, or else available, or else
//     isPossible.
//   - Would the node meet it if it were idle? The canEverPass method uses capacity if that's set, or else isPossible.
//     If neither is set, the answer is yes.
//
// A filter that sets problems can still set available, so that messages can say how much is missing.
type filter struct {
	// code is the reason code for runs that wait because of this filter.
	code Code
	// problems is a set of flags. A candidate that has any of them fails.
	problems fit.Problems
	// describe says why a node fails, in a phrase that starts with "has" or "is", such as "is cordoned". If it's nil,
	// describeLack is used.
	describe func(c candidate) string
	// isPossible reports whether the node could ever meet a condition that isn't an amount.
	isPossible func(c candidate) bool

	// The remaining fields are only set for filters that compare amounts. GPU filters don't set format, noun or flag.
	requested func(c candidate) int64 // how much the run needs on the node
	available func(c candidate) int64 // how much the node has free now
	capacity  func(c candidate) int64 // how much the node has when it's idle and accepting runs
	format    func(int64) string      // formats an amount with its unit
	noun      string                  // the name of the resource
	flag      string                  // the command-line flag that sets the amount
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

// capacityOf returns the node's capacity, which counts as unlimited until the node's first report. A new node shows 0
// CPUs until then, and that must not make a request fail permanently.
func (f *filter) capacityOf(c candidate) int64 {
	if !c.node.info.HasReportedDevices {
		return math.MaxInt64
	}
	return f.capacity(c)
}

// filters lists all filters. The order matters, because a waiting run's message only mentions the first filter that
// each node fails.
var filters = []*filter{
	volumeFilter, ruleFilter, schedulableFilter, shareFilter, kindFilter, gpuSharingFilter, multiGPUFilter,
	gpuFilter, cpuFilter, memoryFilter, storageFilter, fullFilter, imageFilter, calendarFilter,
}

// volumeFilter rejects nodes that don't have the run's volume and can't receive it.
var volumeFilter = &filter{
	code:       CodeWaitingForVolume,
	isPossible: func(c candidate) bool { return c.demand.volumeAllows(c.node) },
	describe: func(c candidate) string {
		if c.demand.request.isBound() {
			return "has no access to the volume"
		}
		return "isn't an allowed destination for the volume"
	},
}

// schedulableFilter rejects nodes that aren't accepting new runs.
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

// kindFilter rejects nodes that have too few devices of the requested kind (candidate.matching), even counting busy
// ones.
var kindFilter = &filter{
	code:      CodeWaitingForGPU,
	requested: func(c candidate) int64 { return int64(c.demand.count) },
	available: func(c candidate) int64 { return int64(c.matching) },
	// Missing GPUs count until `berth admin device forget` removes them, because the driver may list them again.
	capacity: func(c candidate) int64 { return int64(c.matching + c.missing) },
	describe: func(c candidate) string {
		switch {
		case !c.node.info.HasReportedDevices:
			return "has no GPU inventory yet"
		case c.incompatible > 0:
			return "has a driver or GPUs that the image doesn't support"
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

// gpuSharingFilter rejects nodes that only hand out whole GPUs if the run wants a fraction of one. As in capacityOf, a
// node isn't ruled out for good before its first report.
var gpuSharingFilter = &filter{
	code:       CodeSharingOff,
	problems:   fit.SharingOff,
	isPossible: func(c candidate) bool { return c.problems&fit.SharingOff == 0 || !c.node.info.HasReportedDevices },
	describe:   func(candidate) string { return "has GPU sharing disabled" },
}

// multiGPUFilter rejects nodes on which faults leave too few devices that can work together, even counting busy ones.
// The run then waits for a repair.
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

// gpuFilter rejects nodes that have too few free devices of the requested kind.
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

// fullFilter rejects nodes that already have the maximum number of runs.
var fullFilter = &filter{
	code:     CodeWaitingForNode,
	problems: fit.NodeFull,
	describe: func(candidate) string { return fmt.Sprintf("is at the per-node run limit (%d)", fit.MaxRuns) },
}

// reservedFilter describes nodes where the run would fit if nothing were reserved for other waiting runs. It has no
// condition and isn't in filters: explainBusy finds such nodes itself.
var reservedFilter = &filter{
	code:     CodeWaitingForTurn,
	describe: func(candidate) string { return "has free resources that are reserved for another run" },
}

// firstFailedFilter returns the first filter that the candidate fails, or nil if the run fits on the node.
func firstFailedFilter(c candidate) *filter {
	for _, f := range filters {
		if !f.passes(c) {
			return f
		}
	}
	return nil
}

// canEverFit reports whether the run would fit on the node if it were idle and accepting runs.
func canEverFit(c candidate) bool {
	return !slices.ContainsFunc(filters, func(f *filter) bool { return !f.canEverPass(c) })
}

// kindText names the requested kind of GPU, such as "H100 or A100 with at least 40 GiB" or "GPUs". n is the number that
// will precede the text, which decides between singular and plural. Pass 0 if no number does.
func kindText(d *demand, n int) string {
	r := &d.request.Resources
	types := slices.Collect(gpu.Alternatives(r.GPUType))
	text := strings.Join(types, " or ")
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
