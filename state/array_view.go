package state

import (
	"fmt"
	"iter"
	"slices"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// An array is one job with many numbered tasks. Only tasks that are queued or on a node have rows. The others are
// "unstored", and are reconstructed for readers from the array, the task's byte in Array.States, and its past runs. A
// job or task that runs on several nodes is a gang, and has one instance, called a rank, for each node.

// InstanceOrTask returns the instance with the given ID, or nil. It also finds tasks without a row, and their ranks.
func InstanceOrTask(in memdb.Reader, id string) *model.Instance {
	array, position := findUnstored(in, id)
	if array == nil { // id doesn't refer to an unstored task or one of its ranks
		return instances.Get(in, "id", id)
	}

	task := array.Task(array.JobArray.Layout(), position)
	if task.ID == id {
		return describeUnstored(in, array, task, position)
	}

	for _, rank := range newRanks(task) {
		if rank.ID == id {
			return describeUnstored(in, array, rank, position)
		}
	}
	return nil
}

// describeUnstored fills in the status of a task that has no row, or of one of its ranks, and returns it.
func describeUnstored(in memdb.Reader, array, task *model.Instance, position int) *model.Instance {
	addEarlierRuns(in, task) // sets task.Run to the latest run, if there is one

	run := runs.Get(in, "id", task.Run)
	if run != nil {
		task.Resources = run.Resources
		task.Since = run.Since
	}

	if v := awaitingVolume(in, task); v != nil {
		task.Volume = v.ID
	}

	state := array.JobArray.States[position]
	switch {
	case array.JobArray.IsDeleted(position):
		describeDeletedTask(task)
	case state == model.TaskWaiting:
		describeWaitingTask(array, task)
	case state == model.TaskCancelled:
		describeCanceledTask(task, run)
	default:
		describeEndedTask(task, run, state)
	}
	return task
}

// describeWaitingTask sets the status of a task that hasn't entered the queue yet.
func describeWaitingTask(array, task *model.Instance) {
	task.Status = model.StatusPending
	task.Reason = "waiting_in_array"
	task.Message = "waiting for earlier tasks"
	task.Run = ""
	if limit := array.JobArray.MaxParallel(); limit > 0 {
		task.Message += fmt.Sprintf(" (max %d at a time). To change the limit: berth set %s --max-parallel NUMBER",
			limit, array.Name)
	}
}

// describeCanceledTask sets the status of a canceled task. run is its latest run, or nil if it has none.
func describeCanceledTask(task *model.Instance, run *model.Run) {
	task.Desired = model.DesiredStopped
	task.Status = model.StatusStopped
	if run != nil && run.Phase == model.PhaseStopped {
		task.Reason = run.Reason
		task.Message = run.Message
		return
	}

	// No run was stopped, so there's no more specific reason to show.
	task.Reason = model.ReasonStopRequested
	task.Message = "canceled"
}

// describeEndedTask sets the status of a task that succeeded or failed. run is its latest run, or nil if that's gone.
func describeEndedTask(task *model.Instance, run *model.Run, state model.TaskState) {
	if run == nil {
		run = &deletedRun
	} else if task.Group != "" {
		// This is one rank of a gang, so its status comes from its own run, not from the state of the whole task.
		task.Status, task.Reason, task.Message = deriveStatus(task, run)
		return
	}

	task.Message = run.Message
	if state == model.TaskSucceeded {
		task.Status = model.StatusStopped
		task.Reason = model.ReasonExited
	} else {
		task.Status = model.StatusFailed
		task.Reason = run.Reason
	}
}

// deletedRun is a placeholder for a task's run that no longer exists, because the run expired or the array was
// transferred to another user.
var deletedRun = model.Run{
	Reason:  "run_deleted",
	Message: "run details are no longer available (they expired or the array changed owners)",
}

// PartsOf returns all tasks of an array or all ranks of a gang, in order, including those without rows. It leaves
// out deleted tasks.
func PartsOf(in memdb.Reader, job *model.Instance) iter.Seq[*model.Instance] {
	if job.IsGang() {
		return func(yield func(*model.Instance) bool) {
			for rank := range job.Size {
				part := InstanceOrTask(in, model.RankRef(job.ID, rank))
				if part == nil || !yield(part) {
					return
				}
			}
		}
	}

	return func(yield func(*model.Instance) bool) {
		layout := job.JobArray.Layout()
		for position := range layout.Size {
			task := instances.Get(in, "id", model.TaskRef(job.ID, layout.Number(position)))
			if task == nil && job.JobArray.IsDeleted(position) {
				continue
			}
			if task == nil {
				task = describeUnstored(in, job, job.Task(layout, position), position)
			}
			if !yield(task) {
				return
			}
		}
	}
}

// ContainersOf returns every rank of every task of a job, in order. For a job without tasks or ranks, it returns the
// job itself.
func ContainersOf(in memdb.Reader, job *model.Instance) (containers []*model.Instance) {
	if !job.HasParts() {
		return append(containers, job)
	}
	for part := range PartsOf(in, job) {
		containers = append(containers, ContainersOf(in, part)...)
	}
	return containers
}

// StoredContainers is like ContainersOf, but skips tasks that are neither queued nor on a node.
func StoredContainers(in memdb.Reader, job *model.Instance) []*model.Instance {
	return slices.Concat(storedGangs(in, job)...)
}

// StoredTasks returns an array's tasks that are queued or on a node.
func (v View) StoredTasks(array string) iter.Seq[*model.Instance] {
	return storedTasks(v.txn, array)
}

// ArrayPrice returns the most that an array's tasks could cost, assuming that each one is placed at the highest rate.
// It returns nil if the tasks are free.
func ArrayPrice(in memdb.Reader, array *model.Instance) *model.ArrayPrice {
	rate := MaxRate(in, array.Workspace, &array.Resources) * int64(max(1, array.Size))
	if rate == 0 {
		return nil
	}

	costOfAll := func(timePerTask time.Duration) int64 {
		return min(model.MaxMoney, model.Cost(rate, int64(array.JobArray.Counts.Total)*timePerTask.Milliseconds()))
	}

	limits := &workspaces.Get(in, "id", array.Workspace).Limits
	seconds := model.CapTime(array.Spec.MaxDuration, limits.MaxDuration)
	return &model.ArrayPrice{
		TaskRate:  rate,
		HourOfAll: costOfAll(time.Hour),
		MaxCost:   costOfAll(time.Duration(seconds) * time.Second), // 0 if there is no max duration
	}
}
