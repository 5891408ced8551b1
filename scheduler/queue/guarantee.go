package queue

import (
	"cmp"
	"slices"

	"berth/model"
	"berth/state"
)

// The guarantee of a workspace is a number of GPUs that the workspace owns. A pending run may already reclaim GPUs,
// for a guarantee or for its turn: other runs are being stopped for it.

// guaranteeRank says how far the guarantee of a workspace moves a waiting run forward. A higher rank goes first.
type guaranteeRank int

const (
	withinGuarantee guaranteeRank = iota + 1 // goes before the other runs of the same priority
	preemptsForGPUs                          // goes before all priorities: otherwise another run would take the place for which runs were stopped
)

// preferGuaranteed moves the runs within the guarantee of their workspace forward, and returns their ranks. Of the runs
// that reclaim GPUs, the largest goes first, so that no small run takes the place that was emptied for a large run.
func preferGuaranteed(view state.View, sorted []*model.Run) map[*model.Run]guaranteeRank {
	if state.GuaranteedGPUs(view) == 0 && !slices.ContainsFunc(sorted, goesFirst) {
		return nil
	}

	ranks := rankByGuarantee(view, sorted)
	slices.SortStableFunc(sorted, func(a, b *model.Run) int {
		switch {
		case ranks[a] == preemptsForGPUs && ranks[b] == preemptsForGPUs:
			return cmp.Or(cmp.Compare(b.Resources.GPUMilli(), a.Resources.GPUMilli()), cmp.Compare(a.ID, b.ID))
		case ranks[a] != preemptsForGPUs && ranks[b] != preemptsForGPUs && a.Priority != b.Priority:
			return cmp.Compare(b.Priority, a.Priority)
		}
		return cmp.Compare(ranks[b], ranks[a])
	})
	return ranks
}

// stuckReasons are waits that the guarantee can't end, so such a run leaves the guarantee to the runs behind it.
var stuckReasons = []string{"waiting_for_node", "waiting_for_volume", "waiting_for_share", "waiting_for_image", model.ReasonCrashLoop}

func goesFirst(r *model.Run) bool { return r.IsPreempting() && !r.PreemptReason.Rule().FollowsQueue }

// rankByGuarantee ranks the runs that reclaim GPUs, and the first runs of each workspace that fit into the rest of its
// guarantee. The first rank of a gang stands for the whole gang.
func rankByGuarantee(view state.View, sorted []*model.Run) map[*model.Run]guaranteeRank {
	ranks := map[*model.Run]guaranteeRank{}
	left := map[string]int64{}
	hasSeenGang := map[string]bool{}
	for _, r := range sorted {
		if goesFirst(r) {
			ranks[r] = preemptsForGPUs
		}
		if goesFirst(r) || r.Resources.GPUCount == 0 || hasSeenGang[r.Group] {
			continue
		}

		if r.Group != "" {
			hasSeenGang[r.Group] = true
		}
		if _, known := left[r.Workspace]; !known {
			left[r.Workspace] = state.GuaranteeLeft(view, r.Workspace)
		}

		if needs := r.Resources.GPUMilli() * int64(max(1, r.Size)); needs <= left[r.Workspace] {
			if !slices.Contains(stuckReasons, r.Reason) {
				left[r.Workspace] -= needs
			}
			ranks[r] = withinGuarantee
		}
	}
	return ranks
}
