package state

import (
	"cmp"
	"reflect"
	"slices"

	"berth/model"
	"berth/state/memdb"
)

// An array is a job with several tasks, which run independently. A gang is a job or task with several ranks, which run
// together. Tasks and ranks are the job's "parts", and are instances themselves. A task isn't always "stored": it may
// have no row while it's waiting or once it has finished.
//
// The job's own row holds the name, settings, budget, dependencies and expiry, and the parts' rows hold their runs and
// volumes. Settings flow down to the parts (putWithParts), and status flows up to the job (updateJobs).

// storedParts returns the ranks of a gang, or the tasks of an array that have rows.
func storedParts(in memdb.Reader, inst *model.Instance) []*model.Instance {
	switch {
	case inst.IsGang():
		return gangRanks(in, inst)
	case inst.JobArray != nil:
		return slices.Collect(storedTasks(in, inst.ID))
	}
	return nil
}

// storedGangs returns the ranks of each of an instance's stored tasks. A single container counts as a gang of one.
func storedGangs(in memdb.Reader, inst *model.Instance) (gangs [][]*model.Instance) {
	if inst.JobArray == nil {
		return append(gangs, gangRanks(in, inst))
	}
	for task := range storedTasks(in, inst.ID) {
		gangs = append(gangs, gangRanks(in, task))
	}
	return gangs
}

// JobOf returns the job of a task or rank. Any other instance, and nil, is returned unchanged.
func JobOf(in memdb.Reader, inst *model.Instance) *model.Instance {
	if inst == nil || !inst.IsPart() {
		return inst
	}
	return cmp.Or(instances.Get(in, "id", inst.JobID()), inst)
}

// requireWhole is like require, for commands that don't apply to a single task or rank.
func (t instanceRules) requireWhole(id string) (*model.Instance, error) {
	if err := t.refusePart(id); err != nil {
		return nil, err
	}
	return t.require(id)
}

// refusePart returns an error if id identifies a task or rank that the caller can see.
func (t instanceRules) refusePart(id string) error {
	if part := InstanceOrTask(t, id); part != nil && part.IsPart() && t.isMemberOf(part.Workspace) {
		return model.Errorf(model.CodeConflict, "%s is part of job %s and can only be stopped or started",
			part.Name, part.JobName()).
			Advise("To change or delete it, specify the whole job (%s)", part.JobName())
	}
	return nil
}

// putWithParts replaces old with updated, and passes its name and settings on to its parts and their volumes.
func (t instanceRules) putWithParts(old, updated *model.Instance) {
	if old.Name != updated.Name {
		updated.IsNamesake = t.isNamesake(updated)
		t.volumes.followName(old, updated)
	}

	t.put(updated)
	if old.Name != updated.Name || old.StoragePolicy != updated.StoragePolicy {
		t.volumes.followInstance(updated)
	}

	for _, part := range storedParts(t, updated) {
		if next := updated.UpdatedPart(part); !reflect.DeepEqual(next, part) {
			t.putWithParts(part, next)
		}
	}
}

// noteInstance is called for every write of an instance. It queues the affected gangs, jobs and arrays for updateJobs.
// before is nil for a new row, and after is nil for a deleted one.
func (t instanceRules) noteInstance(before, after *model.Instance) {
	inst := cmp.Or(after, before)

	// A gang needs an update when one of its ranks changes, or when the gang itself has just been marked for deletion.
	isRank := inst.Group != "" // Group is the ID of the rank's gang
	newlyDeleted := before != nil && before.Desired != model.DesiredDeleted && inst.Desired == model.DesiredDeleted
	if isRank {
		t.staleGangs.add(inst.Group)
	} else if inst.IsGang() && newlyDeleted {
		t.staleGangs.add(inst.ID)
	}

	// A job that's waiting for its own budget may have to be stopped, because that budget never refills. Parts and
	// arrays don't go in this queue.
	blockedByBudget := inst.IsPendingJob() && inst.Reason == string(model.CodeJobBudget)
	if blockedByBudget && !inst.IsPart() && inst.JobArray == nil {
		t.unfundedJobs.add(inst.ID)
	}

	t.arrays.noteInstance(inst)
}

// updateJobs brings gangs, arrays and dependents (instances that wait for other jobs) up to date after a command. Each
// can change the others, so it loops until no work is left, always taking work from the first queue that has any.
func (t instanceRules) updateJobs() {
	for {
		t.stopGangs()

		switch {
		case len(t.staleGangs.ids) > 0:
			t.updateGang(t.staleGangs.next())
		case len(t.unfundedJobs.ids) > 0:
			id := t.unfundedJobs.next()
			job := instances.Get(t, "id", id)
			if job != nil && t.runs.isOutOfBudget(t.latestRun(job)) {
				t.stop(job, string(model.CodeJobBudget), t.describeExhaustedBudget(job))
			}
		case len(t.staleArrays) > 0:
			t.arrays.updateAll()
		case len(t.staleDependents.ids) > 0:
			t.dependencies.updateAll()
		case len(t.abandonedSetups.ids) > 0:
			t.cancelUnneededSetup(t.abandonedSetups.next())
		default:
			return
		}
	}
}
