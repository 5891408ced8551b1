package dialects_test

import (
	"encoding/json"
	"errors"
	"maps"
	"testing"

	"github.com/google/go-cmp/cmp"

	"berth/api/dialects/boltz"
	"berth/api/dialects/policy"
	"berth/model"
)

// A change through one dialect is visible in the native API and in the other dialects.
func TestDialectsAgree(t *testing.T) {
	r := newRig(t)
	made := decode[boltz.Workspace](t, r.request("POST", boltzBase,
		`{"name":"shared","data_retention":{"unit":"hours","value":5},"spending_limit":{"type":"lifetime","limit":{"amount":1234567,"currency":"MILLI_USD"}}}`), 200)
	r.request("PATCH", "/v1/workspace/", `{"daily_budget_usd":12.345678,"user_daily_budget_usd":0.5,"max_concurrent_runs":7}`, "X-Berth-Workspace", "shared")
	r.request("POST", "/v1/workspace/kill-switch", `{"active":true}`, "X-Berth-Workspace", made.ID)

	w := decode[model.Workspace](t, r.request("GET", "workspaces/shared", ""), 200)
	l := w.Limits
	if w.ID != made.ID || w.Retention.Value != 5 || !w.KillSwitch || *l.MaxConcurrentRuns != 7 ||
		*l.DailyBudget != 12_345_678 || *l.UserDailyBudget != 500_000 || l.Spending.Amount != 1_234_567_000 {
		t.Errorf("the native API shows %+v", w)
	}

	r.request("PATCH", "workspaces/shared", `{"name":"renamed","kill_switch":false,"limits":{"daily_budget_micro_usd":1,"spending_limit_micro_usd":null}}`)
	for path, want := range map[string]string{
		boltzBase + "/" + made.ID:                     `{"name":"renamed","archived_at":null}`,
		boltzBase + "/" + made.ID + "/spending-limit": `null`,
		crudBase + "/" + made.ID:                      `{"name":"renamed","slug":"shared"}`,
		"/v1/workspace/":                              `{"name":"renamed","slug":"shared","kill_switch":false,"daily_budget_usd":0.000001}`,
	} {
		contains(t, r.request("GET", path, "", "X-Berth-Workspace", "shared"), want)
	}

	run := decode[struct {
		ID       string          `json:"id"`
		Status   string          `json:"status"`
		Decision policy.Decision `json:"decision"`
	}](t, r.request("POST", "/v1/runs/", `{"user_id":"ann"}`, "X-Berth-Workspace", "shared"), 201)
	if seen := decode[model.Run](t, r.request("GET", "runs/"+run.ID, ""), 200); seen.User != "ann" ||
		seen.Workspace != made.ID || seen.Kind != model.KindExternal {
		t.Errorf("the native API shows run %+v", seen)
	}
	r.request("POST", boltzBase+"/"+made.ID+"/archive", "")
	contains(t, r.request("GET", "/v1/runs/"+run.ID, ""), `{"status":"BLOCKED","decision":{"outcome":"DENY","reason":"WORKSPACE_ARCHIVED"}}`)
}

// contains checks the fields in want and ignores all other fields of the response.
func contains(t *testing.T, a testResponse, want string) {
	t.Helper()
	var got, wanted any
	if err := errors.Join(json.Unmarshal(a.Body, &got), json.Unmarshal([]byte(want), &wanted)); err != nil {
		t.Fatalf("%v in %s", err, a.Body)
	}
	if all, ok := got.(map[string]any); ok {
		only, _ := wanted.(map[string]any)
		maps.DeleteFunc(all, func(name string, _ any) bool { _, named := only[name]; return !named })
	}
	if diff := cmp.Diff(wanted, got); diff != "" {
		t.Errorf("%s (-want +got):\n%s", a.Body, diff)
	}
}

// A client that sends back the workspace that it has read doesn't start the deletion of its jobs.
func TestEchoedRetentionKeepsJobs(t *testing.T) {
	r := newRig(t)
	id := r.View().DefaultWorkspace().ID

	for _, step := range []struct {
		body  string
		keeps bool
	}{
		{`{"name":"renamed","data_retention":{"unit":"days","value":90}}`, true},
		{`{"data_retention":{"unit":"days","value":14}}`, false},
	} {
		decode[boltz.Workspace](t, r.request("POST", boltzBase+"/"+id, step.body), 200)
		if got := r.View().Workspace(id).KeepsJobFiles; got != step.keeps {
			t.Errorf("after %s, the workspace keeps jobs with files: %v", step.body, got)
		}
	}
}
