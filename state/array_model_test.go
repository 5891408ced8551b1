package state

import (
	"bytes"
	"fmt"
	"slices"

	"pgregory.net/rapid"

	"berth/model"
	"berth/state/billing"
)

// arrays creates an array, changes an array or one of its tasks, or reports a trimmed volume. The other actions place,
// end, stop and delete arrays and tasks like all instances.
func (m *modelRun) arrays(t *rapid.T) {
	all := slices.DeleteFunc(collect(instances.Scan(m.view().txn, "id")), func(i *model.Instance) bool { return i.JobArray == nil })
	if len(all) == 0 || len(all) < 3 && rarely(t, "another array") {
		m.makeArray(t)
		return
	}
	id := one(t, all, "array").ID
	task := model.TaskRef(id, upTo(t, 5, "task"))
	var cmd Command
	switch upTo(t, 9, "what") {
	case 0:
		cmd = &UpdateInstance{ID: id, Budget: model.Optional[int64]{Set: true, Value: drawJobBudget(t)}}
	case 1:
		cmd = &StopInstance{ID: one(t, []string{id, task, task}, "target")}
	case 2:
		cmd = &StartInstance{ID: one(t, []string{id, task}, "target"), Run: m.newID(t, "r", nil), FreshVolume: rarely(t, "fresh volume")}
	case 3:
		node := one(t, m.nodes, "node")
		m.report(t, node, func(r *model.Report) {
			order := one(t, append(m.view().NodeInstructions(node).TrimVolumes, model.TrimInstruction{Volume: "none"}), "volume")
			r.Volumes = []model.VolumeReport{{ID: order.Volume, TrimIndex: order.Index, IsEmpty: rapid.Bool().Draw(t, "empty"), IdleMiB: 2}}
		})
		return
	case 4:
		cmd = &UpdateInstance{ID: id, MaxParallel: new(upTo(t, 4, "members at a time") - 1)}
	default:
		m.placeStarted(t, task)
		return
	}
	m.do(t, cmd, m.caller(t, model.RoleClusterAdmin))
}

func drawJobBudget(t *rapid.T) *int64 {
	return one(t, []*int64{nil, new(int64(1000)), new(int64(100_000)), new(int64(4_000_000))}, "budget")
}

func (m *modelRun) makeArray(t *rapid.T) {
	c := &CreateInstance{
		ID: m.newID(t, "i", m.instanceIDs()), Workspace: oneOf(t, m.workspaceIDs()), Name: fmt.Sprint("name-", upTo(t, 30, "name")), Kind: model.KindJob, Start: true,
		Spec:      model.RunSpec{Image: "i", Stoppable: true, VolumePath: one(t, []string{"", "/home"}, "volume")},
		Resources: model.Resources{GPUCount: upTo(t, 1, "gpus"), CPUMilli: 1000, MemoryMiB: 1000, StorageMiB: 100},
		Policies:  model.Policies{RestartPolicy: model.RestartPolicy{Mode: one(t, []model.RestartMode{"", model.RestartOnFailure}, "restart"), MaxRestarts: 1}},
		JobArray:  &model.ArraySpec{Indexes: one(t, []string{"0", "0-1", "1-5:2%1", "0-3%2", "0-9", "3-1"}, "indexes")},
		Budget:    drawJobBudget(t),
	}
	c.Spec.MaxDuration = one(t, []int64{0, 1800, 100_000}, "max duration")
	m.do(t, c, m.caller(t, model.RoleClusterAdmin))
}

// arraysHold checks I30: the tasks of each array agree with its states, the window is full but never too full, an array
// has one event for each end, and a stopped array has no task that should run.
func arraysHold(before, after View, _ Command) error {
	for i := range instances.Scan(after.txn, "id") {
		array := after.Instance(i.Array)
		switch {
		case i.Array != "" && (array == nil || array.JobArray == nil):
			return fmt.Errorf("I30: member %s has no array", i.ID)
		case i.Array != "" && (after.Run(gangOf(after, i).Run).Phase.IsTerminal() || after.Run(i.Run).Array != i.Array):
			return fmt.Errorf("I30: member %s is stored with the run %+v", i.ID, after.Run(i.Run))
		case i.Array != "" && array.Desired != model.DesiredRunning && shouldRun(after, i):
			return fmt.Errorf("I30: array %s is wanted %s, and its member %s should run", array.ID, array.Desired, i.ID)
		case i.JobArray != nil && i.Desired != model.DesiredDeleted:
			if err := arrayHolds(before, after, i); err != nil {
				return fmt.Errorf("I30: array %s (%s, %+v): %w", i.ID, i.JobArray.States, i.JobArray.Counts, err)
			}
		}
	}
	for v := range volumes.Scan(after.txn, "job") {
		if v.Array != "" && after.Instance(v.Array) == nil && !v.Purging {
			return fmt.Errorf("I30: array %s is gone, and its volume %s stays", v.Array, v.ID)
		}
	}
	return nil
}

// shouldRun reports whether a task or one of its ranks is meant to run, now or later. Stopping one rank stops the whole
// gang, so the gang's desired state counts for all of its ranks.
func shouldRun(v View, i *model.Instance) bool {
	return gangOf(v, i).Desired == model.DesiredRunning || v.Run(i.Run).Desired == model.RunDesiredRunning
}

func arrayHolds(before, after View, i *model.Instance) error {
	a, l := i.JobArray, i.JobArray.Layout()
	active, pending, ends := 0, 0, 0
	for position, state := range a.States {
		m := after.Instance(model.TaskRef(i.ID, l.Number(position)))
		switch {
		case (m != nil) != (state == model.TaskStored):
			return fmt.Errorf("the member at %d is %+v", position, m)
		case m != nil && after.Run(m.Run).Phase.IsActive():
			active++
		case m != nil:
			pending++
		}
	}
	if row := events.Get(after, "id", after.Index()); row != nil {
		ends = len(slices.DeleteFunc(slices.Clone(row.Events), func(e model.Event) bool { return e.Type != "array.ended" || e.Object != i.ID }))
	}
	old, waiting := before.Instance(i.ID), bytes.Count(a.States, []byte{model.TaskWaiting})
	hasJustEnded := a.HasEnded() && old != nil && !old.JobArray.HasEnded()
	switch c := a.Counts; {
	case c.Running != active || c.Waiting != pending+waiting || c.Waiting+c.Running+c.Succeeded+c.Failed+c.Cancelled != l.Size:
		return fmt.Errorf("%d members are active, %d are pending", active, pending)
	case active+pending > l.MaxActive && (pending > 0 || old != nil && before.Cluster().Incarnation == after.Cluster().Incarnation &&
		active > old.JobArray.Counts.Running): // a lower limit stops no active task
		return fmt.Errorf("%d members are active, %d are pending, the limit is %d", active, pending, l.MaxActive)
	case waiting > 0 && a.WaitReason == "" && pending < ArrayWindow && active+pending < l.MaxActive:
		return fmt.Errorf("members wait, though only %d are pending", pending)
	case before.Index() != after.Index() && hasJustEnded && ends != 1, !a.HasEnded() && ends != 0:
		return fmt.Errorf("the entry has %d events of its end", ends)
	}
	return nil
}

// jobBudgetsHold requires that the account of a job has the money of its runs, and never exceeds the budget.
func jobBudgetsHold(before, after View, cmd Command) error {
	sums := map[string]billing.JobAccount{}
	for r := range after.AllRuns() {
		sum := sums[r.JobID()]
		sum.Spent += r.Cost
		if m := billing.Meters.Get(after.txn, r.ID); m != nil {
			sum.Spent, sum.Reserved = sum.Spent+m.Spent(), sum.Reserved+m.Reserved()
		}
		if m := billing.Unsettled.Get(after.txn, "id", r.Node, r.ID); m != nil {
			sum.Reserved += m.Reserved()
		}
		sums[r.JobID()] = sum
	}
	for a := range billing.JobAccounts.Scan(after.txn, "id") {
		array, want := after.Instance(a.Job), sums[a.Job]
		if array == nil {
			return fmt.Errorf("I5: job %s is gone, and its account stays", a.Job)
		}
		hasFolded := after.Costs(after.At()).Account(array.Workspace).FoldedSpent > 0
		if a.Reserved != want.Reserved || a.Spent < want.Spent || a.Spent > want.Spent && !hasFolded {
			return fmt.Errorf("I5: the account of a job is %+v, its runs say %+v", a, want)
		}
		if array.Budget != nil && a.Spent+a.Reserved > *array.Budget {
			return fmt.Errorf("I4: %T took job %s from %+v to %+v, the budget is %d", cmd, a.Job, before.Costs(before.At()).JobAccount(a.Job), a, *array.Budget)
		}
	}
	return nil
}

// hasJobBudget reports whether a run is of a task of an array with a budget.
func hasJobBudget(v View, array string) bool {
	inst := v.Instance(array)
	return inst != nil && inst.Budget != nil
}

func (p paths) noteArrays(before, after View) {
	for old, i := range changes(before, after, instances) {
		if old == nil || old.JobArray == nil {
			continue
		}
		if p.count(i == nil, "array deleted"); i == nil {
			continue
		}
		p.count(!old.JobArray.HasEnded() && i.JobArray.HasEnded(), "array ended")
		p.count(old.JobArray.HasEnded() && !i.JobArray.HasEnded(), "array started again")
		p.count(old.Reason != i.Reason && i.Reason == string(model.CodeJobBudget), "array ended by its budget")
	}
}
