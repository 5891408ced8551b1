package scheduler

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"berth/gpu"
	"berth/model"
	"berth/state"
)

// Code names the reason why a run isn't placed. Codes are part of the API.
type Code string

// The first five codes are final: no registered node can ever run the request. With the other
// codes, the run waits.
const (
	CodeKindAbsent               = Code(model.CodeGPUKindAbsent)
	CodeCountImpossible          = Code(model.CodeGPUCountImpossible)
	CodeResourcesImpossible      = Code(model.CodeResourcesImpossible)
	CodeSharingOff               = Code(model.CodeGPUSharingOff)
	CodeShareAbsent              = Code(model.CodeShareAbsent)
	CodeWaitingForNode      Code = "waiting_for_node"
	CodeWaitingForVolume    Code = "waiting_for_volume"
	CodeWaitingForShare     Code = "waiting_for_share"
	CodeWaitingForImage     Code = "waiting_for_image"
	CodeWaitingForGPU       Code = "waiting_for_gpu"
	CodeWaitingForSlice     Code = "waiting_for_slice" // a node makes a MIG slice for the run, or has failed to
	CodeWaitingForCPU       Code = "waiting_for_cpu"
	CodeWaitingForMemory    Code = "waiting_for_memory"
	CodeWaitingForStorage   Code = "waiting_for_storage"
	CodeWaitingForTurn      Code = "waiting_for_turn" // runs earlier in the queue come first
	// CodeWaitingForReservation: the run would overlap a reservation that an admin has made for somebody else.
	CodeWaitingForReservation = Code(model.ReasonWaitingForReservation)
	// CodeWaitingForOtherPlace: the previous run has just failed on the free host or GPU.
	CodeWaitingForOtherPlace = Code(model.ReasonWaitingForOtherPlace)
	// CodeWaitingForLentGPUs: runs of other workspaces give back the guaranteed GPUs of the run's workspace.
	CodeWaitingForLentGPUs = Code(model.ReasonWaitingForLentGPUs)
	// CodeWaitingForAcceptance: the run needs hardware of a worker that no cluster admin has accepted yet.
	CodeWaitingForAcceptance = Code(model.ReasonWaitingForAcceptance)
)

// Reason says why a run isn't placed: a code for programs, a message for people.
type Reason struct {
	Code    Code
	Message string
	// Summary is the text that the state stores instead of Message; empty: the state stores
	// Message. The summary has no numbers that change when other runs start or end, because each
	// change of the stored text is a log entry and an event.
	Summary string
}

// Final reports whether the run fails, because no registered node can ever run it.
func (r *Reason) Final() bool { return model.Code(r.Code).IsImpossible() }

// explain returns why a run fits on no host.
func explain(hosts []host, d *demand) *Reason {
	if len(hosts) == 0 {
		return &Reason{Code: CodeWaitingForNode, Message: "no node is registered yet"}
	}
	reason := explainImpossible(hosts, d)
	if reason == nil {
		reason = explainVolume(hosts, d)
	}
	if reason == nil {
		reason = explainBusy(hosts, d)
	}
	return withUnaccepted(reason, hosts, d)
}

// explainImpossible returns why the run would fit on no host even if all hosts were idle and
// took new runs; nil: the run would fit somewhere. Volumes don't count.
func explainImpossible(hosts []host, d *demand) *Reason {
	candidates := make([]candidate, len(hosts))
	for i := range hosts {
		candidates[i] = d.candidateOn(&hosts[i])
	}
	for _, f := range []*filter{sharedDirFilter, kindFilter, gpuSharingFilter, cpuFilter, memoryFilter, storageFilter} {
		switch {
		case slices.ContainsFunc(candidates, f.canEverPass):
			candidates = slices.DeleteFunc(candidates, func(c candidate) bool { return !f.canEverPass(c) })
		case f == sharedDirFilter:
			return explainMissingDirs(hosts, d)
		case f == gpuSharingFilter:
			return &Reason{Code: CodeSharingOff, Message: fmt.Sprintf("no node with %s allows sharing: ask for whole GPUs, or set [gpu] sharing on a node",
				kindText(d, 0))}
		default:
			return explainCapacity(hosts, d, f, candidates)
		}
	}
	return nil
}

// explainCapacity returns the reason for a run that needs more of a filter's resource than any candidate has.
func explainCapacity(hosts []host, d *demand, f *filter, candidates []candidate) *Reason {
	largest := int64(0)
	for _, c := range candidates {
		largest = max(largest, f.capacityOf(c))
	}
	switch {
	case f == kindFilter && largest == 0:
		return &Reason{Code: CodeKindAbsent, Message: fmt.Sprintf("no node has %s%s; %s", kindText(d, 0), missingSliceText(hosts, d), inventory(hosts))}
	case f == kindFilter:
		return &Reason{Code: CodeCountImpossible, Message: fmt.Sprintf("no node has %d %s, the most on one node is %d; %s",
			d.count, kindText(d, d.count), largest, inventory(hosts))}
	}
	among := ""
	if d.count > 0 {
		among = fmt.Sprintf(" with %d %s", d.count, kindText(d, d.count))
	}
	return &Reason{Code: CodeResourcesImpossible, Message: fmt.Sprintf("no node%s offers %s; the most is %s",
		among, f.format(f.requested(d)), f.format(largest))}
}

// missingSliceText says that the requested MIG profile is missing, though the cluster may have
// GPUs of the same model.
func missingSliceText(hosts []host, d *demand) string {
	if !gpu.NamesMIG(d.request.Resources.GPUType) {
		return ""
	}
	for i := range hosts {
		for j := range hosts[i].node.Devices {
			if d.matches(&hosts[i].node.Devices[j].Info) { // such a slice exists but is unusable; inventory says why
				return ""
			}
		}
	}
	return ": no GPU has a MIG slice of this profile"
}

// inventory lists the cluster's devices by type.
func inventory(hosts []host) string {
	devices, nodes, unusable := map[string]int{}, map[string]int{}, map[string]int{}
	for i := range hosts {
		here := map[string]bool{}
		for j := range hosts[i].node.Devices {
			info := &hosts[i].node.Devices[j]
			switch {
			case info.Missing, info.Unaccepted:
			case info.Unusable != "":
				unusable[info.Type+" that can't be used ("+info.Unusable+")"]++
			default:
				devices[info.Type]++
				here[info.Type] = true
			}
		}
		for name := range here {
			nodes[name]++
		}
	}
	if len(devices)+len(unusable) == 0 {
		return "the cluster has no GPUs"
	}
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(devices)) {
		parts = append(parts, fmt.Sprintf("%d × %s on %s", devices[name], name, countOf(nodes[name], "node")))
	}
	for _, name := range slices.Sorted(maps.Keys(unusable)) {
		parts = append(parts, fmt.Sprintf("%d × %s", unusable[name], name))
	}
	return "the cluster has " + strings.Join(parts, ", ")
}

// explainVolume returns why a run can't start on the node with its volume, if that node is
// gone, takes no new runs, or is too small; otherwise nil.
func explainVolume(hosts []host, d *demand) *Reason {
	if d.request.Node == "" {
		return nil
	}
	i, found := findHost(hosts, d.request.Node)
	if !found {
		return &Reason{Code: CodeWaitingForVolume, Message: fmt.Sprintf(
			"its volume is on node %s, which is not in the cluster; bring the node back, or start with a fresh volume", d.request.Node)}
	}
	c := d.candidateOn(&hosts[i])
	for _, f := range filters {
		if !f.canEverPass(c) {
			return &Reason{Code: CodeWaitingForVolume, Message: fmt.Sprintf(
				"its volume is on node %s, which can never run it (%s, even when idle); ask for less, move the volume, or start with a fresh one",
				c.host.node.Name, f.describe(c))}
		}
	}
	if closed := statusText(c.host.node.Status); closed != "" {
		return &Reason{Code: CodeWaitingForVolume, Message: fmt.Sprintf(
			"its volume is on node %s, which is %s: it waits for that node, or starts elsewhere with an empty one (berth instance start %s --fresh-volume)",
			c.host.node.Name, closed, anyInstance)}
	}
	return nil
}

// explainBusy counts the hosts by the first filter that they fail. The code of the result comes from the host that is
// closest to fitting: the host that gets furthest in the list of filters.
func explainBusy(hosts []host, d *demand) *Reason {
	closest, reached := schedulableFilter, -1
	filters := append(slices.Clone(filters), reservedFilter)
	counts := make([]map[string]int, len(filters))
	largest := make([]int64, len(filters))
	for i := range hosts {
		c := d.candidateOn(&hosts[i])
		f := cmp.Or(firstFailedFilter(c), reservedFilter)
		at := slices.Index(filters, f)
		if counts[at] == nil {
			counts[at] = map[string]int{}
		}
		counts[at][f.describe(c)]++
		if f.available != nil {
			largest[at] = max(largest[at], f.available(c))
		}
		if at > reached && canEverFit(c) {
			closest, reached = f, at
		}
	}
	var parts []string
	for at, f := range filters {
		for _, label := range slices.Sorted(maps.Keys(counts[at])) {
			parts = append(parts, fmt.Sprintf("%d %s%s", counts[at][label], label, maxAvailableText(f, largest[at])))
		}
	}
	message := countOf(len(hosts), "node") + ": " + strings.Join(parts, ", ")
	if closest == storageFilter {
		message += detachedText(hosts)
	}
	return &Reason{Code: closest.code, Message: message, Summary: summaryOf(closest, d)}
}

// summaryOf says what a run waits for if a filter fails.
func summaryOf(f *filter, d *demand) string {
	switch f.code {
	case CodeWaitingForGPU:
		if !d.wantsWholeDevices() {
			return fmt.Sprintf("it waits for %d/1000 of %d %s", d.milli, d.count, kindText(d, d.count))
		}
		return fmt.Sprintf("it waits for %d free %s on one node", d.count, kindText(d, d.count))
	case CodeWaitingForCPU, CodeWaitingForMemory, CodeWaitingForStorage:
		return "it waits for " + f.format(f.requested(d)) + " on one node"
	case CodeWaitingForImage:
		return "no free node has its image " + d.request.Image.name + ", which was imported: import it on other nodes too (berth image import FILE --node NODE)"
	case CodeWaitingForTurn:
		return "the free places are reserved for runs before it in the queue"
	case CodeWaitingForNode:
		return "no node that could run it takes new runs now"
	}
	return ""
}

// canEverFit reports whether the run would fit on the host if the host were idle and took new
// runs.
func canEverFit(c candidate) bool {
	return !slices.ContainsFunc(filters, func(f *filter) bool { return !f.canEverPass(c) })
}

// detachedText says how much storage detached volumes use; empty: none.
func detachedText(hosts []host) string {
	sum := int64(0)
	for i := range hosts {
		sum += hosts[i].node.DetachedVolumesMiB
	}
	if sum == 0 {
		return ""
	}
	return fmt.Sprintf("; detached volumes have %s, removing them makes room", storage(sum))
}

// maxAvailableText says how much the best of the refused nodes has free.
func maxAvailableText(f *filter, largest int64) string {
	switch {
	case f == gpuFilter:
		return fmt.Sprintf(" (at most %d)", largest)
	case f.format != nil:
		return " (at most " + f.format(largest) + ")"
	}
	return ""
}

// countOf writes a number with a noun, such as "1 node" or "2 nodes".
func countOf(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// CheckPossible returns why the registered nodes could never run a number of equal runs at the same time; nil: they
// could, or a node hasn't reported its resources.
func (p *Planner) CheckPossible(view state.View, request Request, runs int) *model.Error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cache.update(view, &p.scores)
	if reason := explainImpossibleRuns(p.cache.hosts, newDemand(&request), runs); reason != nil {
		return model.Errorf(model.Code(reason.Code), "%s", reason.Message)
	}
	return nil
}

// explainImpossibleRuns returns why a number of equal runs could never run at the same time, even on idle
// hosts; nil: they could.
func explainImpossibleRuns(hosts []host, d *demand, runs int) *Reason {
	d.acceptsNewSlice = d.acceptsNewSlice && runs == 1
	possible := 0
	for i := range hosts {
		if possible += d.maxRunsOn(hosts[i].ifAccepted()); possible >= runs {
			return nil
		}
	}
	if len(hosts) == 0 {
		return nil
	}
	if reason := explainImpossible(hosts, d); reason != nil || runs == 1 {
		return reason
	}
	return gangTooLarge(hosts, d, runs, possible)
}
