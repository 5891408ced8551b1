package state

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"slices"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// An array is one job with up to 10,000 numbered tasks, as in Slurm. A task is one byte in Array.States, and has a row
// in the table instances (is "stored") only while it is in the queue or on a node:
// waiting → stored → succeeded, failed or cancelled.
// Commands write only the desired state of the array (array_commands.go). After each command, updateAll removes the rows of
// ended tasks, stops tasks, and creates the next tasks.

// An array has at most ArrayWindow new tasks in the queue at a time: this is its window. The entry that places a task
// creates the next task, so a small window fills a large cluster too.
const (
	ArrayWindow = 8
	// maxPendingTasks also counts restarts, which wait for their delay or their node and don't use the window.
	maxPendingTasks = 64
)

// noteInstance notes the array of a written or deleted row for updateAll.
func (t arrayRules) noteInstance(inst *model.Instance) {
	id := inst.Array
	if inst.JobArray != nil {
		id = inst.ID
	}
	if id != "" && !slices.Contains(t.staleArrays, id) {
		t.staleArrays = append(t.staleArrays, id)
	}
}

// updateAll updates the arrays that this entry has touched. New tasks must not make the command exceed the quota for
// the size of the state. So updateAll removes them from t.grown, and addTask checks the quota itself.
func (t arrayRules) updateAll() {
	grown := len(t.grown)
	for len(t.staleArrays) > 0 {
		id := t.staleArrays[0]
		if inst := instances.Get(t, "id", id); inst != nil && inst.Desired == model.DesiredDeleted {
			t.deleteTasks(inst)
		} else if inst != nil {
			t.update(inst)
		}

		if instances.Get(t, "id", id) == nil {
			t.deleteResults(id)
		}
		t.staleArrays = t.staleArrays[1:]
	}
	t.grown = t.grown[:grown]
}

// arrayUpdate is a copy of an array that one entry changes.
type arrayUpdate struct {
	*entryTx
	*model.Array
	inst   *model.Instance
	layout *model.ArrayLayout
	// outOfMoney says that the budget of the array has ended a task in this entry.
	outOfMoney bool
}

func (t arrayRules) edit(old *model.Instance) *arrayUpdate {
	n := *old
	n.JobArray = old.JobArray.Clone()
	return &arrayUpdate{entryTx: t.entryTx, Array: n.JobArray, inst: &n, layout: n.JobArray.Layout()}
}

func (t arrayRules) update(old *model.Instance) {
	u := t.edit(old)
	u.withdrawSurplusTasks()
	u.removeEndedTasks()
	// The check of the budget reads ShortestMS (the shortest successful task) from the stored array, so it is skipped
	// while the new value isn't stored. The next denial of a task calls update again.
	if u.ShortestMS == old.JobArray.ShortestMS {
		u.checkBudget()
	}

	u.addTasks()
	if u.StopReason != "" {
		u.stopTasks()
		u.removeEndedTasks()
	}

	u.Count(u.countTasks().active)
	if u.HasEnded() && u.outOfMoney && u.StopReason == "" {
		u.stopForBudget()
	}

	was := old.JobArray
	if u.Counts == was.Counts && u.StopReason == was.StopReason && bytes.Equal(u.States, was.States) {
		return
	}

	t.instances.put(u.inst)
	if u.HasEnded() && !was.HasEnded() {
		t.addEndEvent(instances.Get(t, "id", old.ID))
	}
}

// addEndEvent reports the end of an array. The reason of the event is succeeded, failed or cancelled.
func (t arrayRules) addEndEvent(inst *model.Instance) {
	outcome := "cancelled"
	if inst.Status == model.StatusFailed {
		outcome = "failed"
	} else if inst.Reason == model.ReasonExited {
		outcome = "succeeded"
	}
	t.addEventOf("array.ended", inst, outcome, "array "+inst.Name+" finished: "+inst.Message)
}

// storedTasks returns the tasks of an array that have rows, in the order of their numbers.
func storedTasks(in memdb.Reader, array string) iter.Seq[*model.Instance] {
	return instances.Scan(in, "array", array)
}

// taskKey is the key of an instance in the index array.
func taskKey(i *model.Instance) []byte {
	if i.Array == "" || i.Group != "" {
		return nil
	}
	_, number, _ := model.SplitTaskRef(i.ID)
	return memdb.Key(i.Array, uint64(number)) // #nosec G115 -- not negative
}

// taskCounts counts the stored tasks of an array. fresh counts the pending tasks that use the window.
type taskCounts struct{ active, pending, fresh int }

func (u *arrayUpdate) countTasks() (n taskCounts) {
	for m := range storedTasks(u, u.inst.ID) {
		run := u.latestRun(m)
		if run.Phase != model.PhasePending {
			n.active++
			continue
		}
		n.pending++
		if FirstRank(u, m).Volume == "" && run.NotBefore.IsZero() {
			n.fresh++
		}
	}
	return n
}

// reasonMaxParallel is the reason of a pending run whose task leaves the queue, and waits in its array again.
const reasonMaxParallel = "max_parallel"

// withdrawSurplusTasks takes the last tasks out of the queue, if more tasks are stored than may run at a time. That
// happens after the number was lowered. Active tasks go on.
func (u *arrayUpdate) withdrawSurplusTasks() {
	live := slices.DeleteFunc(slices.Collect(storedTasks(u, u.inst.ID)), func(m *model.Instance) bool { return u.latestRun(m).Phase.IsTerminal() })
	surplus := len(live) - u.layout.MaxActive
	for _, m := range slices.Backward(live) {
		if surplus > 0 && u.latestRun(m).Phase == model.PhasePending {
			u.instances.stop(m, reasonMaxParallel, "requeued: the array is limited to "+words.Count(u.layout.MaxActive, "task")+" at a time")
			surplus--
		}
	}
}

// removeEndedTasks replaces the rows of ended tasks by their states. The entry that ends a run also creates the
// restart, so an ended run is the final result of its task. The run stays for the logs, the results and the ledger.
func (u *arrayUpdate) removeEndedTasks() {
	for m := range storedTasks(u, u.inst.ID) {
		run := u.latestRun(m)
		if !run.Phase.IsTerminal() {
			continue
		}

		if ms := max(1, run.ChargedMS); run.Phase == model.PhaseSucceeded {
			u.ShortestMS = min(cmp.Or(u.ShortestMS, ms), ms)
			u.LongestMS = max(u.LongestMS, ms)
		}

		position, _ := u.layout.Position(m.ID)
		switch {
		case run.Phase == model.PhaseSucceeded:
			u.States[position] = model.TaskSucceeded
		case run.Reason == reasonMaxParallel:
			u.States[position] = model.TaskWaiting
		case run.Phase == model.PhaseStopped && m.Desired == model.DesiredStopped:
			u.cancelTask(position, run.Reason, m.StoppedBy)
		case run.Phase == model.PhaseStopped: // e.g. by a drain or a budget
			u.cancelTask(position, run.Reason, "")
		default:
			u.States[position] = model.TaskFailed
			u.ExitCode = max(u.ExitCode, *cmp.Or(run.ExitCode, new(0)))
		}

		u.outOfMoney = u.outOfMoney || run.Reason == string(model.CodeJobBudget)
		for _, rank := range gangRanks(u, m) {
			u.volumes.keepForTask(u.inst, rank, run.Phase == model.PhaseSucceeded)
			instances.Delete(u, rank)
			ended := *u.latestRun(rank)
			ended.Spec.Env, ended.Spec.Upload = nil, nil // the array has both
			u.runs.put(&ended)
		}
		instances.Delete(u, m)
	}
}

// checkBudget ends an array whose budget pays for no further task. It does nothing while a task is active or
// restarts, because the budget may still get reserved money back.
func (u *arrayUpdate) checkBudget() {
	isTask := func(r *model.Run) bool { return r.Array == u.inst.ID }
	if u.inst.Budget == nil || u.StopReason != "" || u.countTasks().active > 0 || slices.ContainsFunc(u.view().KeptPlaces(u.at), isTask) {
		return
	}

	for m := range storedTasks(u, u.inst.ID) {
		if run := u.latestRun(m); run.Reason == string(model.CodeJobBudget) {
			if u.runs.isOutOfBudget(run) {
				u.stopForBudget()
			}
			return
		}
	}
}

func (u *arrayUpdate) stopForBudget() {
	u.StopReason, u.StopMessage = string(model.CodeJobBudget), u.instances.describeExhaustedBudget(u.inst)
}

// addTasks fills the window. Limits, budgets and kill switches are checked at the placement, as for all jobs.
func (u *arrayUpdate) addTasks() {
	n := u.countTasks()
	room := min(ArrayWindow-n.fresh, maxPendingTasks-n.pending, u.layout.MaxActive-n.pending-n.active)
	for ; room > 0 && u.StopReason == "" && u.WaitReason == ""; room-- {
		position := bytes.IndexByte(u.States, model.TaskWaiting)
		if position < 0 {
			return
		}
		if err := u.addTask(position, ""); err != nil {
			u.StopReason, u.StopMessage = model.ReasonTaskRefused,
				fmt.Sprintf("can't start the next task: %s. Fix the problem, then run berth start %s", model.ErrorOf(err).Message, u.inst.Name)
		}
	}
}

// idOrderAt is the offset of the three hex digits that sort the ids of one millisecond (RFC 9562 §6.2). addTask writes
// the task's position there, so the tasks that one entry creates are queued in their order.
const idOrderAt = len("01234567-89ab-8")

// addTask creates the rows and the next runs of a task. The user who started the array pays for them. runID
// is empty, unless the task has a single run whose ID is known already.
func (u *arrayUpdate) addTask(position int, runID string) error {
	task := u.inst.Task(u.layout, position)
	task.Spec = u.inst.TaskSpec(u.layout.Values(position))
	task.CreatedAt = u.at
	if err := cmp.Or(u.instances.checkSecrets(task), checkSpaceOf(u, spaceUse{workspace: task.Workspace, user: u.User, kind: spaceRuns})); err != nil {
		return err
	}

	u.States[position] = model.TaskStored
	ranks := addEarlierRuns(u, task)
	if task.IsGang() {
		u.instances.put(task)
		defer u.instances.put(task) // again, to follow the ranks
	}

	for _, m := range ranks {
		m.Attempts = task.Attempts // the ranks' old runs may have expired at different times
		id := u.derivedID()
		id = fmt.Sprintf("%s%03x%s", id[:idOrderAt], position%0x1000, id[idOrderAt+3:])
		run := u.runs.next(m, cmp.Or(runID, id))
		run.User = u.User
		u.volumes.returnToTask(m, run)
		u.runs.add(m, run, fmt.Sprintf("run %d of %s created", run.Attempt, m.Name))
	}
	return nil
}

// addEarlierRuns sets the fields of a task without a row that follow from its stored runs, and returns its ranks.
func addEarlierRuns(in memdb.Reader, task *model.Instance) (ranks []*model.Instance) {
	ranks = newRanks(task)
	for _, m := range ranks {
		for run := range runs.Scan(in, "task", m.ID) {
			m.Run = run.ID
			m.Attempts = run.Attempt
			m.PastCost = m.PastCost + run.Cost
		}
	}

	if task.IsGang() {
		followRanks(in, task, ranks)
	}
	return ranks
}

// stopTasks cancels the tasks that wait. Active tasks are stopped only if the array itself is stopped.
func (u *arrayUpdate) stopTasks() {
	u.States = bytes.ReplaceAll(u.States, []byte{model.TaskWaiting}, []byte{model.TaskCancelled})
	for m := range storedTasks(u, u.inst.ID) {
		if m.Desired == model.DesiredRunning && (u.inst.Desired != model.DesiredRunning || u.latestRun(m).Phase == model.PhasePending) {
			u.instances.stop(m, u.StopReason, "array ended: "+u.StopMessage)
		}
	}
}

// deleteTasks deletes the tasks of a deleted array, and the row of the array after the last task.
func (t arrayRules) deleteTasks(inst *model.Instance) {
	for m := range storedTasks(t, inst.ID) {
		if m.Desired != model.DesiredDeleted {
			t.instances.delete(m, "deleted along with its array")
		}
	}
	t.instances.afterRunEnded(inst.ID)
}

// deleteResults deletes the volumes of the tasks of an array that is gone.
func (t arrayRules) deleteResults(array string) {
	for v := range volumes.Scan(t, "job", array) {
		if v.Detached && !v.Purging {
			t.volumes.purge(v, "its array was deleted")
		}
	}
}
