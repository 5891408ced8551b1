package server

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"berth/api"
	"berth/api/access"
	"berth/model"
)

// The error names the invalid field and the rule, and no part of the request is applied.
func TestBadLimits(t *testing.T) {
	r := newRig(t)
	ws := func() model.Workspace {
		return decode[model.Workspace](t, r.request("GET", "workspaces/default", ""), 200)
	}
	cluster := func() model.Cluster { return decode[model.Cluster](t, r.request("GET", "cluster", ""), 200) }
	wasWorkspace, wasCluster, was := ws(), cluster(), len(decode[api.Page[model.Workspace]](t, r.request("GET", "workspaces", ""), 200).Items)
	const money = "limits.daily_budget_micro_usd"
	for _, k := range []struct{ method, path, body, field, rule string }{
		{"PATCH", "workspaces/default", `{"description":"d","limits":{"daily_budget_micro_usd":-1}}`, money, ">= 0, got -1"},
		{"PATCH", "workspaces/default", `{"description":"d","limits":{"daily_budget_micro_usd":1.5}}`, money, "integer, got 1.5"},
		{"PATCH", "workspaces/default", `{"description":"d","limits":{"daily_budget_micro_usd":9007199254740992}}`, money,
			"<= 9007199254740991, got 9007199254740992"},
		{"PATCH", "workspaces/default", `{"description":"d","limits":{"daily_budget_micro_usd":9223372036854775808}}`, money,
			"<= 9007199254740991, got 9223372036854775808"},
		{"PATCH", "workspaces/default", `{"description":"d","limits":{"daily_budget_micro_usd":1e400}}`, "", ""},
		{"PATCH", "workspaces/default", `{"description":"d","limits":{"daily_budget_micro_usd":"12"}}`, money, "integer"},
		{"PATCH", "workspaces/default", `{"description":"d","limits":{"daily_budget_micro_usd":true}}`, money, "integer"},
		{"PATCH", "workspaces/default", `{"description":"d","limits":{"user_daily_budget_micro_usd":-1}}`, "limits.user_daily_budget_micro_usd", ">= 0"},
		{"PATCH", "workspaces/default", `{"description":"d","limits":{"spending_limit_micro_usd":9007199254740992}}`, "limits.spending_limit_micro_usd", "<="},
		{"PATCH", "workspaces/default", `{"description":"d","limits":{"monthly_run_limit":-1}}`, "limits.monthly_run_limit", ">= 0"},
		{"PATCH", "workspaces/default", `{"description":"d","limits":{"monthly_run_limit":0.5}}`, "limits.monthly_run_limit", "integer"},
		{"PATCH", "workspaces/default", `{"description":"d","limits":{"max_concurrent_runs":0}}`, "limits.max_concurrent_runs", ">= 1"},
		{"PATCH", "workspaces/default", `{"description":"d","limits":{"max_concurrent_runs":2.5}}`, "limits.max_concurrent_runs", "integer"},
		{"PATCH", "workspaces/default", `{"description":"d","limits":{"max_concurrent_runs":9223372036854775808}}`, "limits.max_concurrent_runs", "<="},
		{"PATCH", "workspaces/default", `{"description":"d","limits":{"ceilings":{"daily_budget_micro_usd":-1}}}`, "limits.ceilings.daily_budget_micro_usd", ">= 0"},
		{"PATCH", "workspaces/default", `{"description":"d","limits":{"ceilings":{"budget":1}}}`, "limits.ceilings.budget", "unexpected"},
		{"PATCH", "workspaces/default", `{"description":"d","limits":{"ceilings":7}}`, "limits.ceilings", "object"},
		{"PATCH", "workspaces/default", `{"description":"d","plan":"gold"}`, "plan", "basic"},
		{"PATCH", "workspaces/default", `{"description":"d","is_default":false}`, "is_default", "another"},
		{"PATCH", "workspaces/default", `{"description":"d","daily_budget":1}`, "daily_budget", "unexpected"},
		{"POST", "workspaces", `{"slug":"new","limits":{"daily_budget_micro_usd":-1}}`, money, ">= 0"},
		{"POST", "workspaces", `{"slug":"new","limits":{"max_concurrent_runs":0}}`, "limits.max_concurrent_runs", ">= 1"},
		{"PATCH", "workspaces/default", `{"description":"d","daily_budget_micro_usd":1}`, "daily_budget_micro_usd", "unexpected"},
		{"PATCH", "cluster", `{"name":"n","limits":{"daily_budget_micro_usd":-1}}`, money, ">= 0"},
		{"PATCH", "cluster", `{"name":"n","limits":{"max_concurrent_runs":0}}`, "limits.max_concurrent_runs", ">= 1"},
		{"PATCH", "cluster", `{"name":"n","limits":{"max_concurrent_runs":1.5}}`, "limits.max_concurrent_runs", "integer"},
		{"PATCH", "cluster", `{"name":"n","new_workspace_defaults":{"plan":"gold"}}`, "new_workspace_defaults.plan", "basic"},
		{"PATCH", "cluster", `{"name":"n","limits":{"spending_limit_micro_usd":1}}`, "limits.spending_limit_micro_usd", "unexpected"},
		{"POST", "workspaces/default/kill-switch", `{}`, "body", "required property active"},
		{"POST", "workspaces/default/kill-switch", `{"active":"yes"}`, "active", "boolean"},
		{"POST", "workspaces/default/kill-switch", `{"active":null}`, "active", "boolean"},
		{"POST", "cluster/kill-switch", `{"on":true}`, "on", "unexpected"},
		{"PUT", "prices", `{"resource":"gpu","gpu_type":"*","amount_micro_usd_per_hour":-1}`, "amount_micro_usd_per_hour", ">= 0"},
		{"PUT", "prices", `{"resource":"gpu","gpu_type":"*","amount_micro_usd_per_hour":0.5}`, "amount_micro_usd_per_hour", "integer"},
		{"PUT", "prices", `{"resource":"disk","amount_micro_usd_per_hour":1}`, "resource", "gpu"},
		{"PUT", "prices", `{"resource":"cpu","node":"nowhere","amount_micro_usd_per_hour":1}`, "node", "berth admin node ls"},
		{"PUT", "prices", `{"resource":"cpu"}`, "body", "required property amount_micro_usd_per_hour"},
		{"PUT", "prices", `{"resource":"cpu","amount_micro_usd_per_hour":1000000000001}`, "amount_micro_usd_per_hour", "<="},
		{"PUT", "prices", `{"amount_micro_usd_per_hour":1}`, "body", "required property resource"},
		{"DELETE", "prices", "", "query.resource", "required"},
		{"GET", "usage?since=2026-01-31T00:00:00Z", "", "since", "UTC date"},
		{"GET", "usage?since=2026-01-31%2B02:00", "", "since", "UTC date"},
		{"GET", "usage?until=2026-02-30", "", "until", "UTC date"},
		{"GET", "usage?since=2026-02-01&until=2026-01-31", "", "until", "before the start date"},
		{"GET", "usage?by=colour", "", "query.by", "workspace"},
		{"GET", "usage?by=user,user", "", "by", "twice"},
		{"GET", "usage?to=2026-01-31", "", "query.to", "unknown"},
		{"GET", "ledger?since=31.01.2026", "", "since", "UTC date"},
	} {
		a := r.request(k.method, k.path, k.body)
		status, code := http.StatusUnprocessableEntity, model.CodeInvalid
		if k.field == "" {
			status, code = http.StatusBadRequest, model.CodeMalformed
		}
		p := wantProblem(t, a, status, code)
		rule, named := "", k.field == ""
		for field, text := range p.Fields {
			if field == k.field || strings.HasPrefix(field, k.field+"[") {
				rule, named = text, true
			}
		}
		if !named || !strings.Contains(rule, k.rule) {
			t.Errorf("%s %s %s: %v (%s), want field %q with %q", k.method, k.path, k.body, p.Fields, p.Detail, k.field, k.rule)
		}
	}
	if diff := cmp.Diff(wasWorkspace, ws()) + cmp.Diff(wasCluster, cluster()); diff != "" {
		t.Errorf("something was done:\n%s", diff)
	}
	if all := decode[api.Page[model.Workspace]](t, r.request("GET", "workspaces", ""), 200); len(all.Items) != was {
		t.Errorf("workspaces %+v", all.Items)
	}
}

// Each limit can be set and removed wherever it exists, and the answer has the limit.
func TestEachLimit(t *testing.T) {
	r := newRig(t)
	for i, l := range model.Limits {
		for _, place := range []struct {
			path, body string // with %s for the limit
			row        []string
			exists     bool
		}{
			{"workspaces/default", `{"limits":{%s}}`, []string{"limits"}, true},
			{"workspaces/default", `{"limits":{"ceilings":{%s}}}`, []string{"limits", "ceilings"}, l.HasCeiling()},
			{"cluster", `{"limits":{%s}}`, []string{"limits"}, l.IsForCluster},
			{"cluster", `{"new_workspace_defaults":{%s}}`, []string{"new_workspace_defaults"}, !l.IsGrant},
			{"cluster", `{"new_workspace_defaults":{"ceilings":{%s}}}`, []string{"new_workspace_defaults", "ceilings"}, l.HasCeiling()},
		} {
			amount := float64(1000 + i)
			if l.IsGrant {
				amount = 0 // a guarantee can't exceed the GPUs of the cluster
			}
			for _, value := range []any{amount, nil} {
				limit, _ := json.Marshal(map[string]any{l.Name: value})
				a := r.request("PATCH", place.path, fmt.Sprintf(place.body, strings.Trim(string(limit), "{}")))
				if !place.exists {
					wantProblem(t, a, http.StatusUnprocessableEntity, model.CodeInvalid)
					continue
				}
				row := decode[map[string]any](t, a, http.StatusOK)
				for _, name := range place.row {
					row, _ = row[name].(map[string]any)
				}
				if row[l.Name] != value {
					t.Errorf("%s with %v in %s: %v", l.Name, value, place.path, row)
				}
			}
		}
	}
}

// The owner of a new workspace can't raise or remove the operator's default limits.
func TestDefaultLimitsBind(t *testing.T) {
	r := newRig(t)
	decode[model.Cluster](t, r.request("PATCH", "cluster", `{"workspace_creation":"anyone","new_workspace_defaults":
		{"daily_budget_micro_usd":5000000,"max_concurrent_runs":4,"ceilings":{"max_concurrent_runs":8}}}`), 200)
	mallory := access.Principal{User: "mallory", Role: model.RoleMember}
	attempts := []string{
		`"limits":{"daily_budget_micro_usd":null}`,
		`"limits":{"daily_budget_micro_usd":5000001}`,
		`"limits":{"max_concurrent_runs":null}`,
		`"limits":{"max_concurrent_runs":9}`,
		`"limits":{"ceilings":{"daily_budget_micro_usd":null},"daily_budget_micro_usd":null}`, `"plan":"enterprise","limits":{"daily_budget_micro_usd":null}`,
	}
	for _, limit := range attempts {
		wantProblem(t, r.requestAs(mallory, "POST", "workspaces", `{"slug":"mine",`+limit+`}`), 403, model.CodeDenied)
	}
	decode[model.Workspace](t, r.requestAs(mallory, "POST", "workspaces", `{"slug":"mine"}`), 201)
	for _, limit := range attempts {
		wantProblem(t, r.requestAs(mallory, "PATCH", "workspaces/mine", `{`+limit+`}`), 403, model.CodeDenied)
	}
	w := decode[model.Workspace](t, r.requestAs(mallory, "PATCH", "workspaces/mine", `{"limits":{"daily_budget_micro_usd":1,"max_concurrent_runs":8}}`), 200)
	if *w.Limits.DailyBudget != 1 || *w.Limits.MaxConcurrentRuns != 8 {
		t.Errorf("limits below the ceilings: %+v", w.Limits)
	}
	// A cluster admin who sets a higher limit also raises the ceiling.
	decode[model.Workspace](t, r.request("PATCH", "workspaces/mine", `{"limits":{"daily_budget_micro_usd":7000000}}`), 200)
	wantProblem(t, r.requestAs(mallory, "PATCH", "workspaces/mine", `{"limits":{"daily_budget_micro_usd":7000001}}`), 403, model.CodeDenied, "$7.00")
	decode[model.Workspace](t, r.requestAs(mallory, "PATCH", "workspaces/mine", `{"limits":{"daily_budget_micro_usd":1}}`), 200)
	decode[model.Workspace](t, r.requestAs(mallory, "PATCH", "workspaces/mine", `{"limits":{"daily_budget_micro_usd":7000000}}`), 200)
}
