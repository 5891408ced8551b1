package queue

import (
	"cmp"
	"slices"

	"berth/model"
	"berth/state"
)

// A workspace's guarantee is a number of GPUs that it owns. This file moves two kinds of waiting runs forward in the
// queue: those that fit in their workspace's guarantee, and those that are already preempting other runs, either to
// claim a guarantee or because other runs overtook them.

// guaranteeRank says how far forward a waiting run moves. A higher rank goes first, and a run with rank 0 doesn't move.
type guaranteeRank int

const (
	// withinGuarantee goes ahead of other runs with the same priority.
	withinGuarantee guaranteeRank = iota + 1
	// preemptsForGPUs goes ahead of all priorities. Otherwise, another run would take the GPUs that the preemption
	// frees.
	preemptsForGPUs
)

// preferGuaranteed moves runs that are within their workspace's guarantee forward, and returns their ranks. Among
// preempting runs, the largest goes first, so that a small run can't take the place that was cleared for a large one.
func preferGuaranteed(view state.View, sorted []*model.Run) map[*model.Run]guaranteeRank {
	if state.GuaranteedGPUs(view) == 0 && !slices.ContainsFunc(sorted, goesFirst) {
		return nil
	}

	ranks := rankByGuarantee(view, sorted)
	slices.SortStableFunc(sorted, func(a, b *model.Run) int {
		aPreempts := ranks[a] == preemptsForGPUs
		bPreempts := ranks[b] == preemptsForGPUs
		if aPreempts && bPreempts {
			return cmp.Or(cmp.Compare(b.Resources.GPUMilli(), a.Resources.GPUMilli()), cmp.Compare(a.ID, b.ID))
		}
		if aPreempts || bPreempts {
			return cmp.Compare(ranks[b], ranks[a]) // the preempting run wins, whatever its priority
		}

		// A guarantee only breaks ties within a priority.
		if a.Priority != b.Priority {
			return cmp.Compare(b.Priority, a.Priority)
		}
		return cmp.Compare(ranks[b], ranks[a])
	})
	return ranks
}

// stuckReasons lists the waits that a guarantee can't help with. A run that is waiting for one of these reasons leaves
// the guarantee to the runs behind it.
var stuckReasons = []string{
	"waiting_for_node", "waiting_for_volume", "waiting_for_share", "waiting_for_image", model.ReasonCrashLoop,
}

// goesFirst reports whether r is preempting for a reason that puts it ahead of the whole queue.
func goesFirst(r *model.Run) bool { return r.IsPreempting() && !r.PreemptReason.Rule().FollowsQueue }

// rankByGuarantee ranks the preempting runs, and each workspace's first runs that fit in its unused guarantee. The
// first run of a gang stands for the whole gang.
func rankByGuarantee(view state.View, sorted []*model.Run) map[*model.Run]guaranteeRank {
	ranks := map[*model.Run]guaranteeRank{}
	left := map[string]int64{} // unused guarantee in thousandths of a GPU, keyed by workspace
	seenGangs := map[string]bool{}
	for _, r := range sorted {
		if goesFirst(r) {
			ranks[r] = preemptsForGPUs
			continue
		}
		if r.Resources.GPUCount == 0 || seenGangs[r.Group] {
			continue
		}

		if r.Group != "" {
			seenGangs[r.Group] = true
		}
		if _, known := left[r.Workspace]; !known {
			left[r.Workspace] = state.GuaranteeLeft(view, r.Workspace)
		}

		needs := r.Resources.GPUMilli() * int64(max(1, r.Size)) // Size is the number of runs in a gang
		if needs > left[r.Workspace] {
			continue
		}

		ranks[r] = withinGuarantee
		if !slices.Contains(stuckReasons, r.Reason) {
			left[r.Workspace] -= needs
		}
	}
	return ranks
}
