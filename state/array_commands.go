package state

import (
	"cmp"
	"slices"

	"berth/model"
	"berth/state/memdb"
)

// The instance commands also start, stop and change arrays (jobs with many numbered tasks) and their tasks. A task that
// is neither queued nor on a node is "unstored": it has no row, only a byte in Array.States. That byte is TaskWaiting
// until the task is queued, TaskStored while it has a row, and then TaskSucceeded, TaskFailed or TaskCancelled.
//
// The functions here only write the desired state, usually through an arrayUpdate, which is an editable copy of an
// array. arrayRules.updateAll carries it out after the command.

// start starts a new array, or reruns an array's failed and canceled tasks. If every task succeeded but the array's
// inputs (the results of the jobs that it depends on) are stale, all of its tasks run again.
func (t arrayRules) start(inst *model.Instance) error {
	a := inst.JobArray
	allSucceeded := a.Counts.Succeeded == a.Counts.Total
	if allSucceeded && !inst.HasStaleInputs() {
		return model.Errorf(model.CodeConflict, "all tasks in array %s already succeeded", inst.Name).
			Advise("To rerun a single task: `berth start %s`", model.TaskRef(inst.Name, a.Layout().Number(0)))
	}

	u := t.edit(inst)
	u.ExitCode = 0
	u.Interruption = ""
	firstSkipped := -1 // the position of a task that would run again if it hadn't been deleted
	for position, s := range u.States {
		runsAgain := allSucceeded || s == model.TaskFailed || s == model.TaskCancelled
		switch {
		case runsAgain && !u.IsDeleted(position):
			u.States[position] = model.TaskWaiting
		case runsAgain && firstSkipped < 0:
			firstSkipped = position
		}
	}

	if firstSkipped >= 0 && a.HasEnded() && !slices.Contains(u.States, model.TaskWaiting) {
		return model.Errorf(model.CodeConflict, "array %s has only deleted tasks left to rerun", inst.Name).
			Advise("To run one again: `berth start %s`", model.TaskRef(inst.Name, u.layout.Number(firstSkipped)))
	}
	return u.resume()
}

// resume checks that an array can start, and stores it with the desired state "running".
func (u *arrayUpdate) resume() error {
	if denial := checkArchived(u.workspace(u.inst.Workspace)); denial != nil {
		u.deniedWorkspace = u.inst.Workspace
		return denial
	}
	if u.inst.Desired != model.DesiredRunning && u.Counts.Running > 0 {
		return model.Errorf(model.CodeConflict, "array %s is still stopping", u.inst.Name).
			Advise("Run `berth wait %s` and try again", u.inst.Name)
	}

	// Point the array at the newest jobs that it depends on, and make it wait for them if necessary. In a partial
	// rerun, some tasks keep what they computed from the old inputs.
	isPartialRerun := slices.Contains(u.States, model.TaskSucceeded) || slices.Contains(u.States, model.TaskStored)
	u.inst = u.dependencies.renew(u.inst, isPartialRerun)
	if err := u.dependencies.holdArray(u.inst); err != nil {
		return err
	}

	u.inst.Desired = model.DesiredRunning
	u.inst.Spec.FreshRoot = false
	u.User = cmp.Or(u.env.Principal, u.inst.Owner)
	u.StopReason = ""
	u.StopMessage = ""
	u.Count(u.Counts.Running) // refreshes u.Counts from u.States
	u.instances.put(u.inst)

	if err := u.instances.checkStartable(u.inst); err != nil {
		return err
	}
	return checkSpaceOf(u, spaceUse{workspace: u.inst.Workspace, user: u.User, kind: spaceRuns})
}

// findUnstored returns the array of an unstored task and the task's position in it. The array is nil if id doesn't
// refer to an unstored task.
func findUnstored(in memdb.Reader, id string) (array *model.Instance, position int) {
	arrayID, _, ok := model.SplitTaskRef(id)
	if !ok {
		return nil, 0
	}

	array = instances.Get(in, "id", arrayID)
	if array == nil || array.JobArray == nil || array.Desired == model.DesiredDeleted {
		return nil, 0
	}

	position, ok = array.JobArray.Layout().Position(id)
	if !ok || array.JobArray.States[position] == model.TaskStored {
		return nil, 0
	}
	return array, position
}

// changeUnstored starts or cancels an unstored task, depending on desired. handled is false if id doesn't refer to an
// unstored task.
func (t arrayRules) changeUnstored(id string, desired model.Desired, imageDigest string) (handled bool, err error) {
	array, position := findUnstored(t, id)
	if array == nil || InstanceOrTask(t, id) == nil {
		return false, nil
	}
	if _, err := t.instances.require(array.ID); err != nil {
		return true, err
	}

	t.result.Object = id
	u := t.edit(withDigest(array, imageDigest))
	waiting := array.JobArray.States[position] == model.TaskWaiting // otherwise the task has ended
	if desired == model.DesiredRunning && !waiting {
		u.States[position] = model.TaskWaiting
		u.UnmarkDeleted(position)
		return true, u.resume()
	}
	if desired == model.DesiredStopped && waiting {
		u.cancelTask(position, model.ReasonStopRequested, t.env.Principal)
		t.instances.put(u.inst)
	}
	return true, nil
}

// cancelTask marks a task as canceled. by is the user who canceled it, or empty if the cluster did. Unless the array's
// owner canceled it, the reason is recorded as an interruption of the array.
func (u *arrayUpdate) cancelTask(position int, reason, by string) {
	u.States[position] = model.TaskCancelled
	if by != u.inst.Owner {
		u.Interruption = reason
	}
}

// restart restarts an array's active tasks, and starts its failed and canceled ones. Successful tasks don't run again.
func (t arrayRules) restart(inst *model.Instance, c *RestartInstance) error {
	start := &StartInstance{ID: c.ID, Run: c.Run, ImageDigest: c.ImageDigest}
	if err := start.start(t.entryTx); err != nil {
		return err
	}

	for _, task := range storedParts(t, inst) {
		if !t.latestRun(task).Phase.IsActive() {
			continue
		}
		restart := &RestartInstance{ID: task.ID, Run: t.derivedID(), ImageDigest: c.ImageDigest}
		if err := restart.apply(t.entryTx); err != nil {
			return err
		}
	}

	// The restarts above have overwritten the result, which should name the array and not its last task.
	t.result.Object = inst.ID
	t.result.Run = ""
	return nil
}

// stopAllOf prevents new tasks from starting in the arrays that a removed user owns or started. Active tasks keep
// running.
func (t arrayRules) stopAllOf(workspace, user string) {
	for inst := range memdb.ScanMentioning(instances, t, []string{user}, "workspace", workspace) {
		array := inst.JobArray
		if array == nil || array.HasEnded() || array.StopReason != "" {
			continue
		}
		if inst.Owner != user && array.User != user {
			continue
		}

		why := user + " was removed from the workspace, so no more tasks will start"
		stopped := *inst
		stopped.JobArray = array.WithStop(reasonUserRemoved, why, "")
		t.instances.put(&stopped)
	}
}
