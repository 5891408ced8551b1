package state

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/state/billing"
)

// TestLimitsOfStepReports checks the reported cost and tokens of a step.
func TestLimitsOfStepReports(t *testing.T) {
	for _, c := range []struct {
		end   EndStep
		valid bool
	}{
		{EndStep{Cost: ptr(int64(0))}, true}, {EndStep{Cost: ptr(int64(-1))}, false},
		{EndStep{Cost: ptr(int64(model.MaxStepCost))}, true}, {EndStep{Cost: ptr(int64(model.MaxStepCost + 1))}, false},
		{EndStep{PromptTokens: model.MaxStepTokens}, true}, {EndStep{PromptTokens: model.MaxStepTokens + 1}, false}, {EndStep{PromptTokens: -1}, false},
		{EndStep{CompletionTokens: model.MaxStepTokens}, true}, {EndStep{CompletionTokens: model.MaxStepTokens + 1}, false}, {EndStep{CompletionTokens: -1}, false},
	} {
		if err := c.end.validate(); (err == nil) != c.valid {
			t.Errorf("%+v: %v", c.end, err)
		}
	}
}

// A run can have a limited number of open steps. After the end of a step, the run can start another step.
func TestOpenStepsAreLimited(t *testing.T) {
	w := newWorld(t)
	w.play("init\nexternal e1")
	start := func(n int) *model.Error {
		return w.apply(&StartStep{Run: "e1", ID: fmt.Sprint("s", n), Model: "gpt"}, rootCaller).Err
	}
	for n := range model.MaxOpenSteps {
		if err := start(n); err != nil {
			t.Fatalf("step %d: %v", n, err)
		}
	}
	if err := start(model.MaxOpenSteps); err == nil || err.Code != model.CodeConflict {
		t.Errorf("one more: %v", err)
	}
	if res := w.apply(&EndStep{Run: "e1", ID: "s7"}, rootCaller); res.Err != nil {
		t.Fatal(res.Err)
	}
	if err := start(model.MaxOpenSteps); err != nil {
		t.Errorf("after the end of a step: %v", err)
	}
}

// Ledger entries of steps use space, since programs choose the names of models. A full space refuses
// further steps, but never the cost of a step.
func TestStepsNeedSpace(t *testing.T) {
	w, _ := newCrowdedWorld(t)
	w.apply(&StartExternal{Run: "e1", Workspace: "w0"}, annCaller)
	w.store.SetTestCapacity(func(c *Capacity) { c.HistoryBytes = memberDivisor * 4 * outcomeSpace })
	start := func(n int) *model.Error {
		id := fmt.Sprint("m", n)
		return w.apply(&StartStep{Run: "e1", ID: id, Model: id}, annCaller).Err
	}
	for n := range 4 {
		if err := start(n); err != nil {
			t.Fatal(err)
		}
	}
	for n := range 4 {
		if res := w.apply(&EndStep{Run: "e1", ID: fmt.Sprint("m", n), Cost: ptr(int64(5))}, annCaller); res.Err != nil {
			t.Errorf("the cost of step %d: %v", n, res.Err)
		}
	}
	if err := start(4); err == nil || !strings.Contains(err.Message, "runs") {
		t.Errorf("a step without space: %v", err)
	}
	if err := spaceHolds(View{}, restored(t, w.store).View(), nil); err != nil {
		t.Error(err)
	}
}

func TestStepsOutliveTheirRun(t *testing.T) {
	for name, end := range map[string]Command{
		"reported end":  &EndExternal{Run: "e1", Phase: model.PhaseFailed},
		"expired lease": &Tick{},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.play("init\nexternal e1")
			firstDay := model.DayOf(w.clock)
			wantTotals := func(spent, reserved int64) {
				t.Helper()
				got := w.store.View().Costs(w.clock).DailyTotals(billing.ClusterLevel, "", "", firstDay)
				expectEqual(t, "spent", got.Spent, spent)
				expectEqual(t, "reserved", got.Reserved, reserved)
				expectEqual(t, "cost of the run", w.store.View().Run("e1").Cost, spent)
			}

			// The steps start shortly before midnight, and the run ends shortly after.
			leaseEnd := w.store.View().Run("e1").ExpiresAt
			w.clock = leaseEnd.Add(-10 * time.Minute)
			for _, id := range []string{"s1", "s2", "s3"} {
				w.apply(&StartStep{Run: "e1", ID: id, Model: "gpt", Estimate: 100}, rootCaller)
			}
			w.clock = leaseEnd
			w.apply(end, systemCaller)
			endedAt := w.store.View().Run("e1").Times.Ended
			wantTotals(0, 300)

			w.apply(&EndStep{Run: "e1", ID: "s1", Cost: new(int64(70))}, rootCaller)
			wantTotals(70, 200)

			// The estimates expire first.
			w.clock = endedAt.Add(model.StepReservation - 3*time.Second)
			w.apply(&Tick{}, systemCaller)
			w.apply(&EndStep{Run: "e1", ID: "s2", Cost: new(int64(5))}, rootCaller)
			wantTotals(75, 0)

			w.apply(&Tick{}, systemCaller)
			if res := w.apply(&EndStep{Run: "e1", ID: "s3", Cost: new(int64(1))}, rootCaller); res.Err == nil {
				t.Error("a report was accepted more than an hour after the end")
			}
			wantTotals(75, 0)
		})
	}
}

// Without a leader, days can pass before the next Tick.
func TestHistoryWaitsForOpenSteps(t *testing.T) {
	w := newWorld(t)
	w.play("init\nexternal e1\nstep s1 of=e1\nend-external e1 failed\nclock 48h")
	fold := &FoldHistory{Before: w.clock.UnixMicro(), Runs: []string{"e1"}}

	w.apply(fold, systemCaller)
	if w.store.View().Run("e1") == nil {
		t.Fatal("the run was deleted before its meter")
	}

	w.apply(&Tick{}, systemCaller)
	w.apply(fold, systemCaller)
	if v := w.store.View(); v.Run("e1") != nil || v.Meter("e1") != nil {
		t.Error("the run or its meter is left")
	}
}
