// Package policy implements the Pikarc API. Apps that run outside berth use it to ask for permission before they start
// and before they call a language model, so that a workspace's budgets and kill switch apply to them too. berth records
// each execution of such an app as an external run, which has no container. The caller's API key selects the workspace.
package policy

import (
	"strings"

	"berth/api"
)

// payloadFields carry an app's own data, such as whole prompts with their images. berth doesn't store them.
var payloadFields = []string{"metadata", "input_data", "output_data", "error"}

// Dialect returns the routes and the error format.
func Dialect() *api.Dialect {
	return &api.Dialect{
		Name:  "policy",
		Title: "berth: workspace policy API",
		Paths: []string{
			"/v1/workspace/{$}", "/v1/workspace{$}", "/v1/workspace/kill-switch",
			"/v1/usage", "/v1/runs", "/v1/model-pricing", "/v1/api-keys",
		},
		Register:      register,
		ErrorResponse: errorResponse,
		PlainSchemas:  []string{"KillSwitchChange"},
		// Errors name the native API's fields, so translate those to this dialect's.
		FieldNames: strings.NewReplacer(
			"_budget_micro_usd", "_budget_usd",
			"user_daily_budget:", "user_daily_budget_usd:",
			"_cost_micro_usd", "_cost_usd",
			"cost_micro_usd", "cost_usd",
			"input_micro_usd_per_million_tokens", "input_cost_per_token",
			"output_micro_usd_per_million_tokens", "output_cost_per_token",
		),
		DiscardedFields: map[string][]string{
			"POST /v1/runs":                       payloadFields,
			"POST /v1/runs/{id}/end":              payloadFields,
			"POST /v1/runs/{id}/steps":            payloadFields,
			"PATCH /v1/runs/{id}/steps/{step_id}": payloadFields,
		},
		// These routes have their own rate limit, so that an app that hit the normal one can still end its work.
		Completions: []string{"POST /v1/runs/{id}/end", "PATCH /v1/runs/{id}/steps/{step_id}"},
	}
}

func register(r *api.Router) {
	describeUSD(r.OpenAPI().Components.Schemas)

	api.AddRoute(r, "GET /v1/workspace/", "get-workspace", "Get the key's workspace", api.WithTarget(getWorkspace))
	api.AddRoute(r, "PATCH /v1/workspace/", "update-workspace",
		"Update the workspace. A null budget means unlimited", api.WithTarget(updateWorkspace))
	api.AddRoute(r, "POST /v1/workspace/kill-switch", "set-kill-switch",
		"Turn the kill switch on or off. While it's on, all runs are stopped and none can start",
		api.WithTarget(setKillSwitch))

	api.AddRoute(r, "GET /v1/usage/summary", "get-usage-summary",
		"Get a summary of spend and run counts", api.WithTarget(getUsage))

	api.AddRoute(r, "POST /v1/runs/", "start-run",
		"Request permission to start a run. A denial is a normal response, not an error",
		api.WithTarget(startRun), api.ReturnCreated)
	api.AddRoute(r, "GET /v1/runs/", "list-runs", "List runs created through this API, newest first", listRuns)
	api.AddRoute(r, "GET /v1/runs/{id}", "get-run",
		"Get a run. If it's still active, this also delays its expiration by up to a day", api.WithTarget(getRun))
	api.AddRoute(r, "POST /v1/runs/{id}/end", "end-run", "Mark a run as finished", api.WithTarget(endRun))

	api.AddRoute(r, "POST /v1/runs/{id}/steps", "start-step",
		"Request permission for a step, such as an LLM call. A denial is a normal response, not an error",
		api.WithTarget(startStep), api.ReturnCreated)
	api.AddRoute(r, "PATCH /v1/runs/{id}/steps/{step_id}", "end-step",
		"Mark a step as finished and report its usage", api.WithTarget(endStep))

	api.AddRoute(r, "GET /v1/model-pricing/", "list-model-pricing", "List model prices", listPrices)
	api.AddRoute(r, "PUT /v1/model-pricing/{model}", "set-model-pricing",
		"Set a model's price. Set is_active to false to remove it. Requires cluster admin rights", setPrice)
	api.AddRoute(r, "PUT /v1/model-pricing/{provider}/{name...}", "set-provider-model-pricing",
		"Set the price of a model whose name has a slash", setPrice, joinModelName)

	api.AddRoute(r, "GET /v1/api-keys/", "get-api-key", "Get the caller's API key, without its secret", getKey)
	api.AddRoute(r, "POST /v1/api-keys/regenerate", "regenerate-api-key",
		"Regenerate the caller's API key. The old secret stops working immediately", regenerateKey)
}

// Error is the body of every error response.
type Error struct {
	Detail string `json:"detail"`
}

func errorResponse(p *api.Problem) *api.ErrorResponse {
	return &api.ErrorResponse{Status: p.Status, Body: Error{p.Detail}}
}
