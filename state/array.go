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

// An array is one job with up to 10,000 numbered tasks, as in Slurm. Each task's state is one byte in Array.States.
// A task is "stored", meaning that it has a row in the instances table, only while it's queued or on a node:
//
//	waiting → stored → succeeded, failed or cancelled
//
// A task may itself be a gang, which runs on several nodes with one instance (a "rank") on each. A task's "position" is
// its index in Array.States, which can differ from its number.
//
// Commands write only the array's desired state (see array_commands.go). After each command, and as part of the same
// Raft log entry, updateAll removes the rows of finished tasks, stops tasks, and creates the next ones.

const (
	// ArrayWindow is how many new tasks an array can have in the queue at a time. The log entry that places a task on a
	// node also creates the next task, so a small window is enough to fill a large cluster.
	ArrayWindow = 8
	// maxPendingTasks limits how many of an array's tasks can be queued in total. Unlike ArrayWindow, it also counts
	// tasks that are waiting to restart, either after a delay or on a particular node.
	maxPendingTasks = 64
)

// noteInstance is called for each instance that's written or deleted. If the instance is an array or one of its tasks,
// the array is queued for updateAll.
func (t arrayRules) noteInstance(inst *model.Instance) {
	id := inst.Array          // set if inst is a task
	if inst.JobArray != nil { // inst is the array itself
		id = inst.ID
	}
	if id != "" && !slices.Contains(t.staleArrays, id) {
		t.staleArrays = append(t.staleArrays, id)
	}
}

// updateAll updates the arrays that the current log entry has touched.
func (t arrayRules) updateAll() {
	// t.grown lists the new rows that are checked against the quota on state size when the command finishes. Tasks
	// added here must not fail the command, so the last line cuts them off the list. addTask checks their quota itself.
	grownByCommand := len(t.grown)

	for len(t.staleArrays) > 0 {
		id := t.staleArrays[0]
		if inst := instances.Get(t, "id", id); inst != nil {
			if inst.Desired == model.DesiredDeleted {
				t.deleteTasks(inst)
			} else {
				t.update(inst)
			}
		}

		// Look the array up again, because deleteTasks may have removed it.
		if instances.Get(t, "id", id) == nil {
			t.deleteResults(id)
		}
		t.staleArrays = t.staleArrays[1:]
	}

	t.grown = t.grown[:grownByCommand]
}

// arrayUpdate is a mutable copy of an array, for use within one log entry.
type arrayUpdate struct {
	*entryTx
	*model.Array
	inst   *model.Instance
	layout *model.ArrayLayout
	// outOfMoney is set if a task removed by this update was stopped because the array's budget ran out.
	outOfMoney bool
}

// edit returns a mutable copy of an array.
func (t arrayRules) edit(old *model.Instance) *arrayUpdate {
	inst := *old
	inst.JobArray = old.JobArray.Clone()
	return &arrayUpdate{entryTx: t.entryTx, Array: inst.JobArray, inst: &inst, layout: inst.JobArray.Layout()}
}

// update brings an array's tasks in line with its desired state, and writes the array if it has changed.
func (t arrayRules) update(old *model.Instance) {
	u := t.edit(old)
	u.withdrawSurplusTasks()
	u.removeEndedTasks()

	// checkBudget reads ShortestMS (the duration of the shortest successful task) from the array's row in the table,
	// not from u. If removeEndedTasks has just changed the value, that row is out of date, so skip the check. It's only
	// postponed: the next time the budget denies a task, the array is updated again.
	rowIsCurrent := u.ShortestMS == old.JobArray.ShortestMS
	if rowIsCurrent {
		u.checkBudget()
	}

	u.addTasks()
	if u.StopReason != "" { // the array is stopping
		u.stopTasks()
		u.removeEndedTasks()
	}

	// Recompute u.Counts, the number of tasks in each state.
	u.Count(u.countTasks().active)
	// If the array has now finished and a task ran out of money, report the budget as the reason.
	if u.HasEnded() && u.outOfMoney && u.StopReason == "" {
		u.stopForBudget()
	}

	// Write the array only if it has changed.
	before := old.JobArray
	if u.Counts == before.Counts && u.StopReason == before.StopReason && bytes.Equal(u.States, before.States) {
		return
	}

	t.instances.put(u.inst)
	if u.HasEnded() && !before.HasEnded() {
		t.addEndEvent(instances.Get(t, "id", old.ID))
	}
}

// addEndEvent announces that an array has finished. The event's reason is "succeeded", "failed" or "cancelled".
func (t arrayRules) addEndEvent(inst *model.Instance) {
	outcome := "cancelled"
	if inst.Status == model.StatusFailed {
		outcome = "failed"
	} else if inst.Reason == model.ReasonExited {
		outcome = "succeeded"
	}
	t.addEventOf("array.ended", inst, outcome, "array "+inst.Name+" finished: "+inst.Message)
}

// storedTasks returns an array's tasks that have rows, ordered by task number.
func storedTasks(in memdb.Reader, array string) iter.Seq[*model.Instance] {
	return instances.Scan(in, "array", array)
}

// taskKey returns an instance's key in the "array" index, or nil if the instance isn't a task or is only a rank of one.
func taskKey(i *model.Instance) []byte {
	isTask := i.Array != ""
	isRank := i.Group != ""
	if !isTask || isRank {
		return nil
	}
	_, number, _ := model.SplitTaskRef(i.ID)
	return memdb.Key(i.Array, uint64(number)) // #nosec G115 -- not negative
}

// taskCounts counts an array's stored tasks.
type taskCounts struct {
	active  int // placed on a node
	pending int // in the queue
	fresh   int // pending tasks that count toward ArrayWindow
}

func (u *arrayUpdate) countTasks() (counts taskCounts) {
	for task := range storedTasks(u, u.inst.ID) {
		run := u.latestRun(task)
		if run.Phase != model.PhasePending {
			counts.active++
			continue
		}

		counts.pending++
		// A task that already has a volume, or has to wait out a delay, is restarting rather than new.
		restarting := FirstRank(u, task).Volume != "" || !run.NotBefore.IsZero()
		if !restarting {
			counts.fresh++
		}
	}
	return counts
}

// reasonMaxParallel is the stop reason for a pending run whose task leaves the queue and goes back to waiting.
const reasonMaxParallel = "max_parallel"

// withdrawSurplusTasks takes the highest-numbered tasks out of the queue if more tasks are stored than the array can
// run at once. That happens when a user lowers the limit. Active tasks keep running.
func (u *arrayUpdate) withdrawSurplusTasks() {
	live := slices.Collect(storedTasks(u, u.inst.ID))
	live = slices.DeleteFunc(live, func(task *model.Instance) bool { return u.latestRun(task).Phase.IsTerminal() })

	surplus := len(live) - u.layout.MaxActive
	for _, task := range slices.Backward(live) {
		if surplus > 0 && u.latestRun(task).Phase == model.PhasePending {
			limit := words.Count(u.layout.MaxActive, "task")
			u.instances.stop(task, reasonMaxParallel, "requeued: the array is limited to "+limit+" at a time")
			surplus--
		}
	}
}

// removeEndedTasks records the outcome of each finished task in States and deletes the task's row. A task is finished
// if its latest run is, because a restart would have been created by the same log entry that ended the run. The run's
// row is kept for its logs, results and ledger entries.
func (u *arrayUpdate) removeEndedTasks() {
	for task := range storedTasks(u, u.inst.ID) {
		run := u.latestRun(task)
		if !run.Phase.IsTerminal() {
			continue
		}

		succeeded := run.Phase == model.PhaseSucceeded
		if succeeded {
			u.recordTaskDuration(run)
		}
		u.recordTaskOutcome(task, run)

		if run.Reason == string(model.CodeJobBudget) {
			u.outOfMoney = true
		}

		// Detach the volumes and delete the rows. For a task that isn't a gang, gangRanks returns the task itself.
		for _, rank := range gangRanks(u, task) {
			u.volumes.keepForTask(u.inst, rank, succeeded)
			instances.Delete(u, rank)

			// The array already stores the environment and the upload, so the run doesn't need its own copy.
			ended := *u.latestRun(rank)
			ended.Spec.Env = nil
			ended.Spec.Upload = nil
			u.runs.put(&ended)
		}
		instances.Delete(u, task)
		u.finishDeletion(task)
	}
}

// recordTaskDuration updates the durations of the shortest and longest successful task.
func (u *arrayUpdate) recordTaskDuration(run *model.Run) {
	ms := max(1, run.ChargedMS) // 0 would mean that no task has succeeded
	if u.ShortestMS == 0 || ms < u.ShortestMS {
		u.ShortestMS = ms
	}
	u.LongestMS = max(u.LongestMS, ms)
}

// recordTaskOutcome sets a task's entry in States according to how its latest run ended.
func (u *arrayUpdate) recordTaskOutcome(task *model.Instance, run *model.Run) {
	position, _ := u.layout.Position(task.ID)
	switch {
	case run.Phase == model.PhaseSucceeded:
		u.States[position] = model.TaskSucceeded
	case run.Reason == reasonMaxParallel: // stopped by withdrawSurplusTasks, to be queued again later
		u.States[position] = model.TaskWaiting
	case run.Phase == model.PhaseStopped:
		// Nobody is named unless the stop was requested, rather than caused by a drain or a budget, for example.
		stoppedBy := ""
		if task.Desired == model.DesiredStopped {
			stoppedBy = task.StoppedBy
		}
		u.cancelTask(position, run.Reason, stoppedBy)
	default:
		u.States[position] = model.TaskFailed
		exitCode := 0
		if run.ExitCode != nil {
			exitCode = *run.ExitCode
		}
		u.ExitCode = max(u.ExitCode, exitCode)
	}
}

// checkBudget stops an array whose budget can't pay for another task.
func (u *arrayUpdate) checkBudget() {
	if u.inst.Budget == nil || u.StopReason != "" {
		return
	}

	// Don't give up while a task is active or a node is holding a place for its restart, because money that's reserved
	// for the task may still return to the budget.
	isTask := func(r *model.Run) bool { return r.Array == u.inst.ID }
	if u.countTasks().active > 0 || slices.ContainsFunc(u.view().KeptPlaces(u.at), isTask) {
		return
	}

	// Check only the first queued task that the budget has denied. The result applies to the whole array.
	for task := range storedTasks(u, u.inst.ID) {
		if run := u.latestRun(task); run.Reason == string(model.CodeJobBudget) {
			if u.runs.isOutOfBudget(run) {
				u.stopForBudget()
			}
			return
		}
	}
}

func (u *arrayUpdate) stopForBudget() {
	u.StopReason = string(model.CodeJobBudget)
	u.StopMessage = u.instances.describeExhaustedBudget(u.inst)
}

// addTasks queues waiting tasks until the window is full. Limits, budgets and kill switches are checked at placement,
// as for any other job.
func (u *arrayUpdate) addTasks() {
	counts := u.countTasks()
	freeSlots := min(
		ArrayWindow-counts.fresh,
		maxPendingTasks-counts.pending,
		u.layout.MaxActive-counts.pending-counts.active,
	)
	for range freeSlots {
		if u.StopReason != "" || u.WaitReason != "" {
			return
		}
		position := bytes.IndexByte(u.States, model.TaskWaiting)
		if position < 0 {
			return
		}

		if err := u.addTask(position, ""); err != nil {
			u.StopReason = model.ReasonTaskRefused
			u.StopMessage = fmt.Sprintf("can't start the next task: %s. Fix the problem, then run berth start %s",
				model.ErrorOf(err).Message, u.inst.Name)
		}
	}
}

// idOrderAt is the offset of the three hex digits that order UUIDs within one millisecond (RFC 9562 §6.2). addTask
// writes the task's position there, so that the tasks created by one log entry are queued in order.
const idOrderAt = len("01234567-89ab-8")

// addTask creates the rows for the task at a position, and a pending run for each of its ranks. The runs are billed to
// the user who started the array. runID is normally empty, which generates new IDs. It's only set to recreate a known
// run after a cluster restore.
func (u *arrayUpdate) addTask(position int, runID string) error {
	task := u.inst.Task(u.layout, position)
	task.Spec = u.inst.TaskSpec(u.layout.Values(position))
	task.CreatedAt = u.at

	if err := u.instances.checkSecrets(task); err != nil {
		return err
	}
	if err := checkSpaceOf(u, spaceUse{workspace: task.Workspace, user: u.User, kind: spaceRuns}); err != nil {
		return err
	}

	u.States[position] = model.TaskStored
	ranks := addEarlierRuns(u, task) // a task that isn't a gang is its own only rank
	if task.IsGang() {
		u.instances.put(task)
		defer u.instances.put(task) // once the ranks exist, a second write derives the task's status from them
	}

	for _, m := range ranks {
		// A rank's own count is unreliable, because the ranks' old runs may have expired at different times.
		m.Attempts = task.Attempts

		// Embed the task's position in the run's ID (see idOrderAt).
		id := u.derivedID()
		id = fmt.Sprintf("%s%03x%s", id[:idOrderAt], position%0x1000, id[idOrderAt+3:])

		run := u.runs.next(m, cmp.Or(runID, id))
		run.User = u.User
		u.volumes.returnToTask(m, run)
		u.runs.add(m, run, fmt.Sprintf("run %d of %s created", run.Attempt, m.Name))
	}
	return nil
}

// addEarlierRuns fills in the fields of an unstored task that come from its past runs, and returns the task's ranks.
func addEarlierRuns(in memdb.Reader, task *model.Instance) (ranks []*model.Instance) {
	ranks = newRanks(task)
	for _, rank := range ranks {
		for run := range runs.Scan(in, "task", rank.ID) {
			rank.Run = run.ID
			rank.Attempts = run.Attempt
			rank.PastCost += run.Cost
		}
	}

	if task.IsGang() {
		summarizeRanks(in, task, ranks)
	}
	return ranks
}

// stopTasks cancels waiting and queued tasks. Active tasks are stopped too if a command stopped the array, but are left
// to finish if the array merely can't start any more tasks.
func (u *arrayUpdate) stopTasks() {
	u.States = bytes.ReplaceAll(u.States, []byte{model.TaskWaiting}, []byte{model.TaskCancelled})

	stopActive := u.inst.Desired != model.DesiredRunning
	for task := range storedTasks(u, u.inst.ID) {
		if task.Desired != model.DesiredRunning {
			continue // already stopping
		}
		if stopActive || u.latestRun(task).Phase == model.PhasePending {
			u.instances.stop(task, u.StopReason, "array ended: "+u.StopMessage)
		}
	}
}

// deleteTasks deletes the tasks of a deleted array. The array's own row is removed once the last task is gone.
func (t arrayRules) deleteTasks(inst *model.Instance) {
	for task := range storedTasks(t, inst.ID) {
		if task.Desired != model.DesiredDeleted {
			t.instances.delete(task, "deleted along with its array")
		}
	}
	t.instances.afterRunEnded(inst.ID) // removes the array's row if no task is left
}

// deleteResults deletes the volumes left behind by the tasks of a deleted array, including the results on them.
func (t arrayRules) deleteResults(array string) {
	for v := range volumes.Scan(t, "job", array) {
		if v.Detached && !v.Purging {
			t.volumes.purge(v, "its array was deleted")
		}
	}
}
