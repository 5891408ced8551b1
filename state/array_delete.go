package state

import (
	"berth/model"
)

// A user can delete one task of an array, to free its disk space. The task loses its volumes and logs, and is left out
// of the array's lists, ranking and results. Its outcome still counts: deleting a task that succeeded must not block
// the array's dependents, and deleting one that failed must not release them. Starting the task by name brings it back,
// with a new volume.

// deleteTask deletes the task with the given ID, after canceling it if it hasn't finished.
func (t arrayRules) deleteTask(id string) error {
	task := InstanceOrTask(t, id)
	if task == nil || !task.IsTask() {
		return model.Errorf(model.CodeNotFound, "task %.80q not found", id)
	}
	array, err := t.instances.require(task.Array)
	if err != nil {
		return err
	}

	t.result.Object = id
	u := t.edit(array)
	position, _ := u.layout.Position(id)
	stored := u.States[position] == model.TaskStored
	if u.IsDeleted(position) && !stored {
		return nil
	}

	if u.States[position] == model.TaskWaiting {
		u.cancelTask(position, model.ReasonStopRequested, t.env.Principal)
	}
	u.MarkDeleted(position)
	t.instances.put(u.inst)

	why := "deleted by " + t.env.Principal
	t.addEventOf("instance.updated", u.inst, "", "task "+task.Name+" "+why)
	if stored {
		t.instances.stop(task, model.ReasonStopRequested, why) // finishDeletion deletes the files once the task has ended
		return nil
	}

	t.deleteFilesOf(task)
	return nil
}

// finishDeletion deletes the files of a task that has just ended, if a user deleted it while it was stored.
func (u *arrayUpdate) finishDeletion(task *model.Instance) {
	position, _ := u.layout.Position(task.ID)
	if !u.IsDeleted(position) {
		return
	}

	// If somebody started the task again while it was stopping, the files are from that run, and are wanted.
	if task.Desired == model.DesiredRunning {
		u.UnmarkDeleted(position)
		return
	}
	u.arrays.deleteFilesOf(task)
}

// deleteFilesOf deletes the volumes and logs of a task that has ended. As when the whole array is deleted, backups are
// kept for a while.
func (t arrayRules) deleteFilesOf(task *model.Instance) {
	for _, rank := range newRanks(task) {
		for v := range volumes.Scan(t, "job", task.Array, rank.ID) {
			if v.Purging {
				continue
			}
			deleted := *v
			t.volumes.protectBackups(&deleted)
			t.volumes.purge(&deleted, "its task was deleted")
		}

		for run := range runs.Scan(t, "held", task.Array, rank.ID) {
			t.runs.releaseLog(run, t.at)
		}
	}
}

// describeDeletedTask sets the status of a task that a user has deleted, or of one of its ranks.
func describeDeletedTask(task *model.Instance) {
	task.Desired = model.DesiredStopped
	task.Status = model.StatusDeleted
	task.Reason = reasonDeleted
	task.Message = "deleted along with its files. To run it again: berth start " + task.Name
	task.Run = ""
}
