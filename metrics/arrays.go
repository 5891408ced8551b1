package metrics

import (
	"bytes"

	"github.com/prometheus/client_golang/prometheus"

	"berth/model"
	"berth/state"
)

// An array is a job that expands into many similar tasks. Only a few tasks at a time (state.ArrayWindow) have a pending
// run in the queue, so counting pending runs understates the backlog. This file counts the remaining tasks.

var arrayTasksWaiting = gauge("array_tasks_waiting",
	"Number of array tasks that are waiting behind their array's pending runs and have no run yet. "+
		"Excludes tasks over the array's own concurrency limit. Leader only.")

func sendArrays(ch chan<- prometheus.Metric, view state.View) {
	// Find the arrays through the queue, because an array that's waiting for capacity always has a pending run.
	queuedArrays := map[string]bool{}
	for run := range view.PendingRuns() {
		if run.Array != "" {
			queuedArrays[run.Array] = true
		}
	}

	waiting := 0
	for id := range queuedArrays {
		if inst := view.Instance(id); inst != nil {
			waiting += countTasksWithoutRun(inst.JobArray)
		}
	}
	arrayTasksWaiting.send(ch, float64(waiting))
}

// countTasksWithoutRun returns how many more of the array's tasks would be queued if state.ArrayWindow didn't cap them.
func countTasksWithoutRun(array *model.Array) int {
	if array.StopReason != "" || array.WaitReason != "" {
		return 0 // The array is stopped or is waiting for another job, so it queues no tasks.
	}

	withRun := bytes.Count(array.States, []byte{model.TaskStored})
	withoutRun := bytes.Count(array.States, []byte{model.TaskWaiting})
	freeSlots := max(0, array.Layout().MaxActive-withRun) // under the array's own concurrency limit
	return min(withoutRun, freeSlots)
}
