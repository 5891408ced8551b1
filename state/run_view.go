package state

import (
	"iter"
	"slices"
	"strings"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// Run returns the run with the given ID, or nil if there is none.
func (v View) Run(id string) *model.Run { return runs.Get(v.txn, "id", id) }

// Runs returns a workspace's runs in ID order, starting at the ID from.
func (v View) Runs(workspaceID, from string) iter.Seq[*model.Run] {
	inWorkspace := func(r *model.Run) bool { return r.Workspace == workspaceID }
	return takeWhile(runs.ScanFrom(v.txn, "workspace", workspaceID, from), inWorkspace)
}

// InstanceRuns returns all runs of an instance, oldest first. Gangs and arrays are jobs made up of several parts, which
// are called ranks and tasks respectively. For such a job, InstanceRuns returns the runs of all its parts.
func (v View) InstanceRuns(id string) iter.Seq[*model.Run] {
	if job := InstanceOrTask(v, id); job != nil && job.HasParts() {
		return slices.Values(v.runsOfJobParts(id, job))
	}
	if _, _, isTask := model.SplitTaskRef(id); isTask {
		return runs.Scan(v.txn, "task", id)
	}

	// The runs table has no index by instance, to save memory. Walk back from the latest run instead.
	var found []*model.Run
	if inst := v.Instance(id); inst != nil {
		for run := v.Run(inst.Run); run != nil; run = v.Run(run.Replaces) {
			found = append(found, run)
		}
	}
	slices.Reverse(found)
	return slices.Values(found)
}

// runsOfJobParts returns the runs of the ranks or tasks of job, the gang or array with the given ID, oldest first. Such
// a job has no runs of its own.
func (v View) runsOfJobParts(id string, job *model.Instance) []*model.Run {
	var found []*model.Run
	if job.IsGang() {
		for rank := range job.Size {
			found = slices.AppendSeq(found, v.InstanceRuns(model.RankRef(id, rank)))
		}
	} else {
		fromFirstTask := runs.ScanFrom(v.txn, "task", model.TaskRef(id, 0))
		inArray := func(r *model.Run) bool { return r.Array == id }
		found = slices.Collect(takeWhile(fromFirstTask, inArray))
	}
	slices.SortFunc(found, func(a, b *model.Run) int { return strings.Compare(a.ID, b.ID) })
	return found
}

// AllRuns returns every run in the cluster, including finished ones.
func (v View) AllRuns() iter.Seq[*model.Run] { return runs.Scan(v.txn, "id") }

// RunsWrittenSince returns the runs that have changed since an earlier view, without reading the others. If earlier is
// the zero View, it returns all runs.
func (v View) RunsWrittenSince(earlier View) iter.Seq[*model.Run] {
	if earlier.txn == nil {
		return v.AllRuns()
	}
	return memdb.WrittenSince(runs, v, earlier)
}

// TroubledRuns returns the runs that finished since the given time and either failed to start or ran for longer than
// was paid for.
func (v View) TroubledRuns(since time.Time) iter.Seq[*model.Run] {
	return runs.ScanFrom(v.txn, "troubled", dueKey(since, ""))
}

// ExternalRuns returns a workspace's runs that execute outside the cluster, in ID order.
func (v View) ExternalRuns(workspaceID string) iter.Seq[*model.Run] {
	return runs.Scan(v.txn, "external", workspaceID)
}

// NewestRuns returns a workspace's runs, newest first.
func (v View) NewestRuns(workspaceID string) iter.Seq[*model.Run] {
	return runs.ScanBackward(v.txn, "workspace", workspaceID)
}

// PendingRuns returns the runs that are waiting for a node, oldest first. It omits runs that are waiting for their
// dependencies.
func (v View) PendingRuns() iter.Seq[*model.Run] { return runs.Scan(v.txn, "pending") }

// ActiveRuns returns the runs that count against a workspace's limit on concurrent runs.
func (v View) ActiveRuns(workspaceID string) iter.Seq[*model.Run] {
	return runs.Scan(v.txn, "live", workspaceID, RunsActive)
}

// NodeRuns returns the runs that a node's agent must know about: active runs, and finished runs whose devices haven't
// been released.
func (v View) NodeRuns(node string) iter.Seq[*model.Run] {
	return runs.Scan(v.txn, "node", node)
}
