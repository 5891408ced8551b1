package state

import (
	"cmp"
	"slices"

	"berth/model"
	"berth/state/memdb"
)

// A gang is a job, or a task of an array, whose containers work together, as in distributed training. Each container is
// a rank, with its own instance row, runs, logs and volume. One log entry places all ranks or none, and they stop
// together.
//
// The gang has an instance row too, which summarizes the ranks. A rank's Group field holds the ID of that row, and is
// empty for anything that isn't a rank. All of these rows are created and deleted together, so no rank is ever missing.

// gangRanks returns a gang's ranks in order, given the gang or any of its ranks. For any other instance, it returns
// just that instance.
func gangRanks(in memdb.Reader, inst *model.Instance) []*model.Instance {
	isRank := inst.Group != ""
	if !isRank && !inst.IsGang() {
		return []*model.Instance{inst}
	}
	return slices.Collect(instances.Scan(in, "gang", cmp.Or(inst.Group, inst.ID)))
}

// gangOf returns the gang that a rank belongs to. Any other instance is returned unchanged.
func gangOf(in memdb.Reader, inst *model.Instance) *model.Instance {
	if inst.Group == "" {
		return inst
	}
	return cmp.Or(instances.Get(in, "id", inst.Group), inst)
}

// newRanks returns the ranks for a new gang. For any other instance, it returns just that instance.
func newRanks(inst *model.Instance) (ranks []*model.Instance) {
	if !inst.IsGang() {
		return append(ranks, inst)
	}
	for rank := range inst.Size {
		ranks = append(ranks, inst.NewRank(rank))
	}
	return ranks
}

// summarizeRanks updates the fields of a gang that summarize its ranks, but doesn't store the gang. gang.Run is set to
// the run that decidingRun chooses, so it names a finished run only if all ranks have finished.
func summarizeRanks(in memdb.Reader, gang *model.Instance, ranks []*model.Instance) {
	// The gang counts as stopped if any rank is. Its cost is the sum of the ranks' costs.
	var latestRuns []*model.Run
	desired := model.DesiredRunning
	gang.PastCost = 0
	for _, rank := range ranks {
		if run := runs.Get(in, "id", rank.Run); run != nil {
			latestRuns = append(latestRuns, run)
		}
		if rank.Desired != model.DesiredRunning {
			desired = model.DesiredStopped
			gang.StoppedBy = rank.StoppedBy
		}
		gang.PastCost += rank.PastCost
		gang.Attempts = max(gang.Attempts, rank.Attempts)
	}

	if len(latestRuns) == 0 {
		return
	}

	if gang.Desired != model.DesiredDeleted {
		gang.Desired = desired
	}

	rank0 := ranks[0]
	gang.Run = decidingRun(gang, latestRuns).ID
	gang.NextRun = ""
	if gang.Desired == model.DesiredRunning {
		gang.NextRun = rank0.NextRun
	}

	gang.Spec.ImageDigest = rank0.Spec.ImageDigest
	gang.Spec.Upload = rank0.Spec.Upload
	gang.Code = rank0.Code
}

// updateGang refreshes a gang after its ranks have changed, or carries out its deletion. It does nothing if id isn't a
// gang.
func (t instanceRules) updateGang(id string) {
	gang := instances.Get(t, "id", id)
	if gang == nil || !gang.IsGang() {
		return
	}

	// Deleting a gang deletes its ranks.
	deleted := gang.Desired == model.DesiredDeleted
	for _, rank := range gangRanks(t, gang) {
		if deleted && rank.Desired != model.DesiredDeleted {
			t.deleteFor(instances.Get(t, "id", rank.ID), "", "deleted along with its gang")
		}
	}

	// put recomputes the gang's summary of its ranks. Skip that unless this log entry really wrote a rank: updateGang
	// is also called after a placement that was rolled back.
	ranks := gangRanks(t, gang)
	writtenNow := func(rank *model.Instance) bool { return rank.ModifyIndex == t.index }
	if slices.ContainsFunc(ranks, writtenNow) {
		t.put(gang)
	}

	// A deleted gang's rows are all removed at once, when the last rank has finished.
	if deleted && !slices.ContainsFunc(ranks, t.isLive) {
		rows := append(ranks, instances.Get(t, "id", id))
		for _, row := range rows {
			t.remove(row)
		}
	}
}

// decidingRun returns the run whose status is shown as the gang's. latest holds each rank's latest run. In order of
// preference, the result is:
//   - the first run that's ready and waiting for the other ranks;
//   - the first that hasn't started;
//   - the first that's still running;
//   - the run that caused the gang to end, if all have finished.
func decidingRun(inst *model.Instance, latest []*model.Run) *model.Run {
	ready := func(r *model.Run) bool { return awaitsGang(r) && r.Reason == model.ReasonWaitingForGang }
	if i := slices.IndexFunc(latest, ready); i >= 0 {
		return latest[i]
	}

	unstarted := func(r *model.Run) bool { return !r.Phase.IsTerminal() && !hasProcess(r) }
	if i := slices.IndexFunc(latest, unstarted); i >= 0 {
		return latest[i]
	}

	if i := slices.IndexFunc(latest, hasProcess); i >= 0 {
		return latest[i]
	}
	return inst.FindEndCause(latest)
}

// FirstRank returns a gang's rank 0, which handles the requests that need a single container. Any other instance, or
// nil, is returned unchanged.
func FirstRank(in memdb.Reader, inst *model.Instance) *model.Instance {
	if inst == nil || !inst.IsGang() {
		return inst
	}
	rank0 := InstanceOrTask(in, model.RankRef(inst.ID, 0))
	return cmp.Or(rank0, inst)
}

// eachRank applies a command to a whole gang. named is the instance that the command names: the gang, one of its ranks,
// or an ordinary instance, which counts as a single rank. do is called for each rank, with an ID for its next run.
//
// A command carries only one run ID, runID. It goes to the named rank, or to rank 0 if named is the gang, and that
// rank's run is the one reported in t.result.Run. The IDs for the other ranks come from derivedID.
func (t instanceRules) eachRank(
	named *model.Instance, runID string, do func(rank *model.Instance, runID string) error,
) error {
	resultRun := t.result.Run // each call to do may overwrite t.result.Run
	for _, rank := range gangRanks(t, named) {
		isNamed := rank.Rank == named.Rank // a gang's own Rank is 0
		id := runID
		if !isNamed {
			id = t.derivedID()
		}
		if err := do(rank, id); err != nil {
			return err
		}

		if isNamed {
			resultRun = t.result.Run
		}
	}

	t.result.Run = resultRun
	return nil
}

// Gang returns the latest run of each of a gang's ranks, in rank order. group is the gang's ID.
func (v View) Gang(group string) (ranks []*model.Run) {
	for inst := range instances.Scan(v.txn, "gang", group) {
		if run := v.Run(inst.Run); run != nil {
			ranks = append(ranks, run)
		}
	}
	return ranks
}

// StartsWith returns the runs that start together with a pending run: the run itself, or all ranks of its gang.
func (v View) StartsWith(run *model.Run) []*model.Run {
	if run.Group == "" {
		return []*model.Run{run}
	}
	return v.Gang(run.Group)
}
