package state

import (
	"fmt"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/billing"
)

// An external run is work outside the cluster that uses berth's budgets. A step is a part of that work that costs
// money, such as an LLM call. The client asks for permission before each step, and reports its cost afterward. In
// between, the step is "open". The run's meter, which is the record of its charges, lists the open steps.

// StartStep asks for permission to run a step of an external run. The estimated cost is reserved until EndStep, but for
// no longer than model.StepReservation.
type StartStep struct {
	Run      string `cbor:"1,keyasint"`
	ID       string `cbor:"2,keyasint"`
	Model    string `cbor:"3,keyasint"`           // what the step calls: a language model or a tool
	Estimate int64  `cbor:"4,keyasint,omitempty"` // micro-USD
}

func (c *StartStep) apply(t *entryTx) error {
	run, err := t.requireExternalRun(c.Run)
	if err != nil {
		return err
	}
	if err := model.ValidateModelName(c.Model); err != nil {
		return err
	}
	if err := model.ValidateRange("estimated_cost_micro_usd", c.Estimate, 0, model.MaxStepCost); err != nil {
		return err
	}

	w := t.workspace(run.Workspace)
	t.deniedWorkspace = w.ID // any denial from here on is attributed to this workspace
	if denial := checkBlocked(t, w, run.User); denial != nil {
		return denial
	}

	m := billing.Meters.Get(t, run.ID)
	if err := checkNewID("step", c.ID, m.FindStep(c.ID)); err != nil {
		return err
	}

	// Clients don't report the calls that they cancel, so such steps stay open. If the run is at its limit, end an
	// abandoned step to make space. Otherwise a long run would eventually be blocked permanently.
	if len(m.Steps) >= model.MaxOpenSteps {
		abandoned := m.AbandonedStep(t.at)
		if abandoned == nil {
			return model.Errorf(model.CodeConflict,
				"too many open steps (%d) in external run %s", len(m.Steps), run.ID).
				Advise("Report the cost of finished steps first")
		}
		t.books().EndStep(run.ID, abandoned, model.StepUsage{})
	}

	// Reporting the step's cost may add a row to the state. That report must not be rejected for exceeding the user's
	// quota on state size, so check the quota now instead. Entries in t.grown are checked when this command finishes.
	t.grown = append(t.grown, spaceUse{workspace: run.Workspace, user: run.User, kind: spaceRuns})

	t.result.Object = c.ID
	t.result.Run = run.ID
	if denial := t.claimBooks(run).StartStep(run.ID, c.ID, c.Model, c.Estimate); denial != nil {
		return denial
	}
	// Make sure that a Tick releases the reserved money if the step is never reported.
	if c.Estimate > 0 && run.StepsExpireAt.IsZero() {
		t.runs.setStepsExpiry(run, t.at.Add(model.StepReservation))
	}
	return nil
}

func (t runRules) setStepsExpiry(run *model.Run, at time.Time) {
	updated := *run
	updated.StepsExpireAt = at
	t.put(&updated)
}

// closeMeter closes the meter of a run that ended at endedAt, with lifetime milliseconds of billable time. It updates
// the cost in run, which the caller must store.
//
// The steps of an external run can still be in progress when the run ends. So a meter with open steps stays until
// they're all reported, but at most for model.StepReservation. EndStep and Tick call closeMeter again.
func (t runRules) closeMeter(run *model.Run, lifetime int64, endedAt time.Time) {
	m := billing.Meters.Get(t, run.ID)
	deadline := endedAt.Add(model.StepReservation)
	clockSetBack := endedAt.After(t.at) // if so, the deadline could be arbitrarily far away
	hasOpenSteps := m != nil && len(m.Steps) > 0
	canStillWait := t.at.Before(deadline) && !clockSetBack

	if hasOpenSteps && canStillWait {
		nextRelease := t.books().ExpireSteps(run.ID)
		run.StepsExpireAt = earliestKnown(nextRelease, deadline)
		run.Cost = m.Spent()
		return
	}

	run.StepsExpireAt = time.Time{}
	t.books().Close(run, lifetime)
}

// settleSteps updates the cost of a finished external run that still has a meter. It closes the meter once all steps
// have been reported or have expired.
func (t runRules) settleSteps(run *model.Run) {
	updated := *run
	t.closeMeter(&updated, 0, updated.Times.Ended)
	t.put(&updated)
}

// EndStep reports what a step has used. The cost is charged even if a budget is exhausted, a kill switch is on or the
// run has recently ended, because the money is already spent. checkReportedCost has the exceptions.
type EndStep struct {
	Run              string `cbor:"1,keyasint"`
	ID               string `cbor:"2,keyasint"`
	Cost             *int64 `cbor:"3,keyasint,omitempty"` // in micro-USD, or nil to compute it from the tokens
	PromptTokens     int64  `cbor:"4,keyasint,omitempty"`
	CompletionTokens int64  `cbor:"5,keyasint,omitempty"`
}

func (c *EndStep) apply(t *entryTx) error {
	run, err := t.findExternalRun(c.Run)
	if err != nil {
		return err
	}
	m := billing.Meters.Get(t, run.ID)
	if m == nil {
		return alreadyFinishedError(run)
	}

	if err := c.validate(); err != nil {
		return err
	}
	s := m.FindStep(c.ID)
	if s == nil {
		return model.Errorf(model.CodeNotFound,
			"step %.40q not found in external run %s, or already reported", c.ID, run.ID).
			Advise("A step's cost can only be reported once")
	}

	used := model.StepUsage{PromptTokens: c.PromptTokens, CompletionTokens: c.CompletionTokens}
	if c.Cost != nil {
		used.Cost = *c.Cost
	} else if p := billing.ModelPrices.Get(t, "id", s.Model); p != nil {
		used.Cost = p.Cost(c.PromptTokens, c.CompletionTokens)
	}
	if err := t.checkReportedCost(run, s, used.Cost); err != nil {
		return err
	}

	t.result.Object = c.ID
	t.result.Run = run.ID
	t.result.Cost = used.Cost
	t.books().EndStep(run.ID, s, used)

	if run.Phase.IsTerminal() {
		t.runs.settleSteps(run)
	}
	return nil
}

// checkReportedCost rejects a cost that's too high for the caller to report, since berth can't verify it. After a
// rejection, the step stays open, so that its cost can be reported again.
func (t *entryTx) checkReportedCost(run *model.Run, s *billing.Step, cost int64) error {
	// A step can take at most half of what's left in a shared budget. Workspace owners and admins are exempt for their
	// workspace's budgets, and cluster admins for all budgets.
	limit := t.claimBooks(run).MaxCost(s)

	// An ordinary member also can't report a cost that's far above the estimate.
	isOrdinaryMember := t.claimOf(run).HalfOfWorkspace
	if isOrdinaryMember {
		limit = min(limit, model.MaxReportedCost(s.Estimate()))
	}
	if cost <= limit {
		return nil
	}

	t.deniedWorkspace = run.Workspace
	t.refusalEvent = &model.Event{
		Type:      "run.cost_refused",
		Object:    run.ID,
		Workspace: run.Workspace,
		Run:       run.ID,
		Reason:    string(model.CodeCostTooHigh),
		Message: fmt.Sprintf("rejected cost report from %s for external run %s: step cost %s, estimated %s",
			t.env.Principal, run.ID, words.ExactMoney(cost), words.ExactMoney(s.Estimate())),
	}

	return model.Errorf(model.CodeCostTooHigh, "cost %s is too high for step %s (estimated %s, max %s for user %s)",
		words.ExactMoney(cost), s.ID, words.ExactMoney(s.Estimate()), words.ExactMoney(limit), t.env.Principal).
		Advise("Check the units. If the amount is correct, ask a workspace owner or an admin to report it")
}

func (c *EndStep) validate() error {
	if c.Cost != nil {
		if err := model.ValidateRange("cost_micro_usd", *c.Cost, 0, model.MaxStepCost); err != nil {
			return err
		}
	}
	if err := model.ValidateRange("prompt_tokens", c.PromptTokens, 0, model.MaxStepTokens); err != nil {
		return err
	}
	return model.ValidateRange("completion_tokens", c.CompletionTokens, 0, model.MaxStepTokens)
}
