package dialects_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"berth/api/access"
	"berth/api/dialects/policy"
	"berth/model"
)

// Reading a run renews its lease, but not on every request.
func TestPolicyRunIsRenewedByQuestions(t *testing.T) {
	r := newRig(t)
	r.now = func() time.Time { return r.At }
	run := decode[struct {
		ID       string          `json:"id"`
		Status   string          `json:"status"`
		Decision policy.Decision `json:"decision"`
	}](t, r.request("POST", "/v1/runs/", `{}`), 201)
	ask := func() { r.request("GET", "/v1/runs/"+run.ID, "") }
	before := r.Store.Index
	if ask(); r.Store.Index != before {
		t.Error("a question about a new run was written to the log")
	}
	// A question renews a lease that is more than an hour old.
	limit := r.View().Run(run.ID).ExpiresAt.Add(time.Hour - model.ExternalLease)
	r.At = limit
	if ask(); r.Store.Index != before {
		t.Error("a question renewed a lease that is an hour old")
	}
	r.At = limit.Add(time.Microsecond)
	if ask(); r.Store.Index != before+1 {
		t.Error("a question didn't renew a lease that is more than an hour old")
	}
	if wants := r.At.Add(model.ExternalLease); !r.View().Run(run.ID).ExpiresAt.Equal(wants) {
		t.Errorf("its promise ends at %s, want %s", r.View().Run(run.ID).ExpiresAt, wants)
	}
}

// Steps renew the lease of their run too, so that a long run needs no other requests.
func TestPolicyRunIsRenewedBySteps(t *testing.T) {
	r := newRig(t)
	r.now = func() time.Time { return r.At }
	id := r.startExternalRun(`{}`)
	run := r.View().Run(id)
	r.At = run.ExpiresAt.Add(-time.Hour)
	step := r.request("POST", "/v1/runs/"+id+"/steps", `{"type":"MODEL_CALL","sequence":1}`)
	if got := r.View().Run(id).ExpiresAt; step.Status != 201 || got.Sub(run.ExpiresAt) < 22*time.Hour {
		t.Errorf("after a step (%d) at %s, the lease ends at %s", step.Status, r.At, got)
	}
}

// A caller sees the key of the request without its secret, and can replace the secret.
func TestPolicyKey(t *testing.T) {
	r := newRig(t)
	made := decode[model.IssuedKey](t, r.request("POST", "keys", `{"kind":"admin","name":"agents"}`), 201)
	caller := adminPrincipal
	caller.Key = made.ID
	type answer struct {
		ID, Prefix, Label string
		Key               *string
		Active            bool      `json:"is_active"`
		Created           time.Time `json:"created_at"`
	}
	got := decode[answer](t, r.requestAs(caller, "GET", "/v1/api-keys/", ""), 200)
	if got.ID != made.ID || got.Prefix != made.ID || got.Label != "agents" || got.Key != nil || !got.Active || got.Created.IsZero() {
		t.Errorf("the key is shown as %+v", got)
	}
	got = decode[answer](t, r.requestAs(caller, "POST", "/v1/api-keys/regenerate", ""), 200)
	id, secret, ok := model.ParseKey(*got.Key)
	if !ok || id != made.ID || r.View().Key(id).Hash != model.HashKey(secret) || *got.Key == made.Secret {
		t.Errorf("the new key is %+v", got)
	}
}

// The key selects the workspace. For keys without a workspace, the header does.
func TestPolicyWorkspaceOfKey(t *testing.T) {
	r := newRig(t)
	r.request("PATCH", "cluster", `{"workspace_creation":"anyone"}`)
	ann := access.Principal{User: "ann", Role: model.RoleMember}
	one := decode[model.Workspace](t, r.requestAs(ann, "POST", "workspaces", `{"name":"one"}`), 201)
	two := decode[model.Workspace](t, r.requestAs(ann, "POST", "workspaces", `{"name":"two"}`), 201)
	bound := ann
	bound.Workspace = one.ID
	for _, c := range []struct {
		who    access.Principal
		header string
		status int
		slug   string
	}{
		{bound, "", 200, "one"}, {ann, "two", 200, "two"}, {ann, "", 422, ""},
		{bound, two.ID, 404, ""}, {adminPrincipal, "", 200, "default"}, {adminPrincipal, "two", 200, "two"},
	} {
		a := r.requestAs(c.who, "GET", "/v1/workspace/", "", "X-Berth-Workspace", c.header)
		var got struct{ Slug string }
		if err := json.Unmarshal(a.Body, &got); err != nil || a.Status != c.status || got.Slug != c.slug {
			t.Errorf("%+v, header %q: %d %s", c.who, c.header, a.Status, a.Body)
		}
	}
}

// Costs count for the day of the spending, runs for the day of their start.
func TestPolicyUsage(t *testing.T) {
	r := newRig(t)
	r.now = func() time.Time { return r.At }
	for _, run := range []struct {
		user string
		days int // days before the last day
	}{{"ann", 30}, {"bob", 29}, {"ann", 7}, {"ann", 6}, {"bob", 1}, {"bob", 0}} {
		r.At = time.Date(2026, 3, 31-run.days, 12, 0, 0, 0, time.UTC)
		path := "/v1/runs/" + r.startExternalRun(`{"user_id":"`+run.user+`"}`)
		step := r.created(r.request("POST", path+"/steps", `{"type":"MODEL_CALL","sequence":1}`))
		r.request("PATCH", path+"/steps/"+step, `{"cost_usd":1}`)
		r.request("POST", path+"/end", `{"status":"COMPLETED"}`)
	}
	contains(t, r.request("GET", "/v1/usage/summary", ""), `{
		"today": {"total_usd":1, "total_tokens":0, "run_count":1}, "last_7_days": {"total_usd":3, "total_tokens":0, "run_count":3},
		"last_30_days": {"total_usd":5, "total_tokens":0, "run_count":5},
		"by_user": [{"user_id":"ann", "total_usd":2, "run_count":2}, {"user_id":"bob", "total_usd":3, "run_count":3}],
		"monthly_run_count": 6, "monthly_run_limit": null}`)
}

// A repeated request starts no second run. After a denial, the same request is checked again.
func TestPolicyRunAgain(t *testing.T) {
	r := newRig(t)
	r.request("PATCH", "workspaces/default", `{"limits":{"max_concurrent_runs":1}}`)
	first := r.startExternalRun(`{}`, "Idempotency-Key", "k1")
	if again := r.startExternalRun(`{}`, "Idempotency-Key", "k1"); again != first {
		t.Errorf("a repeated request has started run %s beside run %s", again, first)
	}
	denied := r.startExternalRun(`{}`, "Idempotency-Key", "k2")
	r.request("PATCH", "workspaces/default", `{"limits":{"max_concurrent_runs":2}}`)
	allowed := r.startExternalRun(`{}`, "Idempotency-Key", "k2")
	if r.View().Run(denied).Phase != model.PhaseFailed || r.View().Run(allowed).Phase != model.PhaseRunning {
		t.Errorf("run %s must be denied, and run %s allowed after the limit was raised", denied, allowed)
	}
}

// startExternalRun returns the id of a run, which may be denied.
func (r *rig) startExternalRun(body string, header ...string) string {
	r.T.Helper()
	return r.created(r.request("POST", "/v1/runs/", body, header...))
}

// created returns the id in the response to a request that creates an object.
func (r *rig) created(a testResponse) string {
	r.T.Helper()
	var made struct{ ID string }
	if err := json.Unmarshal(a.Body, &made); err != nil || a.Status != 201 {
		r.T.Fatalf("%d %s", a.Status, a.Body)
	}
	return made.ID
}

func TestPolicyLargestOffset(t *testing.T) {
	if runs := decode[[]any](t, newRig(t).request("GET", "/v1/runs/?offset=9223372036854775807", ""), 200); len(runs) != 0 {
		t.Errorf("runs after the largest offset: %v", runs)
	}
}

func TestPolicyListsAndDenials(t *testing.T) {
	r := newRig(t)
	id := r.startExternalRun(`{"user_id":"ann"}`)
	r.startExternalRun(`{"user_id":"bob"}`)
	r.request("POST", "cluster/kill-switch", `{"active":true}`)
	for query, want := range map[string]int{"": 2, "user_id=ann": 1, "limit=1": 1, "offset=1": 1, "offset=2": 0} {
		if runs := decode[[]any](t, r.request("GET", "/v1/runs/?"+query, ""), 200); len(runs) != want {
			t.Errorf("%s: %d runs, want %d", query, len(runs), want)
		}
	}
	if step := r.request("POST", "/v1/runs/"+id+"/steps", `{"type":"MODEL_CALL","sequence":1}`); !strings.Contains(string(step.Body), "DENY") {
		t.Errorf("a step under the cluster's kill switch: %s", step.Body)
	}
	const removal = `{"input_cost_per_token":0,"output_cost_per_token":0,"is_active":false}`
	decode[map[string]any](t, r.request("PUT", "/v1/model-pricing/none", removal), 200)
	decode[map[string]any](t, r.requestAs(memberPrincipal("ann"), "PUT", "/v1/model-pricing/none", removal), 403)
}

// Hugging Face, OpenRouter and LiteLLM put slashes in model names, and a model without a price counts as free.
func TestPriceOfModelWithSlashes(t *testing.T) {
	r := newRig(t)
	const body = `{"input_cost_per_token":1e-6,"output_cost_per_token":2e-6}`

	for path, want := range map[string]string{
		"meta-llama/Llama-3.1-8B":   "meta-llama/Llama-3.1-8B",
		"meta-llama%2FLlama-3.1-8B": "meta-llama/Llama-3.1-8B",
		"openrouter/openai/gpt-4o":  "openrouter/openai/gpt-4o",
	} {
		price := decode[map[string]any](t, r.request("PUT", "/v1/model-pricing/"+path, body), 200)
		if price["model"] != want {
			t.Errorf("PUT %s set the price of %q, want %q", path, price["model"], want)
		}
	}

	decode[map[string]any](t, r.requestAs(memberPrincipal("ann"), "PUT", "/v1/model-pricing/a/b", body), 403)
	decode[map[string]any](t, r.request("PUT", "/v1/model-pricing/gpt-4o/", body), 422)

	if prices := decode[[]any](t, r.request("GET", "/v1/model-pricing/", ""), 200); len(prices) != 2 {
		t.Errorf("got prices %v, want two", prices)
	}
}
