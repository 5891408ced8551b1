package state

import (
	"berth/model"
	"berth/state/memdb"
)

// This file keeps running totals of each workspace's and each user's runs, so that checking a limit doesn't have to
// scan the runs.

// RunCount holds the totals for either the active or the waiting runs in a scope. Commands never change the counts
// directly: every write to the runs table updates them. They aren't stored in snapshots, so a restore recomputes them.
type RunCount struct {
	RunScope
	Group string // RunsActive or RunsWaiting; unrelated to Run.Group, which identifies a gang
	RunTotals
	Preemptible int64 // number of preemptible runs
	External    int64 // number of runs that execute outside berth but count toward its limits
}

// RunScope selects the runs of a workspace, a user or both. An empty Workspace means the whole cluster, and an empty
// User means all users.
type RunScope struct{ Workspace, User string }

func (s RunScope) includes(r *model.Run) bool {
	return (s.Workspace == "" || s.Workspace == r.Workspace) && (s.User == "" || s.User == r.User)
}

// ScopesOf returns the scopes that a user's run in a workspace counts toward.
func ScopesOf(workspace, user string) []RunScope {
	scopes := []RunScope{
		{Workspace: workspace},
		{}, // the whole cluster
		{Workspace: workspace, User: user},
		{User: user},
	}
	if user == "" {
		return scopes[:2] // only the scopes that cover all users
	}
	return scopes
}

// RunTotals counts runs and sums their resources.
type RunTotals struct {
	Runs      int64
	Resources ResourceTotals
}

// runTotalsOf returns the totals for a single run with resources r.
func runTotalsOf(r *model.Resources) RunTotals {
	return RunTotals{Runs: 1, Resources: ResourceTotalsOf(r)}
}

// Add adds the given number of runs, each with resources r. A negative number subtracts them.
func (n *RunTotals) Add(r *model.Resources, runs int64) {
	n.Runs += runs
	n.Resources.Add(ResourceTotalsOf(r), runs)
}

func (n RunTotals) plus(o RunTotals) RunTotals {
	n.Runs += o.Runs
	n.Resources.Add(o.Resources, 1)
	return n
}

// milli returns the total that the limit l applies to, either runs or GPUs, in thousandths.
func (n RunTotals) milli(l *model.Limit) int64 {
	switch l.Holds {
	case "runs":
		return n.Runs * 1000
	case "gpus":
		return n.Resources.GPUMilli
	}
	return 0
}

// ResourceTotals sums the node resources that runs use, as fair-share scheduling counts them.
type ResourceTotals struct{ GPUMilli, CPUMilli, MemoryMiB int64 }

// ResourceTotalsOf returns the resources that one run uses.
func ResourceTotalsOf(r *model.Resources) ResourceTotals {
	return ResourceTotals{GPUMilli: r.GPUMilli(), CPUMilli: r.CPUMilli, MemoryMiB: r.MemoryMiB}
}

// Add adds the resources of the given number of runs, each of which uses o.
func (h *ResourceTotals) Add(o ResourceTotals, runs int64) {
	h.GPUMilli += runs * o.GPUMilli
	h.CPUMilli += runs * o.CPUMilli
	h.MemoryMiB += runs * o.MemoryMiB
}

var runCounts = memdb.NewTable("tallies", func(t *RunCount) []byte { return memdb.Key(t.Workspace, t.Group, t.User) })

// runGroupOf returns the group that a run is counted in, or the empty string if it isn't counted. r may be nil.
func runGroupOf(r *model.Run) string {
	switch {
	case r == nil:
		return ""
	case r.Phase.IsActive():
		return RunsActive
	case r.Phase == model.PhasePending && r.Kind == model.KindInteractive && !r.AwaitsDependencies:
		// Pending jobs don't count toward any concurrency limit, so that a user can queue many of them.
		return RunsWaiting
	}
	return ""
}

// updateRunCounts updates the counts after a write to the runs table. before is nil for a new run, and after is nil
// for a deleted one.
func updateRunCounts(txn *memdb.Txn, before, after *model.Run) {
	from := runGroupOf(before)
	to := runGroupOf(after)
	if from == "" && to == "" {
		return
	}
	unchanged := from == to && before.User == after.User && before.Resources == after.Resources &&
		before.Preemptible == after.Preemptible
	if unchanged {
		return
	}

	// add adds a run to all its scopes if runs is 1, and subtracts it if runs is -1.
	add := func(group string, r *model.Run, runs int64) {
		for _, scope := range ScopesOf(r.Workspace, r.User) {
			// If the user is unverified, a workspace admin could have attributed the run to anyone, so it must not use
			// up that user's cluster-wide limit.
			if r.IsUserUnverified && scope == (RunScope{User: r.User}) {
				continue
			}

			count := CountRuns(txn, scope, group)
			count.Add(&r.Resources, runs)
			if r.Preemptible {
				count.Preemptible += runs
			}
			if r.Kind == model.KindExternal {
				count.External += runs
			}

			if count.Runs == 0 {
				runCounts.Delete(txn, &count)
				continue
			}
			runCounts.Put(txn, &count)
		}
	}

	if from != "" {
		add(from, before, -1)
	}
	if to != "" {
		add(to, after, 1)
	}
}

// CountRuns returns the totals for the runs in scope that belong to group, which is RunsActive or RunsWaiting.
func CountRuns(in memdb.Reader, scope RunScope, group string) RunCount {
	if n := runCounts.Get(in, "id", scope.Workspace, group, scope.User); n != nil {
		return *n
	}
	return RunCount{RunScope: scope, Group: group}
}

func runCountOf(in memdb.Reader, workspace, group string) int64 {
	return CountRuns(in, RunScope{Workspace: workspace}, group).Runs
}
