package scheduler_test

import (
	"fmt"
	"testing"

	"berth/model"
	"berth/scheduler/queue"
	"berth/state"
)

// TestLongQueue checks the length of the queue at the limit and one beyond.
func TestLongQueue(t *testing.T) {
	r := newReplica(t, 1)
	r.apply(model.RoleClusterAdmin, "root", &state.UpdateWorkspace{ID: "ws", Limits: model.LimitChanges{MaxConcurrentRuns: model.Some(int64(1000))}})
	for i := range 100 {
		r.start(fmt.Sprint("waiting-", i), 1, nil)
	}
	if queue.IsLong(r.View()) {
		t.Error("a queue of 100 runs is long")
	}
	r.start("one-more", 1, nil)
	if !queue.IsLong(r.View()) {
		t.Error("a queue of 101 runs isn't long")
	}
}

// TestLongQueueOfDeniedRuns has runs that wait for a limit only.
func TestLongQueueOfDeniedRuns(t *testing.T) {
	r := newReplica(t, 1)
	r.jobs(0)
	runOnce(t, newLoop(r), r)
	deny := func(n int) {
		for i := range n {
			run := fmt.Sprintf("denied-%d-%d", n, i)
			r.apply(model.RoleClusterAdmin, "root", &state.CreateInstance{
				ID: "i-" + run, Workspace: "busy", Name: run, Kind: model.KindJob, Resources: resourcesWithGPUs(1),
				Spec: model.RunSpec{Image: "demo:latest"}, Start: true, Run: run,
			})
		}
	}
	deny(1100)
	if queue.IsLong(r.View()) {
		t.Error("a queue with 1100 denied runs is long")
	}
	deny(1)
	if !queue.IsLong(r.View()) {
		t.Error("a queue with 1101 denied runs isn't long")
	}
}
