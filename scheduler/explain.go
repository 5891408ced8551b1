package scheduler

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"berth/internal/words"
)

// This file builds the message for a run that doesn't fit anywhere. It's based on the filters in node_filter.go, each
// of which is one condition that a node must meet, such as having enough free memory.

// explain returns the reason why a run doesn't fit on any node.
func explain(nodes []nodeState, d *demand) *Reason {
	if len(nodes) == 0 {
		return &Reason{Code: CodeWaitingForNode, Message: "waiting for a node: none has joined the cluster yet"}
	}

	reason := explainOnAllowedNodes(nodes, d, explainImpossible)
	if reason == nil {
		reason = explainVolume(nodes, d)
	}
	if reason == nil {
		reason = explainBusy(nodes, d)
	}

	// Also say if the run could use new hardware that no cluster admin has accepted yet.
	return withUnaccepted(reason, nodes, d)
}

// explainBusy groups the nodes by the first filter that they fail, and describes each group. The reason's code comes
// from the node that is closest to fitting, which is the one that gets furthest through the list of filters.
func explainBusy(nodes []nodeState, d *demand) *Reason {
	allFilters := append(slices.Clone(filters), reservedFilter)
	failures := make([]filterFailures, len(allFilters)) // one for each filter

	closest := schedulableFilter // the filter that stops the node that is closest to fitting
	closestAt := -1              // index of closest in allFilters
	for i := range nodes {
		c := d.candidateOn(&nodes[i])
		f := firstFailedFilter(c)
		if f == nil {
			// The node passes every filter, so its free resources must be reserved for other waiting runs.
			f = reservedFilter
		}

		at := slices.Index(allFilters, f)
		failures[at].add(f, c)
		if at > closestAt && canEverFit(c) {
			closest = f
			closestAt = at
		}
	}

	var parts []string
	for at, f := range allFilters {
		parts = failures[at].appendSentences(parts, f)
	}

	message := strings.Join(parts, "; ")
	if closest == storageFilter {
		message += detachedText(nodes)
	}
	if closest == gpuFilter {
		message += describeDrainsInTheWay(nodes, d)
	}
	return &Reason{Code: closest.code, Message: message, Summary: summaryOf(closest, d)}
}

// filterFailures collects the nodes that fail one filter. There are two kinds of filters. One with a describe function
// describes each node, and nodes with the same description form a group. One without it compares amounts, and all of
// its nodes form a single group, which is described by the node that has the most free.
type filterFailures struct {
	names map[string][]string // node names by description, which is "" if the filter compares amounts

	// These are only set if the filter compares amounts.
	mostFree     int64     // the most that any of the nodes has free
	mostFreeNode candidate // the node that has that amount
}

// add records that c's node fails filter f.
func (g *filterFailures) add(f *filter, c candidate) {
	description := ""
	if f.describe != nil {
		description = f.describe(c)
	} else if free := max(0, f.available(c)); free >= g.mostFree {
		g.mostFree = free
		g.mostFreeNode = c
	}

	if g.names == nil {
		g.names = map[string][]string{}
	}
	g.names[description] = append(g.names[description], c.node.info.Name)
}

// appendSentences appends one sentence for each group of nodes that fail filter f.
func (g *filterFailures) appendSentences(sentences []string, f *filter) []string {
	for _, description := range slices.Sorted(maps.Keys(g.names)) {
		names := g.names[description]
		if description == "" {
			description = describeLack(f, g.mostFreeNode, g.mostFree, len(names) > 1)
		}
		sentences = append(sentences, sentenceAbout(names, description))
	}
	return sentences
}

// summaryOf returns the one-line summary for a run that is waiting because of filter f.
func summaryOf(f *filter, d *demand) string {
	switch f.code {
	case CodeWaitingForGPU:
		if f == multiGPUFilter {
			return "waiting for a GPU repair: too many GPUs have faults that limit them to single-GPU runs"
		}
		if d.count == 1 {
			return "waiting for " + describeGPURequest(d)
		}
		return "waiting for " + describeGPURequest(d) + " on one node"
	case CodeWaitingForCPU, CodeWaitingForMemory, CodeWaitingForStorage:
		r := d.request.Resources.Known()
		var amount int64
		switch f {
		case cpuFilter:
			amount = r.CPUMilli
		case memoryFilter:
			amount = r.MemoryMiB
		case storageFilter:
			amount = r.StorageMiB
		}
		if amount > 0 {
			return "waiting for " + f.format(amount) + " on one node"
		}
		// The run didn't ask for an amount, so it needs the default that comes with its GPUs.
		return "waiting for " + f.noun + ": other runs are using more than the per-GPU default"
	case CodeWaitingForImage:
		return "waiting for image " + d.request.Image.name + ": no free node has it or can fetch it"
	case CodeWaitingForTurn:
		return "waiting in line: available resources are reserved for runs that are ahead in the queue"
	case CodeWaitingForNode:
		return "waiting for a node: no suitable node is accepting new runs"
	case CodeWaitingForShare:
		shares := strings.Join(d.request.Shares.Names(), " or ")
		return "waiting for a share: " + shares + " is unavailable on the nodes that fit"
	case CodeWaitingForReservation:
		return "waiting for CPUs or memory: the free capacity is set aside for a reservation"
	}
	return ""
}

// detachedText returns a remark about the storage used by detached volumes, or "" if they use none.
func detachedText(nodes []nodeState) string {
	var sum int64
	for i := range nodes {
		sum += nodes[i].info.DetachedVolumesMiB
	}
	if sum == 0 {
		return ""
	}
	return fmt.Sprintf("; detached volumes use %s (delete them to free space)", words.Size(sum))
}

// sentenceAbout puts a subject in front of a description that starts with "has", "is", "isn't" or "doesn't". The subject
// is the node's name if there is only one, and the number of nodes otherwise.
func sentenceAbout(names []string, description string) string {
	if len(names) == 1 {
		return names[0] + " " + description
	}

	verb, rest, _ := strings.Cut(description, " ")
	var plural string
	switch verb {
	case "has":
		plural = "have"
	case "is":
		plural = "are"
	case "isn't":
		plural = "aren't"
	case "doesn't":
		plural = "don't"
	}
	return fmt.Sprintf("%d nodes %s %s", len(names), plural, rest)
}

// describeLack says that one or several nodes have too little of a resource. It's used for filters that have no
// describe function. Of those nodes, c has the most free, and free is that amount.
func describeLack(f *filter, c candidate, free int64, several bool) string {
	d := c.demand
	quantifier := "only"
	if several {
		quantifier = "at most"
	}

	if f != gpuFilter {
		has, needs := formatPair(f, free, f.requested(c))
		if free <= 0 { // say "no memory" rather than give an amount
			has = f.noun
			quantifier = "no"
		}
		return fmt.Sprintf("has %s %s free%s (needs %s)", quantifier, has, c.cpuOnlyText(), needs)
	}

	kind := kindText(d, max(1, int(free)))
	if d.wantsWholeDevices() {
		kind = "free " + kind
	} else {
		kind += " with " + words.Percent(int64(d.milli)) + " free"
	}

	switch {
	case free > 0:
		return fmt.Sprintf("has %s %d %s (needs %d)", quantifier, free, kind, d.count)
	case d.count > 1:
		return fmt.Sprintf("has no %s (needs %d)", kind, d.count)
	}
	return "has no " + kind
}

// cpuOnlyText returns a qualifier for an amount that excludes what the node sets aside for GPU runs, or "" if the
// amount excludes nothing.
func (c candidate) cpuOnlyText() string {
	if c.node.withholdsFrom(c.demand) {
		return " for CPU-only runs"
	}
	return ""
}

// formatAmounts formats two amounts of CPU, memory or storage for comparison, such as "1 GiB" and "2 GiB".
func formatAmounts(f *filter, a, b int64) (string, string) {
	if f == cpuFilter {
		return words.Cores(a), words.Cores(b)
	}
	return words.Sizes(a, b)
}

// formatPair is like formatAmounts, but names the resource once, as in "1 GiB of memory" and "2 GiB".
func formatPair(f *filter, a, b int64) (string, string) {
	textA, textB := formatAmounts(f, a, b)
	if f != cpuFilter { // a number of CPUs already includes the noun
		textA += " of " + f.noun
	}
	return textA, textB
}
