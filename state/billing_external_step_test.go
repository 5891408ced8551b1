package state

import (
	"fmt"
	"strings"
	"testing"

	"berth/model"
)

// TestLimitsOfStepReports checks the reported cost and tokens of a step.
func TestLimitsOfStepReports(t *testing.T) {
	for _, c := range []struct {
		end     EndStep
		isValid bool
	}{
		{EndStep{Cost: ptr(int64(0))}, true}, {EndStep{Cost: ptr(int64(-1))}, false},
		{EndStep{Cost: ptr(int64(model.MaxStepCost))}, true}, {EndStep{Cost: ptr(int64(model.MaxStepCost + 1))}, false},
		{EndStep{PromptTokens: model.MaxStepTokens}, true}, {EndStep{PromptTokens: model.MaxStepTokens + 1}, false}, {EndStep{PromptTokens: -1}, false},
		{EndStep{CompletionTokens: model.MaxStepTokens}, true}, {EndStep{CompletionTokens: model.MaxStepTokens + 1}, false}, {EndStep{CompletionTokens: -1}, false},
	} {
		if err := c.end.validate(); (err == nil) != c.isValid {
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
