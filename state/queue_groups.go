package state

import (
	"hash/fnv"
	"iter"
	"strconv"

	"berth/model"
	"berth/state/memdb"
)

// This file lets the scheduler skip most of a long queue. A queue group is one user's pending runs that request the
// same resources and wait for the same reason. (It's unrelated to Run.Group, which identifies a multi-node gang.) Even
// a long queue usually has only a few groups, and if the first runs in a group can't start, neither can the rest.

// queueGroupKey returns the prefix of a pending run's key in the "live" index. All runs in a group share it.
func queueGroupKey(r *model.Run) []byte {
	// A run that the scheduler must consider individually gets a group of its own.
	inGang := r.Group != ""
	replacesRun := r.Replaces != ""
	hasOwnBudget := r.HasBudget && r.Array == "" // an array's tasks share one budget
	hasQueueState := r.PlaceReserved || !r.OverdueSince.IsZero() || len(r.Blockers) > 0
	uniqueID := ""
	if inGang || replacesRun || hasOwnBudget || hasQueueState {
		uniqueID = r.ID
	}

	// Hash everything that the runs in a group have in common.
	needs := &r.Resources
	shared := memdb.Key(uniqueID, r.User, string(r.Kind), r.Array, r.Reason, r.Message,
		needs.GPUVendor, needs.GPUType, needs.NodeSelector)
	numbers := []int64{
		int64(r.Priority), needs.GPUMilli(), needs.GPUMemoryMiB, needs.CPUMilli, needs.MemoryMiB, needs.StorageMiB,
		r.Spec.MaxDuration,
	}
	for _, n := range numbers {
		shared = strconv.AppendInt(shared, n, 10)
		shared = append(shared, ' ')
	}

	sum := fnv.New64a()
	_, _ = sum.Write(shared) // never fails
	return memdb.Key(r.Workspace, RunsWaiting, sum.Sum64())
}

// QueueGroupOf returns an opaque key that identifies a pending run's group.
func QueueGroupOf(r *model.Run) string { return string(queueGroupKey(r)) }

// CountPendingRuns returns the number of PendingRuns without reading them.
func (v View) CountPendingRuns() int { return runs.Count(v, "pending") }

// CountPendingRunsIn is like CountPendingRuns, but for one workspace.
func (v View) CountPendingRunsIn(workspaceID string) int {
	return runs.Count(v, "live", workspaceID, RunsWaiting)
}

// FirstPendingRuns yields the oldest n pending runs of each group, in no particular order. The second value is true for
// the last run yielded from a group that has more.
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
