package native

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"berth/api"
	"berth/model"
	"berth/state"
)

// An array is a job that's repeated with different values, and each repetition is a task. Both are a model.Instance: an
// array has JobArray set, and a task has its array's ID in Array. The state only has rows for the tasks that are queued
// or on a node (see StoredTasks).

// taskKey returns a sort key for a task's name. It puts task 9 before task 10, and doesn't change if the array is
// renamed.
func taskKey(name string) string {
	index := name[strings.LastIndexAny(name, "_-")+1:] // the number at the end, such as 7 in "train_7"
	return fmt.Sprintf("%09s", index)
}

// addJobFields copies a job's retention settings to inst, which is an array's task or one container of a
// multi-container job. For a task, it also adds the task's values if the caller can read them.
func addJobFields(v *api.View, inst *model.Instance) {
	job := state.JobOf(v, inst)
	inst.Expiry = job.Expiry
	inst.Keep = job.Keep
	inst.KeptUntil = job.KeptUntil
	isTask := job != inst && job.JobArray != nil
	if isTask && v.CheckReader(job) == nil {
		inst.Values = job.JobArray.ValuesOf(inst.ID)
	}
}

// addArrayProgress adds a summary of an array's tasks to inst: their cost, the most urgent warning, whether any of them
// borrow GPUs from another workspace, how many were preempted, and why the next task is waiting. It does nothing if
// inst isn't an array.
func addArrayProgress(v *api.View, inst *model.Instance) {
	if inst.JobArray == nil {
		return
	}

	// Add up the tasks that are queued or on a node.
	inst.Cost = v.Costs(v.Now()).JobAccount(inst.ID).Spent
	var earliest []model.Warning // the most urgent warning of any task, as a slice of at most one
	preempted := taskSet{}
	for _, task := range state.StoredContainers(v, inst) {
		run := v.Run(task.Run)
		addUnchargedCost(v, inst, task.Run)
		inst.Borrowed = inst.Borrowed || state.IsBorrowed(v.View, run)
		if isPreempted(v, run) {
			preempted.add(task.ID)
		}

		for _, w := range instanceWarnings(v, task) {
			if len(earliest) == 0 || w.EndsAt.Before(earliest[0].EndsAt) {
				w.Text = w.Prefix("job %s: ", task.Name)
				earliest = []model.Warning{w}
			}
		}
	}
	inst.Warnings = slices.Concat(earliest, inst.Warnings)

	array := *inst.JobArray // the original belongs to the state
	array.Preempted = len(preempted)
	inst.JobArray = &array

	inst.Cause = cmp.Or(inst.JobArray.StopMessage, inst.JobArray.WaitMessage)

	// If the next task is waiting for something more specific than placement, show that reason on the array.
	if next := nextTask(v, inst); next != nil && next.Reason != model.ReasonWaitingForPlacement {
		shown := *next
		addWaitMessage(v, &shown)
		inst.Cause = next.Name + ": " + shown.Text().Brief()
		inst.Advice = shown.Advice
		inst.Message += "; " + next.Name + ": " + shown.Message
		if inst.Status == model.StatusPending {
			inst.Reason = next.Reason
		}
	}
}

// taskSet is a set of an array's tasks, keyed by number.
type taskSet map[int]bool

// add adds a task, given its ID or the ID of one of its ranks.
func (s taskSet) add(id string) {
	_, number, _ := model.SplitTaskRef(id)
	s[number] = true
}

// addTaskWarnings counts the tasks that have started their training over or couldn't use their GPUs, if inst is an
// array. It reads all of the array's runs, so it's too slow for lists. inst must be a copy, not a row from the state.
func addTaskWarnings(v *api.View, inst *model.Instance) {
	if inst.JobArray == nil {
		return
	}

	// Find the latest run that had a process, for each task. If the tasks are gangs, find it for each rank.
	latest := map[string]*model.Run{} // keyed by the ID of the task or rank
	for run := range v.InstanceRuns(inst.ID) {
		other := latest[run.Instance]
		if !run.Times.Running.IsZero() && (other == nil || run.Attempt > other.Attempt) {
			latest[run.Instance] = run
		}
	}

	// Count the tasks whose run had each problem.
	startedOver := taskSet{}
	cudaTooNew := taskSet{}
	for id, run := range latest {
		if run.StartedOverAfter != "" {
			startedOver.add(id)
		}
		if run.NeedsCUDA != 0 {
			cudaTooNew.add(id)
		}
	}

	array := *inst.JobArray
	array.StartedOver = len(startedOver)
	array.CUDATooNew = len(cudaTooNew)
	inst.JobArray = &array
}

// nextTask returns an array's first queued task. It returns nil if no task is queued or the instance isn't an array.
func nextTask(v *api.View, array *model.Instance) *model.Instance {
	for task := range v.StoredTasks(array.ID) {
		if v.Run(task.Run).Phase == model.PhasePending {
			return task
		}
	}
	return nil
}

// addArrayPrice sets the price of an array's tasks, if inst is an array. inst must be a copy, not a row from the state.
func addArrayPrice(v *api.View, inst *model.Instance) {
	if inst.JobArray != nil {
		priced := *inst.JobArray
		priced.Price = state.ArrayPrice(v, inst)
		inst.JobArray = &priced
	}
}
