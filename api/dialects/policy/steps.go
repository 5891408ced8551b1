package policy

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"

	"github.com/google/uuid"

	"berth/api"
	"berth/model"
	"berth/state"
)

type startStepInput struct {
	RunTarget
	Body struct {
		Type     string        `json:"type" required:"true" enum:"INPUT,MODEL_CALL,TOOL_CALL,OUTPUT,REASONING,SYSTEM"`
		Sequence int           `json:"sequence" required:"true" doc:"step number; not stored"`
		Model    *string       `json:"model,omitempty" maxLength:"255"`
		Tool     *string       `json:"tool_name,omitempty" maxLength:"255"`
		Input    ignoredObject `json:"input_data,omitempty" doc:"accepted but not stored"`
		Estimate *json.Number  `json:"estimated_cost_usd,omitempty" minimum:"0" maximum:"100000" doc:"amount to reserve against budgets until the step finishes (up to 1h). Without an estimate, a step is only denied when a budget is exhausted"`
	}
}

// stepAnswer is the response to startStep.
type stepAnswer struct {
	Body struct {
		ID       string   `json:"id"`
		Run      string   `json:"run_id"`
		Type     string   `json:"type"`
		Sequence int      `json:"sequence"`
		Status   string   `json:"status" enum:"RUNNING,BLOCKED"`
		Decision Decision `json:"decision"`
	}
}

type endStepInput struct {
	RunTarget
	Step string `path:"step_id"`
	Body struct {
		Status           *string      `json:"status,omitempty" doc:"COMPLETED or FAILED; not stored"`
		PromptTokens     *int64       `json:"prompt_tokens,omitempty" minimum:"0" maximum:"50000000"`
		CompletionTokens *int64       `json:"completion_tokens,omitempty" minimum:"0" maximum:"50000000"`
		Cost             *json.Number `json:"cost_usd,omitempty" minimum:"0" maximum:"100000" doc:"step cost (default: calculated from token prices). Only owners and admins can report a cost far above the estimate"`
	}
}

// endStepAnswer is the response to endStep.
type endStepAnswer struct {
	Body struct {
		ID               string              `json:"id"`
		Run              string              `json:"run_id"`
		Status           string              `json:"status"`
		PromptTokens     *int64              `json:"prompt_tokens"`
		CompletionTokens *int64              `json:"completion_tokens"`
		Cost             model.Optional[usd] `json:"cost_usd" doc:"step cost; null if the model has no price or token counts are unknown"`
	}
}

// startStep asks for permission to perform one step of an external run, such as an LLM call. The estimated cost is
// reserved in the budgets until endStep reports the actual cost.
func startStep(ctx context.Context, v *api.View, run *model.Run, in *startStepInput) (*stepAnswer, error) {
	b := &in.Body
	estimate, err := microUSD("estimated_cost_usd", b.Estimate)
	if err != nil {
		return nil, err
	}
	if err := renewLease(ctx, v, run); err != nil {
		return nil, err
	}

	out := &stepAnswer{}
	out.Body.Run = run.ID
	out.Body.Type = b.Type
	out.Body.Sequence = b.Sequence
	out.Body.Status = "RUNNING"
	out.Body.Decision = Decision{Outcome: "ALLOW"}

	// Usage is recorded under the model's name, or else the tool's name or the step's type.
	name := cmp.Or(model.TextOf(b.Model), model.TextOf(b.Tool), b.Type)
	res, err := v.Propose(ctx, &state.StartStep{Run: run.ID, Model: name, Estimate: orZero(estimate)})
	if err == nil {
		out.Body.ID = res.Object
		return out, nil
	}

	// A denial isn't an error in this API, but a successful response with the status BLOCKED.
	code := stepDenialOf(v, run.ID, err)
	if code == "" {
		return nil, err
	}

	// A denied step isn't stored, but clients expect an ID.
	out.Body.ID = uuid.NewSHA1(uuid.Nil, fmt.Appendf(nil, "%s step %d", run.ID, b.Sequence)).String()
	out.Body.Status = "BLOCKED"
	out.Body.Decision = Decision{Outcome: "DENY", Reason: &code}
	return out, nil
}

// stepDenialOf returns the reason why a step was denied, or an empty code if err isn't a denial.
func stepDenialOf(v *api.View, runID string, err error) model.Code {
	code := model.CodeOf(err)
	if code.IsAdmission() { // a budget or another limit was reached
		return code
	}

	run := v.Run(runID)
	if code == model.CodeConflict && run != nil && run.Phase.IsTerminal() {
		return codeRunEnded
	}
	return ""
}

// endStep marks a step as finished and records its actual cost, even if the client hangs up in the meantime.
func endStep(ctx context.Context, v *api.View, run *model.Run, in *endStepInput) (*endStepAnswer, error) {
	b := &in.Body
	reported, err := microUSD("cost_usd", b.Cost)
	if err != nil {
		return nil, err
	}

	cmd := &state.EndStep{
		Run:              run.ID,
		ID:               model.CanonicalID(in.Step),
		Cost:             reported,
		PromptTokens:     orZero(b.PromptTokens),
		CompletionTokens: orZero(b.CompletionTokens),
	}

	res, err := proposeDetached(ctx, v, cmd)
	if err != nil {
		return nil, err
	}

	out := &endStepAnswer{}
	out.Body.ID = cmd.ID
	out.Body.Run = run.ID
	out.Body.PromptTokens = b.PromptTokens
	out.Body.CompletionTokens = b.CompletionTokens

	out.Body.Status = "COMPLETED"
	if b.Status != nil {
		out.Body.Status = *b.Status
	}

	// Leave the cost null if it's unknown. A cost of zero counts as known only if the client reported it.
	if res.Cost > 0 || cmd.Cost != nil {
		out.Body.Cost.Value = new(usd(res.Cost))
	}
	return out, nil
}

func orZero(n *int64) int64 {
	if n == nil {
		return 0
	}
	return *n
}
