package scheduler

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"berth/internal/words"
	"berth/state"
)

// holders lists the runs that are using a resource, so that a message can tell a waiting user who is in the way.
type holders []holder

// holder is a run together with how much of a resource it's using.
type holder struct {
	run, name, owner string // name is empty if the caller isn't allowed to see the run
	amount           int64  // in thousandths for GPUs and CPUs, in MiB for memory
}

// maxNamedHolders is the number of holders that a message lists by name.
const maxNamedHolders = 5

// add adds amount to a run's total.
func (all *holders) add(run string, amount int64) {
	i := slices.IndexFunc(*all, func(h holder) bool { return h.run == run })
	if i >= 0 {
		(*all)[i].amount += amount
		return
	}
	*all = append(*all, holder{run: run, amount: amount})
}

// findHolders returns the runs on the node that use the resource that f checks: GPUs, CPUs or memory. It returns none
// for storage, because most storage belongs to volumes, which may not have a run.
func (c candidate) findHolders(view state.View, f *filter) (all holders) {
	if f == gpuFilter {
		for i := range c.node.info.Devices {
			if !c.competesForGPUs(i) || c.demand.hasMultiGPUFault(c.node, i) {
				continue
			}
			for _, holder := range c.node.info.Devices[i].Holders {
				all.add(holder.Run, int64(holder.Milli))
			}
		}
		return all
	}

	for r := range view.NodeRuns(c.node.info.ID) {
		if !r.Phase.IsActive() {
			continue
		}

		switch f {
		case cpuFilter:
			all.add(r.ID, r.Resources.CPUMilli)
		case memoryFilter:
			all.add(r.ID, r.Resources.MemoryMiB)
		}
	}
	return all
}

// describeHolders names the largest holders, as in "g8 (root, 7 GPUs), notebook (anna, 1 GPU)".
func describeHolders(view state.View, all holders, f *filter, nameOf RunNamer) string {
	format := words.GPUs
	switch f {
	case cpuFilter:
		format = words.Cores
	case memoryFilter:
		format = words.Size
	}

	for i := range all {
		if r := view.Run(all[i].run); r != nil {
			all[i].name, all[i].owner = nameOf(r)
		}
	}

	slices.SortStableFunc(all, func(a, b holder) int {
		return cmp.Or(cmp.Compare(b.amount, a.amount), cmp.Compare(a.name, b.name))
	})

	var parts []string
	var omitted int // visible runs beyond maxNamedHolders
	var hidden int  // runs that the caller isn't allowed to see
	var hiddenAmount int64
	for _, h := range all {
		switch {
		case h.name == "":
			hidden++
			hiddenAmount += h.amount
		case len(parts) == maxNamedHolders:
			omitted++
		default:
			parts = append(parts, fmt.Sprintf("%s (%s, %s)", h.name, h.owner, format(h.amount)))
		}
	}

	if omitted > 0 {
		parts = append(parts, fmt.Sprintf("%d more", omitted))
	}

	if hidden == 1 {
		parts = append(parts, fmt.Sprintf("1 run in another workspace (%s)", format(hiddenAmount)))
	} else if hidden > 1 {
		parts = append(parts, fmt.Sprintf("%d runs in other workspaces (%s)", hidden, format(hiddenAmount)))
	}
	return strings.Join(parts, ", ")
}
