package state

import (
	"iter"

	"berth/model"
	"berth/state/memdb"
)

// statusCounts counts runs and instances by status, so that readers don't have to scan every finished job. The parts of
// a job (array tasks and gang ranks) aren't counted as instances, but their runs are counted.
var statusCounts = memdb.NewTable("statuses", func(c *statusCount) []byte {
	return memdb.Key(c.table, c.Workspace, c.Owner, string(c.Kind), c.Status)
})

// statusCount is one counter in statusCounts.
type statusCount struct {
	// table is the name of the table whose rows are counted. It is empty if statusCountOf found no counter for a row.
	table string
	model.StatusCount
}

// statusCountOf returns the counter that a row belongs to, with a Count of zero.
func statusCountOf(row any) statusCount {
	switch r := row.(type) {
	case *model.Run:
		return statusCount{runs.Name, model.StatusCount{Workspace: r.Workspace, Kind: r.Kind, Status: string(r.Phase)}}
	case *model.Instance:
		if !r.IsPart() {
			return statusCount{instances.Name, model.StatusCount{
				Workspace: r.Workspace,
				Owner:     r.Owner,
				Kind:      r.Kind,
				Status:    r.JobStatus(),
			}}
		}
	}
	return statusCount{}
}

// updateStatusCounts updates the counts after a write. before is nil for a new row, and after is nil for a deleted one.
func updateStatusCounts(txn *memdb.Txn, before, after any) {
	from := statusCountOf(before)
	to := statusCountOf(after)
	if from != to {
		addStatusCount(txn, from, -1)
		addStatusCount(txn, to, 1)
	}
}

// addStatusCount adds delta to a counter, and deletes the counter if it reaches zero.
func addStatusCount(txn *memdb.Txn, key statusCount, delta int) {
	if key.table == "" {
		return
	}

	c := key
	if old := statusCounts.Get(txn, "id", c.table, c.Workspace, c.Owner, string(c.Kind), c.Status); old != nil {
		c = *old
	}

	c.Count += delta
	if c.Count == 0 {
		statusCounts.Delete(txn, &c)
		return
	}
	statusCounts.Put(txn, &c)
}

// RunCounts returns the number of runs in a workspace for each kind and phase. Owner is always empty.
func (v View) RunCounts(workspaceID string) iter.Seq[*model.StatusCount] {
	return v.statusCounts(runs.Name, workspaceID)
}

// InstanceCounts returns the number of instances in a workspace for each owner, kind and model.Instance.JobStatus.
func (v View) InstanceCounts(workspaceID string) iter.Seq[*model.StatusCount] {
	return v.statusCounts(instances.Name, workspaceID)
}

func (v View) statusCounts(table, workspaceID string) iter.Seq[*model.StatusCount] {
	return func(yield func(*model.StatusCount) bool) {
		for c := range statusCounts.Scan(v, "id", table, workspaceID) {
			if !yield(&c.StatusCount) {
				return
			}
		}
	}
}
