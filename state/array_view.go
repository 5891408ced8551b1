package state

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// An array is one job with many numbered tasks. Only tasks that are queued or on a node have rows. The others are
// reconstructed for readers from the array, the task's byte in Array.States, and its past runs.

// InstanceOrTask returns the instance with the given ID, or nil. It also finds tasks without a row, and their ranks.
func InstanceOrTask(in memdb.Reader, id string) *model.Instance {
	array, position := findUnstored(in, id)
	if array == nil {
		return instances.Get(in, "id", id)
	}

	m := array.Task(array.JobArray.Layout(), position)
	if m.ID != id {
		m = memdb.First(memdb.Filter(slices.Values(newRanks(m)), func(rank *model.Instance) bool { return rank.ID == id }))
	}
	if m == nil {
		return nil
	}
	return describeUnstored(in, array, m, array.JobArray.States[position])
}

// describeUnstored fills in the status of a task that has no row, or of one of its ranks, and returns it.
func describeUnstored(in memdb.Reader, array, m *model.Instance, state model.TaskState) *model.Instance {
	addEarlierRuns(in, m)
	run := runs.Get(in, "id", m.Run)
	if run != nil {
		m.Resources = run.Resources
		m.Since = run.Since
	}

	if v := awaitingVolume(in, m); v != nil {
		m.Volume = v.ID
	}

	switch {
	case state == model.TaskWaiting:
		m.Status = model.StatusPending
		m.Reason = "waiting_in_array"
		m.Message = "waiting for earlier tasks"
		m.Run = ""
		if most := array.JobArray.MaxParallel(); most > 0 {
			m.Message += fmt.Sprintf(" (max %d at a time). To change the limit: berth set %s --max-parallel NUMBER", most, array.Name)
		}
	case state == model.TaskCancelled && (run == nil || run.Phase != model.PhaseStopped):
		m.Desired = model.DesiredStopped
		m.Status = model.StatusStopped
		m.Reason = model.ReasonStopRequested
		m.Message = "canceled"
	case state == model.TaskCancelled:
		m.Desired = model.DesiredStopped
		m.Status = model.StatusStopped
		m.Reason = run.Reason
		m.Message = run.Message
	case m.Group != "" && run != nil:
		m.Status, m.Reason, m.Message = deriveStatus(m, run)
	case state == model.TaskSucceeded:
		m.Status = model.StatusStopped
		m.Reason = model.ReasonExited
		m.Message = cmp.Or(run, &deletedRun).Message
	default:
		m.Status = model.StatusFailed
		m.Reason = cmp.Or(run, &deletedRun).Reason
		m.Message = cmp.Or(run, &deletedRun).Message
	}
	return m
}

// deletedRun stands in for a task's run that's gone, because it expired or the array was transferred to another user.
var deletedRun = model.Run{
	Reason:  "run_deleted",
	Message: "run details are no longer available (they expired or the array changed owners)",
}

// PartsOf returns all tasks of an array or all ranks of a gang, in order, including those without rows.
func PartsOf(in memdb.Reader, job *model.Instance) iter.Seq[*model.Instance] {
	if job.IsGang() {
		return func(yield func(*model.Instance) bool) {
			for rank := range job.Size {
				if m := InstanceOrTask(in, model.RankRef(job.ID, rank)); m == nil || !yield(m) {
					return
				}
			}
		}
	}

	return func(yield func(*model.Instance) bool) {
		l := job.JobArray.Layout()
		for position := range l.Size {
			m := instances.Get(in, "id", model.TaskRef(job.ID, l.Number(position)))
			if m == nil {
				m = describeUnstored(in, job, job.Task(l, position), job.JobArray.States[position])
			}
			if !yield(m) {
				return
			}
		}
	}
}

// ContainersOf returns every rank of every task of a job, in order. If the job has neither, it returns the job itself.
func ContainersOf(in memdb.Reader, job *model.Instance) (all []*model.Instance) {
	if !job.HasParts() {
		return append(all, job)
	}
	for part := range PartsOf(in, job) {
		all = append(all, ContainersOf(in, part)...)
	}
	return all
}

// StoredContainers is like ContainersOf, but skips tasks that are neither queued nor on a node.
func StoredContainers(in memdb.Reader, job *model.Instance) []*model.Instance {
	return slices.Concat(storedGangs(in, job)...)
}

// StoredTasks returns an array's tasks that are queued or on a node.
func (v View) StoredTasks(array string) iter.Seq[*model.Instance] {
	return storedTasks(v.txn, array)
}

// ArrayPrice returns what an array's tasks would cost at their most expensive possible placement, or nil if they're
// free.
func ArrayPrice(in memdb.Reader, array *model.Instance) *model.ArrayPrice {
	rate := MaxRate(in, array.Workspace, &array.Resources) * int64(max(1, array.Size))
	if rate == 0 {
		return nil
	}

	costOfAll := func(each time.Duration) int64 {
		return min(model.MaxMoney, model.Cost(rate, int64(array.JobArray.Counts.Total)*each.Milliseconds()))
	}

	seconds := model.CapTime(array.Spec.MaxDuration, workspaces.Get(in, "id", array.Workspace).Limits.MaxDuration)
	return &model.ArrayPrice{
		TaskRate:  rate,
		HourOfAll: costOfAll(time.Hour),
		MaxCost:   costOfAll(time.Duration(seconds) * time.Second),
	}
}
