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

// An array is one job that is repeated with different values; each repetition is a task. Both are a model.Instance:
// an array has JobArray set, and a task has the id of its array in Array. The state has rows only for the tasks
// that are in the queue or on nodes (StoredTasks).

// taskKey returns a key for the name of a task that sorts task 9 before task 10, and doesn't change with the
// name of the array.
func taskKey(name string) string {
	return fmt.Sprintf("%09s", name[strings.LastIndexAny(name, "_-")+1:])
}

// addJobFields adds the job's expiry to a task or rank, and the values of its task.
func addJobFields(v *api.View, inst *model.Instance) {
	job := state.JobOf(v, inst)
	inst.Expiry = job.Expiry
	inst.Keep = job.Keep
	inst.KeptUntil = job.KeptUntil
	if job != inst && job.JobArray != nil && v.CheckReader(job) == nil {
		inst.Values = job.JobArray.ValuesOf(inst.ID)
	}
}

// addArrayProgress adds a summary of the tasks to an array: the cost, the earliest warning, whether another workspace
// may take back any of their GPUs (Borrowed), and why the next task waits.
func addArrayProgress(v *api.View, inst *model.Instance) {
	if inst.JobArray == nil {
		return
	}

	inst.Cost = v.Costs(v.Now()).JobAccount(inst.ID).Spent
	var first []model.Warning
	for _, m := range state.StoredContainers(v, inst) {
		addUnchargedCost(v, inst, m.Run)
		inst.Borrowed = inst.Borrowed || state.IsBorrowed(v.View, v.Run(m.Run))
		for _, w := range instanceWarnings(v, m) {
			if len(first) == 0 || w.EndsAt.Before(first[0].EndsAt) {
				w.Text = w.Prefix("job %s: ", m.Name)
				first = []model.Warning{w}
			}
		}
	}

	inst.Warnings = slices.Concat(first, inst.Warnings)
	inst.Cause = cmp.Or(inst.JobArray.StopMessage, inst.JobArray.WaitMessage)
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

// nextTask returns the first task of an array in the queue; nil: no task is in the queue, or the instance is no array.
func nextTask(v *api.View, array *model.Instance) *model.Instance {
	for m := range v.StoredTasks(array.ID) {
		if v.Run(m.Run).Phase == model.PhasePending {
			return m
		}
	}
	return nil
}

// addArrayPrice adds the price of the tasks to a copy of an array.
func addArrayPrice(v *api.View, inst *model.Instance) {
	if inst.JobArray != nil {
		priced := *inst.JobArray
		priced.Price = state.ArrayPrice(v, inst)
		inst.JobArray = &priced
	}
}
