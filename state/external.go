package state

import (
	"cmp"
	"fmt"
	"time"

	"berth/model"
	"berth/state/billing"
	"berth/words"
)

// An external run is a process that another program runs elsewhere: without a node, devices or an agent. The run counts
// for the limits, and has a lease by the cluster's clock. Only its steps, such as calls of a language model, cost
// money.

// StartExternal asks for an external run. An admitted run is running at once. A denied run
// stays visible for a day, as failed with the denial's code as the reason.
type StartExternal struct {
	Run       string `cbor:"1,keyasint"` // id
	Workspace string `cbor:"2,keyasint"`
	User      string `cbor:"3,keyasint,omitempty"` // empty: the caller
	// Don't reuse the CBOR keys 4 to 6: they belonged to removed fields.
}

func (c *StartExternal) apply(t *entryTx) error {
	w, err := t.requireMember(c.Workspace)
	if err != nil {
		return err
	}
	if c.User != "" {
		if err := model.ValidateUser(c.User); err != nil {
			return err
		}
	}
	if err := t.runs.checkNewID(c.Run); err != nil {
		return err
	}
	if c.User != "" && c.User != t.env.Principal {
		if _, err := t.requireWorkspaceAdmin(c.Workspace); err != nil {
			return err
		}
	}
	run := &model.Run{ID: c.Run, Workspace: w.ID, User: cmp.Or(c.User, t.env.Principal), Kind: model.KindExternal, Attempt: 1,
		Phase: model.PhasePending, Desired: model.RunDesiredRunning, Since: t.at, ExpiresAt: t.at.Add(model.ExternalLease)}
	run.Times.SetPhaseTime(model.PhasePending, t.at)
	t.result.Object, t.result.Run = run.ID, run.ID
	t.claimBooks(run)
	denial := t.admit(admissionRequest{workspace: w, user: run.User, at: t.at, needs: runTotalsOf(&run.Resources), countsWaiting: true})
	if denial = cmp.Or(denial, t.checkExternalRuns(run, w)); denial != nil {
		t.countDenial(w.ID, denial.Code)
		t.skipOutcome = true
		t.runs.setPhase(run, model.PhaseFailed, string(denial.Code), denial.Message)
		return nil
	}
	t.countRun(run)
	t.countExternalRun(run)
	billing.Meters.Put(t, billing.NewMeter(run, nil, billing.Quote{}))
	t.runs.setPhase(run, model.PhaseRunning, "running", "admitted; it runs elsewhere")
	return nil
}

// RenewExternal renews the lease of an external run.
type RenewExternal struct {
	Run string `cbor:"1,keyasint"`
}

func (c *RenewExternal) apply(t *entryTx) error {
	run, err := t.requireExternalRun(c.Run)
	if err != nil {
		return err
	}
	t.result.Object, t.result.Run = run.ID, run.ID
	w := t.workspace(run.Workspace)
	if denial := cmp.Or(checkKillSwitch(t, w), checkArchived(w)); denial != nil {
		return denial
	}
	n := *run
	n.ExpiresAt = t.at.Add(model.ExternalLease)
	t.runs.put(&n)
	return nil
}

// EndExternal reports the end of an external run.
type EndExternal struct {
	Run   string      `cbor:"1,keyasint"`
	Phase model.Phase `cbor:"2,keyasint"` // succeeded or failed
	// Don't reuse the CBOR keys 3 and 4: they belonged to removed fields.
}

func (c *EndExternal) apply(t *entryTx) error {
	run, err := t.requireExternalRun(c.Run)
	if err != nil {
		return err
	}
	if c.Phase != model.PhaseSucceeded && c.Phase != model.PhaseFailed {
		return model.InvalidField("phase", "%.40q is neither succeeded nor failed", c.Phase)
	}
	t.result.Object, t.result.Run = run.ID, run.ID
	t.runs.end(run, c.Phase, string(c.Phase), "reported by "+t.env.Principal)
	return nil
}

// requireExternalRun returns an external run that the caller may change and that hasn't ended.
// The error doesn't tell runs of other workspaces from unknown runs.
func (t *entryTx) requireExternalRun(id string) (*model.Run, error) {
	run := runs.Get(t, "id", id)
	// A deleted workspace counts too: its runs must be able to end.
	if run == nil || run.Kind != model.KindExternal || roleOf(t, t.env.Caller, run.Workspace) == "" {
		return nil, model.Errorf(model.CodeNotFound, "there is no external run %.40q", id)
	}
	if err := checkOwner(t, t.env.Caller, run); err != nil {
		return nil, err
	}
	if run.Phase.IsTerminal() {
		return nil, model.Errorf(model.CodeConflict, "external run %s has ended: it is %s (%s)", id, run.Phase, words.Reason(run.Reason))
	}
	return run, nil
}

// A step is a part of an external run that costs money, such as a call of a language model. The
// program asks for permission before the step, and reports the cost afterwards.

// StartStep asks for permission for a step of an external run. The estimated cost is reserved
// until EndStep, until the run ends, or for model.StepReservation.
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
	if err := cmp.Or(model.ValidateModelName(c.Model), model.ValidateRange("estimated_cost_micro_usd", c.Estimate, 0, model.MaxStepCost)); err != nil {
		return err
	}
	w := t.workspace(run.Workspace)
	t.deniedWorkspace = w.ID
	if denial := checkBlocked(t, w, run.User); denial != nil {
		return denial
	}
	m := billing.Meters.Get(t, run.ID)
	if err := checkNewID("step", c.ID, m.FindStep(c.ID)); err != nil {
		return err
	}
	if len(m.Steps) >= model.MaxOpenSteps {
		return model.Errorf(model.CodeConflict, "external run %s has %d open steps, which is the limit: report the cost of finished steps first", run.ID, len(m.Steps))
	}
	// Check the storage quota (checkSpace) now: EndStep may add a ledger entry, and the quota must not refuse it.
	t.grown = append(t.grown, spaceUse{workspace: run.Workspace, user: run.User, kind: spaceRuns})
	t.result.Object, t.result.Run = c.ID, run.ID
	if denial := t.claimBooks(run).StartStep(run.ID, c.ID, c.Model, c.Estimate); denial != nil {
		return denial
	}
	if c.Estimate > 0 && run.StepsExpireAt.IsZero() {
		t.runs.setStepsExpiry(run, t.at.Add(model.StepReservation))
	}
	return nil
}

func (t runRules) setStepsExpiry(run *model.Run, at time.Time) {
	n := *run
	n.StepsExpireAt = at
	t.put(&n)
}

// EndStep reports what a step has used. The cost is charged even if a budget is exhausted or a
// kill switch is on, because the money is already spent. checkReportedCost has the exceptions.
type EndStep struct {
	Run              string `cbor:"1,keyasint"`
	ID               string `cbor:"2,keyasint"`
	Cost             *int64 `cbor:"3,keyasint,omitempty"` // micro-USD; nil: the price of the tokens
	PromptTokens     int64  `cbor:"4,keyasint,omitempty"`
	CompletionTokens int64  `cbor:"5,keyasint,omitempty"`
}

func (c *EndStep) apply(t *entryTx) error {
	run, err := t.requireExternalRun(c.Run)
	if err != nil {
		return err
	}
	if err := c.validate(); err != nil {
		return err
	}
	s := billing.Meters.Get(t, run.ID).FindStep(c.ID)
	if s == nil {
		return model.Errorf(model.CodeNotFound, "external run %s has no open step %.40q: the cost of a step can be reported once", run.ID, c.ID)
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
	t.result.Object, t.result.Run, t.result.Cost = c.ID, run.ID, used.Cost
	t.books().EndStep(run.ID, s, used)
	return nil
}

// checkReportedCost refuses a cost that is far above the estimate, or that takes more than half of the rest of a shared
// budget. Both limits apply to ordinary members; claimOf has the exceptions for admins. After a refusal, the cost of
// the step can be reported again.
func (t *entryTx) checkReportedCost(run *model.Run, s *billing.Step, cost int64) error {
	most := t.claimBooks(run).MaxCost(s)
	if t.claimOf(run).HalfOfWorkspace {
		most = min(most, model.MaxReportedCost(s.Estimate()))
	}
	if cost <= most {
		return nil
	}
	t.deniedWorkspace = run.Workspace
	t.refusalEvent = &model.Event{Type: "run.cost_refused", Object: run.ID, Workspace: run.Workspace, Run: run.ID, Reason: string(model.CodeCostTooHigh),
		Message: fmt.Sprintf("user %s has reported that a step of external run %s has cost %s, with an estimate of %s: the report was refused",
			t.env.Principal, run.ID, words.ExactMoney(cost), words.ExactMoney(s.Estimate()))}
	return model.Errorf(model.CodeCostTooHigh, "a cost of %s is too high for step %s, whose estimated cost was %s: %s may report up to %s for this step. "+
		"Check the unit of the amount. If the amount is right, ask an owner or admin of the workspace, or a cluster admin, to report the cost",
		words.ExactMoney(cost), s.ID, words.ExactMoney(s.Estimate()), t.env.Principal, words.ExactMoney(most))
}

func (c *EndStep) validate() error {
	return cmp.Or(
		model.ValidateRange("cost_micro_usd", *cmp.Or(c.Cost, new(int64)), 0, model.MaxStepCost),
		model.ValidateRange("prompt_tokens", c.PromptTokens, 0, model.MaxStepTokens),
		model.ValidateRange("completion_tokens", c.CompletionTokens, 0, model.MaxStepTokens),
	)
}
