package state

import (
	"berth/model"
	"berth/state/memdb"
)

// RunCount has the totals of the active or the waiting runs of a scope. Every write to the table runs updates the
// counts, and commands never change the counts directly. Snapshots don't contain the counts, so a restore computes them
// again.
type RunCount struct {
	RunScope
	Group string // RunsActive or RunsWaiting
	RunTotals
	Preemptible int64 // number of preemptible runs
	External    int64 // number of external runs
}

// RunScope is a workspace, or a user there. An empty workspace stands for the whole cluster, an empty user for all users.
type RunScope struct{ Workspace, User string }

func (s RunScope) includes(r *model.Run) bool {
	return (s.Workspace == "" || s.Workspace == r.Workspace) && (s.User == "" || s.User == r.User)
}

// ScopesOf returns the scopes in which a run of a user counts.
func ScopesOf(workspace, user string) []RunScope {
	scopes := []RunScope{{Workspace: workspace}, {}, {workspace, user}, {User: user}}
	if user == "" {
		return scopes[:2]
	}
	return scopes
}

// RunTotals counts runs and sums their resources.
type RunTotals struct {
	Runs      int64
	Resources ResourceTotals
}

func runTotalsOf(r *model.Resources) RunTotals { return RunTotals{1, ResourceTotalsOf(r)} }

// Add adds several equal runs.
func (n *RunTotals) Add(r *model.Resources, runs int64) {
	n.Runs += runs
	n.Resources.Add(ResourceTotalsOf(r), runs)
}

func (n RunTotals) plus(o RunTotals) RunTotals {
	n.Runs += o.Runs
	n.Resources.Add(o.Resources, 1)
	return n
}

// milli returns the amount that a limit restricts (runs or GPUs), in thousandths.
func (n RunTotals) milli(l *model.Limit) int64 {
	switch l.Holds {
	case "runs":
		return n.Runs * 1000
	case "gpus":
		return n.Resources.GPUMilli
	}
	return 0
}

// ResourceTotals are the resources that runs use of nodes, as fair share counts them.
type ResourceTotals struct{ GPUMilli, CPUMilli, MemoryMiB int64 }

// ResourceTotalsOf returns the resources that one run uses.
func ResourceTotalsOf(r *model.Resources) ResourceTotals {
	return ResourceTotals{GPUMilli: r.GPUMilli(), CPUMilli: r.CPUMilli, MemoryMiB: r.MemoryMiB}
}

// Add adds the resources of several equal runs.
func (h *ResourceTotals) Add(o ResourceTotals, runs int64) {
	h.GPUMilli += runs * o.GPUMilli
	h.CPUMilli += runs * o.CPUMilli
	h.MemoryMiB += runs * o.MemoryMiB
}

var runCounts = memdb.NewTable("tallies", func(t *RunCount) []byte { return memdb.Key(t.Workspace, t.Group, t.User) })

// runGroupOf returns the group in which a run counts; empty: in no group.
func runGroupOf(r *model.Run) string {
	switch {
	case r == nil:
		return ""
	case r.Phase.IsActive():
		return RunsActive
	// Waiting jobs count for no limit on concurrency, so that a user can queue many of them.
	case r.Phase == model.PhasePending && r.Kind == model.KindInteractive && !r.AwaitsDependencies:
		return RunsWaiting
	}
	return ""
}

// updateRunCounts updates the counts after a run was written; nil stands for no row.
func updateRunCounts(txn *memdb.Txn, before, after *model.Run) {
	from := runGroupOf(before)
	to := runGroupOf(after)
	if from == to && (from == "" || before.User == after.User && before.Resources == after.Resources && before.Preemptible == after.Preemptible) {
		return
	}

	add := func(group string, r *model.Run, runs int64) {
		for _, scope := range ScopesOf(r.Workspace, r.User) {
			// An admin of the workspace can name any user for such a run, and must not use up that user's cluster-wide limit.
			if r.IsUserUnverified && scope == (RunScope{User: r.User}) {
				continue
			}

			n := CountRuns(txn, scope, group)
			n.Add(&r.Resources, runs)
			if r.Preemptible {
				n.Preemptible += runs
			}
			if r.Kind == model.KindExternal {
				n.External += runs
			}

			if n.Runs == 0 {
				runCounts.Delete(txn, &n)
				continue
			}
			runCounts.Put(txn, &n)
		}
	}

	if from != "" {
		add(from, before, -1)
	}
	if to != "" {
		add(to, after, 1)
	}
}

// CountRuns returns the totals of a group of runs in a scope.
func CountRuns(in memdb.Reader, scope RunScope, group string) RunCount {
	if n := runCounts.Get(in, "id", scope.Workspace, group, scope.User); n != nil {
		return *n
	}
	return RunCount{RunScope: scope, Group: group}
}

func runCountOf(in memdb.Reader, workspace, group string) int64 {
	return CountRuns(in, RunScope{Workspace: workspace}, group).Runs
}
