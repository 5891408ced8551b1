package state

import (
	"slices"
	"testing"

	"berth/model"
)

// listedTasks returns the IDs of the tasks that lists, rankings and results of the array s have.
func (w arrayWorld) listedTasks() (ids []string) {
	view := w.store.View()
	for task := range PartsOf(view, view.Instance("s")) {
		ids = append(ids, task.ID)
	}
	return ids
}

// keptVolumes returns the tasks of the array s that have a volume that isn't being deleted.
func (w arrayWorld) keptVolumes() (tasks []string) {
	for _, v := range w.store.View().VolumesOf("w0", "s") {
		if !v.Purging {
			tasks = append(tasks, v.Instance)
		}
	}
	return tasks
}

func (w arrayWorld) wantTasks(what string, got []string, want ...string) {
	w.t.Helper()
	if !slices.Equal(got, want) {
		w.t.Fatalf("%s: got %q, want %q", what, got, want)
	}
}

func TestDeleteFinishedTask(t *testing.T) {
	w := newArrayWorld(t, "", "array=0-1")
	w.start(0, 0)
	w.start(1, 1)
	run := w.store.View().Instance("s_0").Run
	w.end(0, "succeeded exit=0")
	w.end(1, "succeeded exit=0")

	// Entries from before tasks could be deleted are still refused.
	w.want("delete s_0 by=ann", "specify the whole job (s)")
	w.want("delete s_0 task by=bob", "denied")
	w.want("delete s task by=ann", "not found")
	w.wantTasks("volumes", w.keptVolumes(), "s_0", "s_1")

	w.want("delete s_0 task by=ann", "task s_0 deleted by ann")
	w.want("delete s_0 task by=ann", "] ok")
	w.wantTasks("volumes", w.keptVolumes(), "s_1")
	w.wantTasks("listed", w.listedTasks(), "s_1")
	if w.store.View().Run(run).LogExpiresAt.IsZero() {
		t.Error("the task's log is still kept")
	}

	// The array has still succeeded, so a dependent is queued.
	w.wantStates("ss", model.StatusStopped, model.ReasonExited)
	w.want("create best kind=job run=rb after=s by=ann", "waiting_for_placement")

	w.want("start s_0 by=ann", "run.pending")
	w.wantTasks("listed", w.listedTasks(), "s_0", "s_1")
	if task := w.store.View().Instance("s_0"); task.Volume != "" {
		t.Errorf("the task got its deleted volume %s back", task.Volume)
	}
}

func TestDeleteUnfinishedTasks(t *testing.T) {
	w := newArrayWorld(t, "", "array=0-3%3")
	w.want("create best kind=job run=rb after=s by=ann", "waiting_for_dependency")
	w.start(0, 0)
	w.start(1, 1)

	w.want("delete s_3 task by=ann", "] ok") // waiting
	w.want("delete s_2 task by=ann", "] ok") // queued
	w.want("delete s_1 task by=ann", "] ok") // running
	w.wantTasks("volumes while the task is stopping", w.keptVolumes(), "s_0", "s_1")
	w.end(1, "stopped")
	w.wantTasks("volumes", w.keptVolumes(), "s_0")

	w.end(0, "failed exit=1")
	w.want("start s by=ann", "] ok")
	w.wantStates("qccc", model.StatusPending, model.ReasonWaitingForPlacement)
	w.start(0, 0)
	w.end(0, "succeeded exit=0")
	w.want("start s by=ann", "only deleted tasks left")

	want := model.TaskCounts{Total: 4, Succeeded: 1, Cancelled: 3, Deleted: 3}
	if got := w.store.View().Instance("s").JobArray.Counts; got != want {
		t.Errorf("counts are %+v, want %+v", got, want)
	}
	if best := w.store.View().Instance("best"); best.Reason != model.ReasonDependencyFailed {
		t.Errorf("deleting the tasks that didn't succeed released the dependent: %s", best.Reason)
	}
}
