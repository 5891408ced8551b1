// Package policy implements the Pikarc API. Apps outside berth use it to ask permission to run and to call language
// models, which subjects them to a workspace's budgets and kill switch. berth records each one as an external run,
// which has no container. The caller's API key selects the workspace.
package policy

import (
	"strings"

	"berth/api"
)

// Dialect returns the routes and the error format.
func Dialect() *api.Dialect {
	return &api.Dialect{
		Name: "policy", Title: "Workspace policy, as berth has it",
		Paths:    []string{"/v1/workspace/{$}", "/v1/workspace{$}", "/v1/workspace/kill-switch", "/v1/usage", "/v1/runs", "/v1/model-pricing", "/v1/api-keys"},
		Register: register, ErrorResponse: errorResponse, PlainSchemas: []string{"KillSwitchChange"},
		FieldNames: strings.NewReplacer("_budget_micro_usd", "_budget_usd", "user_daily_budget:",
			"user_daily_budget_usd:", "_cost_micro_usd", "_cost_usd", "cost_micro_usd", "cost_usd",
			"input_micro_usd_per_million_tokens", "input_cost_per_token", "output_micro_usd_per_million_tokens", "output_cost_per_token"),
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

// Error is the body of every error response.
type Error struct {
	Detail string `json:"detail"`
}

func errorResponse(p *api.Problem) *api.ErrorResponse {
	return &api.ErrorResponse{Status: p.Status, Body: Error{p.Detail}}
}
