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

// An array (model.Array) is created, started, stopped, changed and deleted by the commands for instances. These commands
// write only the desired state. After each command, updateAll removes the rows of ended members, stops members, and
// creates the next members.

// The window of an array limits its members in the queue. The entry that places a member creates the next member, so a
// small window fills a large cluster too.
const (
	arrayWindow = 8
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

// updateAll updates the arrays that this entry has touched. Members never make the command fail for lack of space:
// addMember checks the space.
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
	u.removeEndedMembers()
	if u.ShortestMS == old.JobArray.ShortestMS { // billing reads the stored length; the next denial leads here again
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
		if n.pending++; m.Volume == "" && run.NotBefore.IsZero() {
			n.fresh++
		}
	}
	return n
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
		case run.Phase == model.PhaseStopped && m.Desired == model.DesiredStopped:
			u.States[position] = model.MemberCancelled
		default:
			u.States[position], u.ExitCode = model.MemberFailed, max(u.ExitCode, *cmp.Or(run.ExitCode, new(0)))
		}
		u.isOutOfMoney = u.isOutOfMoney || run.Reason == string(model.CodeArrayBudget)
		u.volumes.keepForMember(u.inst, m, run.Phase == model.PhaseSucceeded)
		instances.Delete(u, m)
		run.Spec.Env, run.Spec.Upload = nil, nil // the array has both
		u.runs.put(&run)
	}
}

// checkBudget ends an array whose budget pays for no further member. While a member is active or restarts, the budget
// may get reserved money back.
func (u *arrayUpdate) checkBudget() {
	if u.inst.Budget == nil || u.StopReason != "" || u.countMembers().active > 0 ||
		slices.ContainsFunc(u.view().KeptPlaces(u.at), func(r *model.Run) bool { return r.Array == u.inst.ID }) {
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
		"to run the other members, raise the budget: berth job submit %s --again --budget AMOUNT",
		words.Money(u.books().ArrayAccount(u.inst.ID).Spent), u.inst.Name)
}

// addMembers fills the window. Limits, budgets and kill switches are checked at the placement, as for all jobs.
func (u *arrayUpdate) addMembers() {
	n := u.countMembers()
	room := min(arrayWindow-n.fresh, maxPendingMembers-n.pending, u.layout.MaxActive-n.pending-n.active)
	for ; room > 0 && u.StopReason == "" && u.WaitReason == ""; room-- {
		position := bytes.IndexByte(u.States, model.MemberWaiting)
		if position < 0 {
			return
		}
		if err := u.addMember(position); err != nil {
			u.StopReason, u.StopMessage = "member_refused",
				fmt.Sprintf("the next member can't start: %s; then berth start %s continues", model.ErrorOf(err).Message, u.inst.Name)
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

// start starts a new array, or starts the failed and cancelled members of an array again.
func (t arrayRules) start(inst *model.Instance) error {
	if a := inst.JobArray; a.Counts.Succeeded == a.Counts.Total {
		return model.Errorf(model.CodeConflict, "all %d members of array %s have succeeded", a.Counts.Total, inst.Name).
			Advise("to run one member again, name the member, as in `berth start %s`",
				model.MemberRef(inst.Name, a.Layout().Number(0)))
	}
	u := t.edit(inst)
	u.ExitCode = 0
	for position, s := range u.States {
		if s == model.MemberFailed || s == model.MemberCancelled {
			u.States[position] = model.MemberWaiting
		}
	}
	return u.resume()
}

// resume checks and writes an array that a user has started.
func (u *arrayUpdate) resume() error {
	if denial := checkArchived(u.workspace(u.inst.Workspace)); denial != nil {
		u.deniedWorkspace = u.inst.Workspace
		return denial
	}
	if u.inst.Desired != model.DesiredRunning && u.Counts.Running > 0 {
		return model.Errorf(model.CodeConflict, "members of array %s are still stopping", u.inst.Name).
			Advise("try again after `berth job wait %s`", u.inst.Name)
	}
	if err := u.dependencies.holdArray(u.inst); err != nil {
		return err
	}
	u.inst.Desired, u.inst.Spec.FreshRoot = model.DesiredRunning, false
	u.User, u.StopReason, u.StopMessage = cmp.Or(u.env.Principal, u.inst.Owner), "", ""
	u.Count(u.Counts.Running)
	u.instances.put(u.inst)
	return cmp.Or(u.instances.checkStartable(u.inst), checkSpaceOf(u, spaceUse{workspace: u.inst.Workspace, user: u.User, kind: spaceRuns}))
}

// findUnstored returns the array and the position of a member without a row; nil: no such member has the id.
func findUnstored(in memdb.Reader, id string) (array *model.Instance, position int) {
	arrayID, _, ok := model.SplitMemberRef(id)
	if !ok {
		return nil, 0
	}
	if array = instances.Get(in, "id", arrayID); array == nil || array.JobArray == nil || array.Desired == model.DesiredDeleted {
		return nil, 0
	}
	if position, ok = array.JobArray.Layout().Position(id); !ok || array.JobArray.States[position] == model.MemberStored {
		return nil, 0
	}
	return array, position
}

// changeUnstored starts or cancels a member without a row. isHandled is false for all other ids.
func (t arrayRules) changeUnstored(id string, desired model.Desired, imageDigest string) (isHandled bool, err error) {
	array, position := findUnstored(t, id)
	if array == nil {
		return false, nil
	}
	if _, err := t.instances.require(array.ID); err != nil {
		return true, err
	}
	t.result.Object = id
	if array.JobArray.HasEnded() { // its image may be replaced and deleted
		array = withDigest(array, imageDigest)
	}
	u, isWaiting := t.edit(array), array.JobArray.States[position] == model.MemberWaiting
	switch {
	case desired == model.DesiredRunning && !isWaiting:
		u.States[position] = model.MemberWaiting
		return true, u.resume()
	case desired == model.DesiredStopped && isWaiting:
		u.States[position] = model.MemberCancelled
		t.instances.put(u.inst)
	}
	return true, nil
}

// refuseMember refuses a command that works only on a whole array. The id may be that of any instance.
func (t arrayRules) refuseMember(id string) error {
	arrayID, _, ok := model.SplitMemberRef(id)
	if array := instances.Get(t, "id", arrayID); ok && array != nil && array.JobArray != nil && t.isMemberOf(array.Workspace) {
		return model.Errorf(model.CodeConflict,
			"%s is a member of array %s, and can only be cancelled (berth job cancel %[1]s) or started again (berth start %[1]s): "+
				"to change or delete the members, name the array",
			array.Name+id[len(arrayID):], array.Name)
	}
	return nil
}

// refuseRestart refuses the restart of an array: a restart of a job stops the job, but a start of an array doesn't.
func refuseRestart(inst *model.Instance) error {
	if inst == nil || inst.JobArray == nil {
		return nil
	}
	return model.Errorf(model.CodeConflict, "%s is an array", inst.Name).
		Advise("`berth start %s` runs the failed and cancelled members again, and "+
			"`berth job cancel %s` stops all members", inst.Name, inst.Name)
}

// checkBudgetChange refuses a budget below the money that the members have spent or reserved.
func (t arrayRules) checkBudgetChange(n *model.Instance) error {
	if n.Budget == nil {
		return nil
	}
	if a := t.books().ArrayAccount(n.ID); *n.Budget < a.Spent+a.Reserved {
		return model.InvalidField("budget_micro_usd",
			"%s is less than the %s that are spent and the %s that running members have reserved: berth job cancel %s stops all members",
			words.ExactMoney(*n.Budget), words.ExactMoney(a.Spent), words.ExactMoney(a.Reserved), n.Name)
	}
	return nil
}

// stopAllOf prevents the start of further members in the arrays that a user owns or has started. Active members go on.
func (t arrayRules) stopAllOf(workspace, user string) {
	for inst := range instances.Scan(t, "workspace", workspace) {
		if a := inst.JobArray; a != nil && !a.HasEnded() && a.StopReason == "" && (inst.Owner == user || a.User == user) {
			n := *inst
			n.JobArray = a.WithStop(reasonUserRemoved, "no further member starts, because "+user+" was removed from the workspace", "")
			t.instances.put(&n)
		}
	}
}
