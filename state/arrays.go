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

// An array is one job with up to 10,000 numbered members, as in Slurm. A member is one byte in Array.States, and has a row
// in the table instances (is "stored") only while it is in the queue or on a node:
// waiting → stored → succeeded, failed or cancelled.
// Commands write only the desired state of the array (arraycommands.go). After each command, updateAll removes the rows of
// ended members, stops members, and creates the next members.

// An array has at most ArrayWindow new members in the queue at a time: this is its window. The entry that places a member
// creates the next member, so a small window fills a large cluster too.
const (
	ArrayWindow = 8
	// maxPendingMembers also counts restarts, which wait for their delay or their node and don't use the window.
	maxPendingMembers = 64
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

// updateAll updates the arrays that this entry has touched. New members must not make the command exceed the quota for
// the size of the state. So updateAll removes them from t.grown, and addMember checks the quota itself.
func (t arrayRules) updateAll() {
	grown := len(t.grown)
	for len(t.staleArrays) > 0 {
		id := t.staleArrays[0]
		if inst := instances.Get(t, "id", id); inst != nil && inst.Desired == model.DesiredDeleted {
			t.deleteMembers(inst)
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
	// isOutOfMoney says that the budget of the array has ended a member in this entry.
	isOutOfMoney bool
}

func (t arrayRules) edit(old *model.Instance) *arrayUpdate {
	n := *old
	n.JobArray = old.JobArray.Clone()
	return &arrayUpdate{entryTx: t.entryTx, Array: n.JobArray, inst: &n, layout: n.JobArray.Layout()}
}

func (t arrayRules) update(old *model.Instance) {
	u := t.edit(old)
	u.withdrawSurplusMembers()
	u.removeEndedMembers()
	// The check of the budget reads ShortestMS (the shortest successful member) from the stored array, so it is skipped
	// while the new value isn't stored. The next denial of a member calls update again.
	if u.ShortestMS == old.JobArray.ShortestMS {
		u.checkBudget()
	}
	u.addMembers()
	if u.StopReason != "" {
		u.stopMembers()
		u.removeEndedMembers()
	}
	u.Count(u.countMembers().active)
	if u.HasEnded() && u.isOutOfMoney && u.StopReason == "" {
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
	t.addEventOf("array.ended", inst, outcome, "array "+inst.Name+" has ended: "+inst.Message)
}

// storedMembers returns the members of an array that have rows, in the order of their numbers.
func storedMembers(in memdb.Reader, array string) iter.Seq[*model.Instance] {
	return instances.Scan(in, "array", array)
}

// memberKey is the key of an instance in the index array.
func memberKey(i *model.Instance) []byte {
	if i.Array == "" {
		return nil
	}
	_, number, _ := model.SplitMemberRef(i.ID)
	return memdb.Key(i.Array, uint64(number)) // #nosec G115 -- not negative
}

// memberCounts counts the stored members of an array. fresh counts the pending members that use the window.
type memberCounts struct{ active, pending, fresh int }

func (u *arrayUpdate) countMembers() (n memberCounts) {
	for m := range storedMembers(u, u.inst.ID) {
		run := u.latestRun(m)
		if run.Phase != model.PhasePending {
			n.active++
			continue
		}
		n.pending++
		if m.Volume == "" && run.NotBefore.IsZero() {
			n.fresh++
		}
	}
	return n
}

// reasonMaxParallel is the reason of a pending run whose member leaves the queue, and waits in its array again.
const reasonMaxParallel = "max_parallel"

// withdrawSurplusMembers takes the last members out of the queue, if more members are stored than may run at a time. That
// happens after the number was lowered. Active members go on.
func (u *arrayUpdate) withdrawSurplusMembers() {
	live := slices.DeleteFunc(slices.Collect(storedMembers(u, u.inst.ID)), func(m *model.Instance) bool { return u.latestRun(m).Phase.IsTerminal() })
	surplus := len(live) - u.layout.MaxActive
	for _, m := range slices.Backward(live) {
		if surplus > 0 && u.latestRun(m).Phase == model.PhasePending {
			u.instances.stop(m, reasonMaxParallel, "it waits again, because its array runs at most "+words.Count(u.layout.MaxActive, "job")+" at a time")
			surplus--
		}
	}
}

// removeEndedMembers replaces the rows of ended members by their states. The entry that ends a run also creates the
// restart, so an ended run is the final result of its member. The run stays for the logs, the results and the ledger.
func (u *arrayUpdate) removeEndedMembers() {
	for m := range storedMembers(u, u.inst.ID) {
		run := *u.latestRun(m)
		if !run.Phase.IsTerminal() {
			continue
		}
		if ms := max(1, run.ChargedMS); run.Phase == model.PhaseSucceeded {
			u.ShortestMS, u.LongestMS = min(cmp.Or(u.ShortestMS, ms), ms), max(u.LongestMS, ms)
		}
		position, _ := u.layout.Position(m.ID)
		switch {
		case run.Phase == model.PhaseSucceeded:
			u.States[position] = model.MemberSucceeded
		case run.Reason == reasonMaxParallel:
			u.States[position] = model.MemberWaiting
		case run.Phase == model.PhaseStopped && m.Desired == model.DesiredStopped:
			u.States[position] = model.MemberCancelled
		default:
			u.States[position] = model.MemberFailed
			u.ExitCode = max(u.ExitCode, *cmp.Or(run.ExitCode, new(0)))
		}
		u.isOutOfMoney = u.isOutOfMoney || run.Reason == string(model.CodeArrayBudget)
		u.volumes.keepForMember(u.inst, m, run.Phase == model.PhaseSucceeded)
		instances.Delete(u, m)
		run.Spec.Env, run.Spec.Upload = nil, nil // the array has both
		u.runs.put(&run)
	}
}

// checkBudget ends an array whose budget pays for no further member. It does nothing while a member is active or
// restarts, because the budget may still get reserved money back.
func (u *arrayUpdate) checkBudget() {
	isMember := func(r *model.Run) bool { return r.Array == u.inst.ID }
	if u.inst.Budget == nil || u.StopReason != "" || u.countMembers().active > 0 || slices.ContainsFunc(u.view().KeptPlaces(u.at), isMember) {
		return
	}
	for m := range storedMembers(u, u.inst.ID) {
		if run := u.latestRun(m); run.Reason == string(model.CodeArrayBudget) { // the reason may be older than the last release of money
			q := newAdmissionRequest(u, run, u.runs.findAffordablePlace(run), u.at)
			if denial := u.books().CheckBudgets(run.Workspace, run.User, q.quote, q.minGrantMS); denial != nil && denial.Code == model.CodeArrayBudget {
				u.stopForBudget()
			}
			return
		}
	}
}

func (u *arrayUpdate) stopForBudget() {
	u.StopReason = string(model.CodeArrayBudget)
	u.StopMessage = fmt.Sprintf("its budget pays for no more, %s are spent: "+
		"to run the other jobs, raise the budget: berth start %s --budget AMOUNT",
		words.Money(u.books().ArrayAccount(u.inst.ID).Spent), u.inst.Name)
}

// addMembers fills the window. Limits, budgets and kill switches are checked at the placement, as for all jobs.
func (u *arrayUpdate) addMembers() {
	n := u.countMembers()
	room := min(ArrayWindow-n.fresh, maxPendingMembers-n.pending, u.layout.MaxActive-n.pending-n.active)
	for ; room > 0 && u.StopReason == "" && u.WaitReason == ""; room-- {
		position := bytes.IndexByte(u.States, model.MemberWaiting)
		if position < 0 {
			return
		}
		if err := u.addMember(position); err != nil {
			u.StopReason, u.StopMessage = "job_refused",
				fmt.Sprintf("the next job can't start: %s; then berth start %s continues", model.ErrorOf(err).Message, u.inst.Name)
		}
	}
}

// idOrderAt is the offset of the three hex digits that sort the ids of one millisecond (RFC 9562 §6.2). addMember writes
// the member's position there, so the members that one entry creates are queued in their order.
const idOrderAt = len("01234567-89ab-8")

// addMember creates the row and the next run of a member. The run is paid by the user who has started the array.
func (u *arrayUpdate) addMember(position int) error {
	m := u.inst.Member(u.layout, position)
	m.Spec, m.CreatedAt = u.inst.MemberSpec(u.layout.Values(position)), u.at
	addEarlierRuns(u, m)
	id := u.derivedID()
	run := u.runs.next(m, fmt.Sprintf("%s%03x%s", id[:idOrderAt], position%0x1000, id[idOrderAt+3:]))
	run.User = u.User
	if err := cmp.Or(u.instances.checkSecrets(m), checkSpaceOf(u, spaceUseOf(run))); err != nil {
		return err
	}
	u.States[position] = model.MemberStored
	u.volumes.returnToMember(m, run)
	u.runs.add(m, run, fmt.Sprintf("run %d of instance %s was created", run.Attempt, m.Name))
	return nil
}

// addEarlierRuns sets the fields of a member that follow from its stored runs, and returns the latest run; nil: none.
func addEarlierRuns(in memdb.Reader, m *model.Instance) (latest *model.Run) {
	for latest = range runs.Scan(in, "member", m.ID) {
		m.Run, m.Attempts, m.PastCost = latest.ID, latest.Attempt, m.PastCost+latest.Cost
	}
	return latest
}

// stopMembers cancels the members that wait. Active members are stopped only if the array itself is stopped.
func (u *arrayUpdate) stopMembers() {
	u.States = bytes.ReplaceAll(u.States, []byte{model.MemberWaiting}, []byte{model.MemberCancelled})
	for m := range storedMembers(u, u.inst.ID) {
		if m.Desired == model.DesiredRunning && (u.inst.Desired != model.DesiredRunning || u.latestRun(m).Phase == model.PhasePending) {
			u.instances.stop(m, u.StopReason, "its array has ended: "+u.StopMessage)
		}
	}
}

// deleteMembers deletes the members of a deleted array, and the row of the array after the last member.
func (t arrayRules) deleteMembers(inst *model.Instance) {
	for m := range storedMembers(t, inst.ID) {
		if m.Desired != model.DesiredDeleted {
			t.instances.delete(m, "deleted with its array")
		}
	}
	t.instances.afterRunEnded(inst.ID)
}

// deleteResults deletes the volumes of the members and the account of an array that is gone.
func (t arrayRules) deleteResults(array string) {
	for v := range volumes.Scan(t, "job", array) {
		if v.Detached && !v.Purging {
			t.volumes.purge(v, "its array was deleted")
		}
	}
	t.books().CloseArrayAccount(array)
}
