package state

import (
	"iter"

	"berth/model"
	"berth/state/memdb"
)

// statusCounts has the numbers of runs and of instances, so that nobody reads all ended jobs to count them. Tasks and
// ranks count as runs, but not as instances.
var statusCounts = memdb.NewTable("statuses", func(c *statusCount) []byte {
	return memdb.Key(c.table, c.Workspace, c.Owner, string(c.Kind), c.Status)
})

type statusCount struct {
	table string // empty: no row is counted
	model.StatusCount
}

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

// updateStatusCounts updates the counts after a write; nil stands for no row.
func updateStatusCounts(txn *memdb.Txn, before, after any) {
	if from, to := statusCountOf(before), statusCountOf(after); from != to {
		addStatusCount(txn, from, -1)
		addStatusCount(txn, to, 1)
	}
}

func addStatusCount(txn *memdb.Txn, of statusCount, more int) {
	if of.table == "" {
		return
	}

	c := of
	if old := statusCounts.Get(txn, "id", c.table, c.Workspace, c.Owner, string(c.Kind), c.Status); old != nil {
		c = *old
	}

	if c.Count += more; c.Count == 0 {
		statusCounts.Delete(txn, &c)
		return
	}
	statusCounts.Put(txn, &c)
}

// RunCounts returns the numbers of a workspace's runs by kind and phase. The counts have no owner.
func (v View) RunCounts(workspaceID string) iter.Seq[*model.StatusCount] {
	return v.statusCounts(runs.Name, workspaceID)
}

// InstanceCounts returns the numbers of a workspace's instances by owner, kind and model.Instance.JobStatus.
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
