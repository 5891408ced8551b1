package state

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/model/process"
	"berth/state/billing"
	"berth/state/memdb"
	"berth/test/support/tier"
)

// arrayWorld has a node with four GPUs, the tasks ann and bob, and ann's array s.
type arrayWorld struct{ *world }

func newArrayWorld(t *testing.T, setup, array string) arrayWorld {
	w := arrayWorld{newWorld(t)}
	w.play("init\nreport n1 facts ready gpus=GPU-0,GPU-1,GPU-2,GPU-3\nmember w0 ann\nmember w0 bob" + setup)
	w.want("create s kind=job gpus=1 home=/workspace run=r by=ann "+array, "] ok s")
	return w
}

// want executes a line of a transcript, in which <3> stands for the latest run of the task s_3, and checks the output.
func (w arrayWorld) want(line string, texts ...string) string {
	w.t.Helper()
	for m := range instances.Scan(w.store.View(), "id") {
		if _, number, ok := model.SplitTaskRef(m.ID); ok {
			line = strings.ReplaceAll(line, fmt.Sprintf("<%d>", number), m.Run)
		}
	}
	out := w.command(parseLine(w.t, line))
	for _, text := range texts {
		if !strings.Contains(out, text) {
			w.t.Fatalf("%s: the output lacks %q:\n%s", line, text, out)
		}
	}
	return out
}

// start places a task on a GPU and lets the task run.
func (w arrayWorld) start(number, gpu int) {
	w.t.Helper()
	w.want(fmt.Sprintf("place <%d>@n1/GPU-%d", number, gpu), "run.assigned")
	w.want(fmt.Sprintf("report n1 run=<%d>:running volume=<%[1]d>:made", number), "run.running")
}

// end reports the end of a task, and returns the events.
func (w arrayWorld) end(number int, how string) string {
	w.t.Helper()
	run := w.store.View().Run(w.store.View().Instance(model.TaskRef("s", number)).Run)
	return w.want(fmt.Sprintf("report n1 released=%s/%s run=%[2]s:%s", run.Devices[0].UUID, run.ID, how))
}

func (w arrayWorld) wantStates(states string, status model.Status, reason string) {
	w.t.Helper()
	if s := w.store.View().Instance("s"); string(s.JobArray.States) != states || s.Status != status || s.Reason != reason {
		w.t.Fatalf("the array has the members %s and is %s (%s: %s), want %s, %s (%s)", s.JobArray.States, s.Status, s.Reason, s.Message, states, status, reason)
	}
}

func TestArrayRunsFailedTasksAgain(t *testing.T) {
	w := newArrayWorld(t, "", "array=0-6:2%2")
	w.wantStates("qqww", model.StatusPending, model.ReasonWaitingForPlacement)
	w.start(0, 0)
	w.start(2, 1)
	w.wantStates("qqww", model.StatusRunning, "running")
	w.end(0, "succeeded exit=0")
	w.end(2, "failed exit=3")
	w.want("stop s_6 by=bob", "denied")
	w.want("stop s_6 by=ann", "] ok")
	w.want("delete s_4 by=ann", "specify the whole job (s)")
	w.start(4, 0)
	if out := w.end(4, "failed exit=2"); !strings.Contains(out, "array.ended s: array s finished: 1 of 4 succeeded, 2 failed, 1 canceled") {
		t.Fatal(out)
	}
	w.wantStates("sffc", model.StatusFailed, model.ReasonTasksFailed)
	if v := w.store.View(); v.Instance("s").JobArray.ExitCode != 3 ||
		v.InstanceByName("w0", "s_2").Status != model.StatusFailed || len(v.NodeInstructions("n1").TrimVolumes) != 3 {
		t.Fatalf("the array is %+v, the orders are %+v", v.Instance("s").JobArray, v.NodeInstructions("n1"))
	}
	w.want("restore")
	w.want("start s_4 by=bob", "denied")
	w.want("start s_4 by=ann", "run 2 of s_4")
	w.wantStates("sfqc", model.StatusPending, model.ReasonWaitingForPlacement)
	w.want("start s by=ann", "run 2 of s_2")
	w.wantStates("sqqw", model.StatusPending, model.ReasonWaitingForPlacement)
	for _, number := range []int{2, 4, 6} {
		w.start(number, 0)
		w.end(number, "succeeded exit=0")
	}
	w.wantStates("ssss", model.StatusStopped, model.ReasonExited)
	w.want("start s by=ann", "all tasks in array s already succeeded")
}

func TestOneEntryCancelsOrDeletesArray(t *testing.T) {
	w := newArrayWorld(t, "", "array=0-11")
	w.start(0, 0)
	w.wantStates("qqqqqqqqqwww", model.StatusRunning, "running")
	if v := w.store.View(); v.Run(v.Instance("s_8").Run).User != "ann" {
		t.Error("ann doesn't pay for the member that the scheduler's entry has created")
	}
	w.want("stop s by=bob", "denied")
	w.want("stop s by=ann", "run.stop_requested")
	w.wantStates("qccccccccccc", model.StatusRunning, "stopping")
	w.want("start s by=ann", "still stopping")
	if out := w.end(0, "stopped"); !strings.Contains(out, "0 of 12 succeeded, 12 canceled; stop requested by ann (cancelled)") {
		t.Fatal(out)
	}
	w.want("start s by=ann")
	w.start(1, 0)
	w.want("delete s by=ann")
	w.want("create t name=s kind=job run=r by=bob array=0-1", "] ok t")
	if out := w.want(fmt.Sprintf("report n1 run=%s:stopped", w.store.View().Instance("s_1").Run)); !strings.Contains(out, "instance.gone s:") {
		t.Fatal(out)
	}
}

// The tick that deletes an array only stops its tasks. A task whose node has long been unreachable must be abandoned
// by the next one, or it would count toward its owner's limits until the node is back.
func TestExpiredArrayAbandonsTaskOnUnreachableNode(t *testing.T) {
	w := newArrayWorld(t, "", "array=0-1%1")
	w.start(0, 0)
	expiry := w.store.View().At().Add(time.Hour)
	if res := w.apply(&UpdateInstance{ID: "s", ToBeDeletedAt: model.Some(expiry)}, annCaller); res.Err != nil {
		t.Fatal(res.Err)
	}
	w.want("unreachable n1")

	w.want("clock 2h")
	w.want("tick", "instance.ends_soon")
	w.want("clock 2h")
	w.want("tick", "run.stop_requested")

	v := w.store.View()
	if due := v.NextTickAt(); due.IsZero() || due.After(v.At()) {
		t.Fatalf("the next tick is due at %s, want by %s", due, v.At())
	}
	w.want("tick", "abandoned because node host-n1 is unreachable")
}

// Limits make tasks wait. Only the removal of the user ends the array.
func TestArrayKeepsRestrictionsOfItsUser(t *testing.T) {
	tier.Invariant(t)
	w := newArrayWorld(t, "", "array=0-3%2")
	w.start(0, 0)
	w.want("kill-switch on")
	w.end(0, "stopped")
	w.want("place <2>@n1/GPU-0", "KILL_SWITCH_ACTIVE")
	w.want("kill-switch off")
	w.want("block w0 ann")
	w.want("place <2>@n1/GPU-0", "user ann is blocked") // the node's report has created this task
	w.want("unblock w0 ann")
	w.start(2, 0)
	w.want("remove-member w0 ann")
	w.wantStates("ccqc", model.StatusRunning, "stopping")
	w.end(2, "stopped")
	w.wantStates("cccc", model.StatusStopped, "user_removed")
}

func TestArrayEndsWithoutItsSecret(t *testing.T) {
	w := newArrayWorld(t, "\nsecret TOKEN by=ann", "array=0-1%1 secret=TOKEN")
	w.start(0, 0)
	w.want("remove-secret TOKEN by=ann")
	w.end(0, "succeeded exit=0")
	w.wantStates("sc", model.StatusFailed, "job_refused")
}

// A minute of a GPU costs 0.06 USD.
func TestJobBudget(t *testing.T) {
	w := newArrayWorld(t, "\nprice gpu:A100=3.60", "array=0-3 most=600 budget=1.25")
	w.start(0, 0) // each task reserves 10 minutes
	w.start(1, 1)
	w.want("place <2>@n1/GPU-2", "but job s has")
	w.want("create other kind=job gpus=1 run=o1 by=ann on=n1/GPU-3", "run.assigned")
	w.want("clock 30m")
	w.end(0, "succeeded exit=0 lived=4m")
	w.end(1, "succeeded exit=0 lived=6m")
	w.wantStates("ssqq", model.StatusPending, model.ReasonWaitingForPlacement) // the reason of task 2 is out of date
	w.start(2, 0)
	w.want("place <3>@n1/GPU-1", "JOB_BUDGET_EXCEEDED")
	if res := w.apply(&UpdateInstance{ID: "s", Budget: model.Some(int64(1_199_999))}, annCaller); res.Err == nil {
		t.Fatal("the budget was lowered below the reserved money")
	}
	w.want("clock 2h")
	if out := w.end(2, "stopped reason=lease_expired lived=61m"); !strings.Contains(out, "budget exhausted ($1.20 spent)") {
		t.Fatal(out)
	}
	w.wantStates("ssfc", model.StatusFailed, string(model.CodeJobBudget))
	w.apply(&UpdateInstance{ID: "s", Budget: model.Some(int64(6_000_000))}, annCaller)
	w.want("start s by=ann")
	w.start(2, 0)
}

// The tasks share the budget, so the reserved money leaves no GPU idle. A minute of a GPU costs 0.06 USD.
func TestJobBudgetIsShared(t *testing.T) {
	for array, minutes := range map[string]int64{"array=0-11 budget=4.80": 20,
		"array=0-99%4 budget=7.20": 30, "array=0-99 budget=4.80": 10, "array=0-11 budget=99": 60} {
		w := newArrayWorld(t, "\nprice gpu:A100=3.60", array)
		for number := range 8 { // tasks are short
			w.start(number, 0)
			w.end(number, "succeeded exit=0 lived=1ms")
		}
		for number := 8; number <= 11; number++ {
			w.start(number, number-8)
			v := w.store.View()
			if got := billing.Meters.Get(v, v.Instance(model.TaskRef("s", number)).Run).GrantedMS; (got+8)/60_000 != minutes {
				t.Errorf("%s: member %d has reserved %d ms, want %d minutes", array, number, got, minutes)
			}
		}
	}
}

// A task doesn't start with the few minutes that the other tasks haven't reserved, but gets the last money alone.
func TestArrayTaskWaitsForWholePortion(t *testing.T) {
	w := newArrayWorld(t, "\nprice gpu:A100=3.60", "array=0-1 budget=0.72")
	w.start(0, 0)
	w.want("place <1>@n1/GPU-1", "needs at least $0.60")
	w.want("clock 10m")
	w.end(0, "succeeded exit=0 lived=5m")
	w.start(1, 1)
}

// The rows of tasks don't take the space that colleagues need for their instances.
func TestArraysLeaveSpaceToOthers(t *testing.T) {
	tier.Invariant(t)
	w := newArrayWorld(t, "", "array=0-99")
	w.want("stop s by=ann")
	used, _ := spaceOf(w.store.View(), spaceUse{workspace: "w0", kind: spaceObjects}, "")
	w.store.SetTestCapacity(func(c *Capacity) { c.ObjectBytes = used.Bytes + ArrayWindow*rowSpace })
	w.want("start s by=ann", "of s_7 created")
	w.want("create other kind=job gpus=1 run=o1 by=bob", "] ok other")
}

// TestArrayCostsLittle measures the snapshot with 1,000 tasks, without the events, whose number has its own limit.
func TestArrayCostsLittle(t *testing.T) {
	tier.Invariant(t)
	w := newWorld(t)
	w.play("init\nreport n1 facts ready gpus=GPU-0\nprice gpu:A100=3.60")
	apply := func(cmd Command, by Caller) { // without the invariants, which read all runs
		w.index++
		if res := must(w.store.Apply(w.index, must(Encode(cmd, by, w.clock)))); res.Err != nil {
			t.Fatal(res.Err)
		}
	}
	size := func() int {
		txn := w.store.View().txn.Fork()
		events.DeleteAll(txn, "id")
		var out strings.Builder
		if err := (&Snapshot{txn}).Write(&out); err != nil {
			t.Fatal(err)
		}
		return out.Len()
	}
	empty, c := size(), w.buildCreate(parseLine(t, "create 01980000-0000-7000-800c-000000000001 name=s kind=job gpus=1 home=/workspace run=r array=0-999"))
	c.Spec.Command, c.Spec.Env = []string{"python", "t.py", "--seed", "{index}"}, []process.EnvVar{{Name: "LARGE", Value: strings.Repeat("x", 1000)}}
	apply(c, rootCaller)
	waiting := size() - empty
	for number := range 1000 {
		id := w.store.View().Instance(model.TaskRef(c.ID, number)).Run
		if first := memdb.First(w.store.View().PendingRuns()); number < ArrayWindow && first.ID != id || !slices.Contains(first.Spec.Command, "--seed") {
			t.Fatalf("member %d is next, and the queue begins with %s", number, first.Instance)
		}
		apply(w.build(parseLine(t, "place "+id+"@n1/GPU-0")), Caller{Role: model.RoleSystem})
		apply(w.build(parseLine(t, fmt.Sprintf("report n1 run=%s:succeeded exit=0 lived=1s released=GPU-0/%[1]s volume=%[1]s:idle/4", id))),
			Caller{Role: model.RoleNode, Principal: "n1"})
	}
	ended := size() - empty
	t.Logf("1,000 members need %d bytes while they wait, and %d bytes after their end", waiting, ended)
	if waiting > 30_000 || ended > 1_500_000 || countRows(instances.Scan(w.store.View(), "id")) != 1 {
		t.Error("the members need too much space")
	}
}

// The kill switch only stops the ranks that are still active, which is enough to stop the task for good.
func TestStoppedArrayDoesNotRestartAFinishedRank(t *testing.T) {
	w := arrayWorld{newWorld(t)}
	w.play("init\nreport n1 facts ready gpus=GPU-0")
	w.want("gang s kind=job members=2 array=0-1%1 restart=on-failure", "] ok")
	ranks := w.store.View().Gang("s_0")
	w.want(fmt.Sprintf("place %s@n1 %s@n1", ranks[0].ID, ranks[1].ID), "run.assigned")
	w.want(fmt.Sprintf("report n1 run=%s:running run=%s:running", ranks[0].ID, ranks[1].ID), "run.running")
	w.want(fmt.Sprintf("report n1 run=%s:succeeded exit=0", ranks[0].ID))
	w.want("kill-switch on", "run.stop_requested")
	w.want("kill-switch off", "] ok")
	w.want("stop s", "] ok")
	w.want(fmt.Sprintf("report n1 run=%s:failed exit=1", ranks[1].ID), "array.ended")
	for run := range w.store.View().PendingRuns() {
		t.Errorf("run %s of %s is queued", run.ID, run.Instance)
	}
}
