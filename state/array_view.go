package state

import (
	"cmp"
	"fmt"
	"iter"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// An array is one job with many numbered tasks. Only the tasks in the queue or on nodes have rows. For readers, the
// other tasks are built from the array, their byte in Array.States, and their earlier runs.

// InstanceOrTask returns the instance with an id; nil: there is none. The instance may have no row: a job of
// an array, or a whole gang.
func InstanceOrTask(in memdb.Reader, id string) *model.Instance {
	array, position := findUnstored(in, id)
	if array == nil {
		return instanceOrGang(in, id)
	}
	return describeTask(in, array, array.JobArray.Layout(), position)
}

// describeTask returns the instance that stands for a task without a row.
func describeTask(in memdb.Reader, array *model.Instance, l *model.ArrayLayout, position int) *model.Instance {
	m, state := array.Task(l, position), array.JobArray.States[position]
	run := addEarlierRuns(in, m)
	if run != nil {
		m.Resources, m.Since = run.Resources, run.Since
	}
	if v := awaitingVolume(in, m); v != nil {
		m.Volume = v.ID
	}
	switch {
	case state == model.TaskWaiting:
		m.Status, m.Reason, m.Message, m.Run = model.StatusPending, "waiting_in_array", "waiting for earlier tasks", ""
		if most := array.JobArray.MaxParallel(); most > 0 {
			m.Message += fmt.Sprintf(" (max %d at a time). To change the limit: berth set %s --max-parallel NUMBER", most, array.Name)
		}
	case state == model.TaskCancelled && (run == nil || run.Phase != model.PhaseStopped):
		m.Desired, m.Status, m.Reason, m.Message = model.DesiredStopped, model.StatusStopped, model.ReasonStopRequested, "canceled"
	case state == model.TaskCancelled:
		m.Desired, m.Status, m.Reason, m.Message = model.DesiredStopped, model.StatusStopped, run.Reason, run.Message
	case state == model.TaskSucceeded:
		m.Status, m.Reason, m.Message = model.StatusStopped, model.ReasonExited, cmp.Or(run, &deletedRun).Message
	default:
		m.Status, m.Reason, m.Message = model.StatusFailed, cmp.Or(run, &deletedRun).Reason, cmp.Or(run, &deletedRun).Message
	}
	return m
}

// deletedRun stands for the run of a task if that run is gone: it was deleted because of its age, or the array was
// given to another user.
var deletedRun = model.Run{Reason: "run_deleted", Message: "run details are no longer available (they expired or the array changed owners)"}

// JobsOf returns all jobs of an array or a whole gang in the order of their numbers, also the jobs without rows.
func JobsOf(in memdb.Reader, array *model.Instance) iter.Seq[*model.Instance] {
	if array.IsGang() {
		return instances.Scan(in, "gang", array.Group)
	}
	return func(yield func(*model.Instance) bool) {
		l := array.JobArray.Layout()
		for position := range l.Size {
			m := instances.Get(in, "id", model.TaskRef(array.ID, l.Number(position)))
			if m == nil {
				m = describeTask(in, array, l, position)
			}
			if !yield(m) {
				return
			}
		}
	}
}

// StoredTasks returns the tasks of an array that are in the queue or on nodes.
func (v View) StoredTasks(array string) iter.Seq[*model.Instance] {
	return storedTasks(v.txn, array)
}

// ArrayPrice returns the price of the tasks of an array at the most expensive place that they could get; nil: the
// tasks are free.
func ArrayPrice(in memdb.Reader, array *model.Instance) *model.ArrayPrice {
	rate := MaxRate(in, array.Workspace, &array.Resources)
	if rate == 0 {
		return nil
	}
	costOfAll := func(each time.Duration) int64 {
		return min(model.MaxMoney, model.Cost(rate, int64(array.JobArray.Counts.Total)*each.Milliseconds()))
	}
	seconds := model.CapTime(array.Spec.MaxDuration, workspaces.Get(in, "id", array.Workspace).Limits.MaxDuration)
	return &model.ArrayPrice{TaskRate: rate, HourOfAll: costOfAll(time.Hour), MaxCost: costOfAll(time.Duration(seconds) * time.Second)}
}
