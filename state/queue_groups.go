package state

import (
	"hash/fnv"
	"iter"
	"strconv"

	"berth/model"
	"berth/state/memdb"
)

// A long queue consists of few groups: runs of one user that ask for the same, and wait for the same reason. As long as
// the first runs of a group wait, the scheduler needn't read the others.

// queueGroupKey returns the beginning of a pending run's key in the index "live", which is equal for its whole group.
func queueGroupKey(r *model.Run) []byte {
	alone := ""
	if r.Group != "" || r.HasBudget && r.Array == "" || r.Replaces != "" || r.PlaceReserved || !r.OverdueSince.IsZero() || len(r.Blockers) > 0 {
		alone = r.ID
	}

	needs := &r.Resources
	sum := fnv.New64a()
	text := memdb.Key(alone, r.User, string(r.Kind), r.Array, r.Reason, r.Message, needs.GPUVendor, needs.GPUType, needs.NodeSelector)
	for _, n := range []int64{int64(r.Priority), needs.GPUMilli(), needs.GPUMemoryMiB, needs.CPUMilli, needs.MemoryMiB, needs.StorageMiB, r.Spec.MaxDuration} {
		text = append(strconv.AppendInt(text, n, 10), ' ')
	}

	_, _ = sum.Write(text) // never fails
	return memdb.Key(r.Workspace, RunsWaiting, sum.Sum64())
}

// QueueGroupOf returns a text that is equal for the pending runs of a group.
func QueueGroupOf(r *model.Run) string { return string(queueGroupKey(r)) }

// CountPendingRuns returns the number of PendingRuns without reading them.
func (v View) CountPendingRuns() int { return runs.Count(v, "pending") }

// CountPendingRunsIn is CountPendingRuns for a workspace.
func (v View) CountPendingRunsIn(workspaceID string) int {
	return runs.Count(v, "live", workspaceID, RunsWaiting)
}

// FirstPendingRuns returns the oldest n of PendingRuns in each group, in no useful order. The second value is true for
// the last returned run of a group with more runs.
func (v View) FirstPendingRuns(n int) iter.Seq2[*model.Run, bool] {
	return func(yield func(*model.Run, bool) bool) {
		for w := range v.Workspaces("") {
			for run, hasMore := range memdb.ScanHeads(runs, v, "live", n, queueGroupKey, w.ID, RunsWaiting) {
				if !yield(run, hasMore) {
					return
				}
			}
		}
	}
}
