// Package policy is the API of the product Pikarc. Programs outside of berth ask for permission to run and to call
// language models, so that the budgets and the kill switch of a workspace limit them. berth records each such program
// as an external run: a run without a container. The caller's API key selects the workspace.
package policy

import (
	"cmp"
	"context"
	"encoding/json"
	"math"
	"strings"

	"berth/api"
	"berth/api/native"
	"berth/model"
	"berth/state"
)

// Dialect returns the routes and the error format.
func Dialect() *api.Dialect {
	return &api.Dialect{
		Name: "policy", Title: "Workspace policy, as berth has it",
		Paths:    []string{"/v1/workspace/{$}", "/v1/workspace{$}", "/v1/workspace/kill-switch", "/v1/usage", "/v1/runs", "/v1/model-pricing", "/v1/api-keys"},
		Register: register, ErrorResponse: errorResponse, PlainSchemas: []string{"KillSwitchChange"},
		FieldNames: strings.NewReplacer("_budget_micro_usd", "_budget_usd", "user_daily_budget:",
			"user_daily_budget_usd:", "_cost_micro_usd", "_cost_usd", "cost_micro_usd", "cost_usd",
			"input_micro_usd_per_million_tokens", "input_cost_per_token", "output_micro_usd_per_million_tokens", "output_cost_per_token",
			// Refusals by the plan or by a ceiling name the limit in words.
			"kill switch: plan", "kill_switch: plan", "user daily budget: ", "user_daily_budget_usd: ",
			"daily budget: ", "daily_budget_usd: ", "max concurrent runs", "max_concurrent_runs"),
	}
}

func register(r *api.Router) {
	describeUSD(r.OpenAPI().Components.Schemas)
	api.AddRoute(r, "GET /v1/workspace/", "get-workspace", "Get the key's workspace", api.WithTarget(getWorkspace))
	api.AddRoute(r, "PATCH /v1/workspace/", "update-workspace", "Change what is named; a budget of null is unlimited", api.WithTarget(updateWorkspace))
	api.AddRoute(r, "POST /v1/workspace/kill-switch", "set-kill-switch",
		"Stop all runs and let none start, or let them start again", api.WithTarget(setKillSwitch))
	api.AddRoute(r, "GET /v1/usage/summary", "get-usage-summary", "What was spent, and how many runs there were", api.WithTarget(getUsage))
	api.AddRoute(r, "POST /v1/runs/", "start-run",
		"Ask for permission to run a program. A denial is a response, not an error", api.WithTarget(startRun), api.ReturnCreated)
	api.AddRoute(r, "GET /v1/runs/", "list-runs", "List the runs of this API, the latest first", listRuns)
	api.AddRoute(r, "GET /v1/runs/{id}", "get-run", "Get a run. The request renews the run's lease of a day", api.WithTarget(getRun))
	api.AddRoute(r, "POST /v1/runs/{id}/end", "end-run", "Report the end of a run", api.WithTarget(endRun))
	api.AddRoute(r, "POST /v1/runs/{id}/steps", "start-step",
		"Ask for permission for a step, such as a call of a language model. A denial is a response, not an error",
		api.WithTarget(startStep), api.ReturnCreated)
	api.AddRoute(r, "PATCH /v1/runs/{id}/steps/{step_id}", "end-step", "Report the end of a step and what the step has used", api.WithTarget(endStep))
	api.AddRoute(r, "GET /v1/model-pricing/", "list-model-pricing", "List the prices of language models", listPrices)
	api.AddRoute(r, "PUT /v1/model-pricing/{model}", "set-model-pricing",
		"Set the price of a language model, or remove it with is_active false. Only for cluster admins", setPrice)
	api.AddRoute(r, "GET /v1/api-keys/", "get-api-key", "Get the API key of the caller, without its secret", getKey)
	api.AddRoute(r, "POST /v1/api-keys/regenerate", "regenerate-api-key",
		"Replace the secret of the caller's API key. The old secret stops working at once", regenerateKey)
}

// answer is the response with a workspace and its limits.
type answer struct {
	Body struct {
		ID                string              `json:"id"`
		Name              string              `json:"name" doc:"the slug of one without a name"`
		Slug              string              `json:"slug"`
		KillSwitch        bool                `json:"kill_switch"`
		DailyBudget       model.Optional[usd] `json:"daily_budget_usd" doc:"null: unlimited"`
		UserDailyBudget   model.Optional[usd] `json:"user_daily_budget_usd" doc:"null: unlimited"`
		MaxConcurrentRuns int64               `json:"max_concurrent_runs" doc:"2147483647: unlimited"`
	}
}

func getWorkspace(_ context.Context, _ *api.View, w *model.Workspace, _ *api.WorkspaceChoice) (*answer, error) {
	out := &answer{}
	b := &out.Body
	b.ID, b.Name, b.Slug, b.KillSwitch = w.ID, *cmp.Or(w.Name, &w.Slug), w.Slug, w.KillSwitch
	b.MaxConcurrentRuns = *cmp.Or(w.Limits.MaxConcurrentRuns, new(int64(math.MaxInt32)))
	b.DailyBudget.Value, b.UserDailyBudget.Value = (*usd)(w.Limits.DailyBudget), (*usd)(w.Limits.UserDailyBudget)
	return out, nil
}

type updatePolicyInput struct {
	api.WorkspaceChoice
	Body struct {
		Name              *string                     `json:"name,omitempty" doc:"null: as it is"`
		DailyBudget       model.Optional[json.Number] `json:"daily_budget_usd,omitzero" minimum:"0" doc:"rounded to six decimals; null: unlimited"`
		UserDailyBudget   model.Optional[json.Number] `json:"user_daily_budget_usd,omitzero" minimum:"0" doc:"rounded to six decimals; null: unlimited"`
		MaxConcurrentRuns *int64                      `json:"max_concurrent_runs,omitempty" minimum:"1" maximum:"2147483647" doc:"null: as it is"`
	}
}

func updateWorkspace(ctx context.Context, v *api.View, w *model.Workspace, in *updatePolicyInput) (*answer, error) {
	b := &in.Body
	daily, err := microUSD("daily_budget_usd", b.DailyBudget.Value)
	if err != nil {
		return nil, err
	}
	user, err := microUSD("user_daily_budget_usd", b.UserDailyBudget.Value)
	if err != nil {
		return nil, err
	}
	return changeWorkspace(ctx, v, &state.UpdateWorkspace{ID: w.ID, Name: b.Name, Limits: model.LimitChanges{
		DailyBudget:       model.Optional[int64]{Set: b.DailyBudget.Set, Value: daily},
		UserDailyBudget:   model.Optional[int64]{Set: b.UserDailyBudget.Set, Value: user},
		MaxConcurrentRuns: model.Optional[int64]{Set: b.MaxConcurrentRuns != nil, Value: b.MaxConcurrentRuns},
	}})
}

// KillSwitchChange turns the kill switch on or off.
type KillSwitchChange struct {
	Active bool `json:"active" required:"true"`
}

type setKillSwitchInput struct {
	api.WorkspaceChoice
	Body KillSwitchChange
}

func setKillSwitch(ctx context.Context, v *api.View, w *model.Workspace, in *setKillSwitchInput) (*answer, error) {
	return changeWorkspace(ctx, v, &state.UpdateWorkspace{ID: w.ID, KillSwitch: &in.Body.Active})
}

func changeWorkspace(ctx context.Context, v *api.View, cmd state.Command) (*answer, error) {
	w, err := native.ChangeWorkspace(ctx, v, cmd)
	if err != nil {
		return nil, err
	}
	return getWorkspace(ctx, v, w, nil)
}

// Error is the body of every error response.
type Error struct {
	Detail string `json:"detail"`
}

func errorResponse(p *api.Problem) *api.ErrorResponse {
	return &api.ErrorResponse{Status: p.Status, Body: Error{p.Detail}}
}
