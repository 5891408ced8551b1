package state

import (
	"iter"
	"slices"
	"strings"
	"time"

	"berth/model"
	"berth/state/memdb"
)

func (v View) Run(id string) *model.Run { return runs.Get(v.txn, "id", id) }

// Runs returns the runs of a workspace from an id on, by id.
func (v View) Runs(workspaceID, from string) iter.Seq[*model.Run] {
	return takeWhile(runs.ScanFrom(v.txn, "workspace", workspaceID, from),
		func(r *model.Run) bool { return r.Workspace == workspaceID })
}

// InstanceRuns returns all runs of an instance or a whole job, the oldest first. InstanceRuns follows the links in
// Run.Replaces, so the table runs needs no index by instance.
func (v View) InstanceRuns(id string) iter.Seq[*model.Run] {
	var all []*model.Run
	if job := InstanceOrTask(v, id); job != nil && job.HasParts() {
		if job.IsGang() {
			for rank := range job.Size {
				all = slices.AppendSeq(all, v.InstanceRuns(model.RankRef(id, rank)))
			}
		} else {
			all = slices.Collect(takeWhile(runs.ScanFrom(v.txn, "task", model.TaskRef(id, 0)), func(r *model.Run) bool { return r.Array == id }))
		}
		return slices.Values(slices.SortedFunc(slices.Values(all), func(a, b *model.Run) int { return strings.Compare(a.ID, b.ID) }))
	}

	if _, _, isTask := model.SplitTaskRef(id); isTask {
		return runs.Scan(v.txn, "task", id)
	}

	if inst := v.Instance(id); inst != nil {
		for run := v.Run(inst.Run); run != nil; run = v.Run(run.Replaces) {
			all = append(all, run)
		}
	}

	slices.Reverse(all)
	return slices.Values(all)
}

// AllRuns returns all runs of the cluster, also ended ones.
func (v View) AllRuns() iter.Seq[*model.Run] { return runs.Scan(v.txn, "id") }

// RunsWrittenSince returns the runs that differ from those of an earlier view, without reading the others. For the zero
// View, these are all runs.
func (v View) RunsWrittenSince(earlier View) iter.Seq[*model.Run] {
	if earlier.txn == nil {
		return v.AllRuns()
	}
	return memdb.WrittenSince(runs, v, earlier)
}

// TroubledRuns returns the runs that have ended since a time, and have failed to start or have lived beyond their paid time.
func (v View) TroubledRuns(since time.Time) iter.Seq[*model.Run] {
	return runs.ScanFrom(v.txn, "troubled", dueKey(since, ""))
}

// ExternalRuns returns the runs of a workspace that run outside of the cluster, by id.
func (v View) ExternalRuns(workspaceID string) iter.Seq[*model.Run] {
	return runs.Scan(v.txn, "external", workspaceID)
}

// NewestRuns returns the runs of a workspace, the newest first.
func (v View) NewestRuns(workspaceID string) iter.Seq[*model.Run] {
	return runs.ScanBackward(v.txn, "workspace", workspaceID)
}

// PendingRuns returns the runs that wait for a node, the oldest first. Runs that wait for dependencies aren't among them.
func (v View) PendingRuns() iter.Seq[*model.Run] { return runs.Scan(v.txn, "pending") }

// ActiveRuns returns the runs of a workspace that count against its limit on concurrent runs.
func (v View) ActiveRuns(workspaceID string) iter.Seq[*model.Run] {
	return runs.Scan(v.txn, "live", workspaceID, RunsActive)
}

// NodeRuns returns the runs that the agent of a node must know: active runs, and ended runs
// with unreleased devices.
func (v View) NodeRuns(node string) iter.Seq[*model.Run] {
	return runs.Scan(v.txn, "node", node)
}
