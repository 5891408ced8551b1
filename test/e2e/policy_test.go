package e2e

import (
	"sync"
	"sync/atomic"
	"testing"

	"berth/model"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/policyapi"
)

// agentSDK sends the requests that Pikarc's SDK sends, in the order of the product's pages.
type agentSDK struct {
	t      *testing.T
	client *policyapi.Client
}

func (s *agentSDK) send(method, path string, body map[string]any) policyapi.Response {
	s.t.Helper()
	r, err := s.client.Send(s.t.Context(), method, path, body)
	if err != nil {
		s.t.Error(err)
		return policyapi.Response{}
	}
	return *r
}

// callModel asks for permission for a call and reports its tokens. The result is the reason of a
// denial.
func (s *agentSDK) callModel(run string, sequence int, request map[string]any) (denial model.Code) {
	step := map[string]any{"type": "MODEL_CALL", "sequence": sequence, "model": "gpt-4o", "tool_name": nil, "input_data": nil}
	for field, value := range request {
		step[field] = value
	}
	a := s.send("POST", "/v1/runs/"+run+"/steps", step)
	if a.Decision.Outcome == "ALLOW" {
		s.send("PATCH", "/v1/runs/"+run+"/steps/"+a.ID, map[string]any{"status": "COMPLETED", "duration_ms": 5, "prompt_tokens": 20_000, "completion_tokens": 20_000})
	}
	return a.Decision.Reason
}

// TestPolicySDK sends the requests of an agent that calls a language model until the budget is spent. Each call
// costs 0.25 USD.
func TestPolicySDK(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Run("member", "add", "ann", "--role", "admin")
	withKey := func(args ...string) *agentSDK {
		key := testdaemon.RunJSON[model.IssuedKey](d.Daemon, append([]string{"key", "create"}, args...)...)
		return &agentSDK{t, policyapi.New("http://"+d.HTTP, key.Secret)}
	}
	admin, sdk := withKey("prices", "--admin"), withKey("agents", "--user", "ann")
	admin.send("PUT", "/v1/model-pricing/gpt-4o", map[string]any{"input_cost_per_token": 0.0000025, "output_cost_per_token": 0.00001})

	const reason = model.CodeWorkspaceBudget
	sdk.send("PATCH", "/v1/workspace/", map[string]any{"daily_budget_usd": 0.1 * 11})
	run := sdk.send("POST", "/v1/runs/", map[string]any{"user_id": "alice", "metadata": map[string]any{"agent": "support-bot"}}).ID
	calls := 0
	for calls < 9 && sdk.callModel(run, calls+1, nil) == "" {
		calls++
	}
	equal(t, "number of calls with 1.10 USD", calls, 5) // without an estimate, the last call exceeds the budget
	equal(t, "denial of another run", sdk.send("POST", "/v1/runs/", map[string]any{"user_id": "bob", "metadata": nil}).Decision.Reason, reason)

	// With estimates, parallel calls never spend more than the budget.
	sdk.send("PATCH", "/v1/workspace/", map[string]any{"daily_budget_usd": 6})
	var allowed atomic.Int32
	var agents sync.WaitGroup
	for range 8 {
		agents.Go(func() {
			for sdk.callModel(run, 1, map[string]any{"estimated_cost_usd": 0.25}) == "" {
				allowed.Add(1)
			}
		})
	}
	agents.Wait()
	equal(t, "number of parallel calls with 4.75 USD", allowed.Load(), 19)
	usage := sdk.send("GET", "/v1/usage/summary", nil)
	equal(t, "cost of today", usage.Today.Total, 6)
	equal(t, "number of tokens", usage.Today.Tokens, 24*40_000)

	sdk.send("PATCH", "/v1/workspace/", map[string]any{"daily_budget_usd": nil})
	sdk.send("POST", "/v1/workspace/kill-switch", map[string]any{"active": true})
	equal(t, "denial by the kill switch", sdk.callModel(run, 1, nil), model.CodeKillSwitch)
	if end := sdk.send("POST", "/v1/runs/"+run+"/end", map[string]any{"status": "FAILED"}); end.Status != "FAILED" || end.EndedAt == "" {
		t.Errorf("the end of the run: %+v", end)
	}
	equal(t, "denial after the end", sdk.callModel(run, 1, nil), model.Code("RUN_ALREADY_ENDED"))
}
