package server

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"berth/api"
	"berth/api/access"
	"berth/model"
	"berth/state"
	"berth/test/support/tier"
)

// lives reports how long a run has lived.
func (r *rig) lives(run string, p model.Phase, ms int64) {
	r.T.Helper()
	r.Report(model.Report{Runs: []model.RunReport{
		{Run: run, Epoch: r.View().Run(run).Epoch, Phase: p, Reason: "said", Message: "said the node", LivedMS: ms},
	}})
}

// started creates an instance whose run is placed on the node.
func (r *rig) started(name string) model.Instance {
	r.T.Helper()
	inst := r.instance(name)
	r.Place(inst.Run)
	r.lives(inst.Run, model.PhaseRunning, 0)
	return inst
}

func TestPrices(t *testing.T) {
	r := newRig(t)
	book := decode[model.PriceBook](t, r.request("GET", "prices", ""), 200)
	if len(book.Items) != 0 || strings.Join(book.Unpriced, " ") != "A100-SXM4-80GB" {
		t.Errorf("%+v", book)
	}
	set := decode[model.Price](t, r.request("PUT", "prices", `{"resource":"gpu","gpu_type":"a100","amount_micro_usd_per_hour":2500000}`), 200)
	if set.GPUType != "a100" || set.Amount != 2_500_000 {
		t.Errorf("%+v", set)
	}
	set = decode[model.Price](t, r.request("PUT", "prices", `{"resource":"memory","node":"host1","amount_micro_usd_per_hour":1}`), 200)
	if set.Node != nodeID {
		t.Errorf("a node by name: %+v", set)
	}
	book = decode[model.PriceBook](t, r.request("GET", "prices", ""), 200)
	if len(book.Items) != 2 || len(book.Unpriced) != 0 {
		t.Errorf("%+v", book)
	}
	for _, path := range []string{"prices?resource=gpu&gpu_type=A100", "prices?resource=memory&node=host1"} {
		if a := r.request("DELETE", path, ""); a.Status != 204 {
			t.Errorf("%s: %d %s", path, a.Status, a.Body)
		}
	}
	wantProblem(t, r.request("DELETE", "prices?resource=cpu", ""), 404, model.CodeNotFound, "cpu")
	wantProblem(t, r.request("PUT", "prices", `{"resource":"gpu","amount_micro_usd_per_hour":1}`), 422, model.CodeInvalid, "gpu_type")
	wantProblem(t, r.request("PUT", "prices", `{"resource":"cpu","gpu_type":"a100","amount_micro_usd_per_hour":1}`), 422, model.CodeInvalid, "gpu_type")
	if book = decode[model.PriceBook](t, r.request("GET", "prices", ""), 200); len(book.Items) != 0 {
		t.Errorf("%+v", book)
	}
	wantProblem(t, r.requestAs(access.Principal{User: "alice", Role: model.RoleMember}, "PUT", "prices", `{"resource":"cpu","amount_micro_usd_per_hour":1}`),
		403, model.CodeDenied)
}

// The status warns about GPU types without a price as soon as a budget exists.
func TestUnpricedInStatus(t *testing.T) {
	r := newRig(t)
	told := func() bool {
		s := decode[model.Overview](t, r.request("GET", "status", ""), 200)
		return strings.Contains(fmt.Sprint(s.Warnings), "GPU type A100-SXM4-80GB has no price")
	}
	if told() {
		t.Error("told though nothing costs anything")
	}
	decode[model.Workspace](t, r.request("PATCH", "workspaces/default", `{"limits":{"daily_budget_micro_usd":1}}`), 200)
	if !told() {
		t.Error("a budget needs prices")
	}
	decode[model.Price](t, r.request("PUT", "prices", `{"resource":"gpu","gpu_type":"*","amount_micro_usd_per_hour":1}`), 200)
	if told() {
		t.Error("* is for all types")
	}
}

// An absent limit stays, null removes the limit, and an invalid field prevents the whole
// change.
func TestLimits(t *testing.T) {
	r := newRig(t)
	patch := func(body string) model.Workspace {
		t.Helper()
		return decode[model.Workspace](t, r.request("PATCH", "workspaces/default", body), 200)
	}
	w := patch(`{"limits":{"daily_budget_micro_usd":5,"user_daily_budget_micro_usd":4,"spending_limit_micro_usd":100,"monthly_run_limit":7,
		"max_concurrent_runs":3,"ceilings":{"daily_budget_micro_usd":10,"max_concurrent_runs":4}}}`)
	l := w.Limits
	if *l.DailyBudget != 5 || *l.UserDailyBudget != 4 || l.Spending.Amount != 100 || l.Spending.Generation != 1 || *l.MonthlyRuns != 7 ||
		*l.MaxConcurrentRuns != 3 || *l.Ceilings.DailyBudget != 10 || *l.Ceilings.MaxConcurrentRuns != 4 {
		t.Errorf("%+v", l)
	}
	if l = patch(`{"limits":{"daily_budget_micro_usd":null,"monthly_run_limit":null,"ceilings":null}}`).Limits; l.DailyBudget != nil ||
		l.MonthlyRuns != nil || l.Ceilings != (model.LimitValues{}) || *l.UserDailyBudget != 4 || l.Spending == nil {
		t.Errorf("%+v", l)
	}
	if l = patch(`{"limits":{"spending_limit_micro_usd":null}}`).Limits; l.Spending != nil {
		t.Errorf("null: %+v", l.Spending)
	}
	if l = patch(`{"limits":{"spending_limit_micro_usd":5}}`).Limits; l.Spending.Generation != 2 {
		t.Errorf("a new one: %+v", l.Spending)
	}
	if w = patch(`{"plan":"basic"}`); w.Plan != model.PlanBasic || w.Limits.UserDailyBudget != nil || *w.Limits.MaxConcurrentRuns != 3 {
		t.Errorf("basic: %+v", w)
	}
	wantProblem(t, r.request("PATCH", "workspaces/default", `{"description":"x","limits":{"user_daily_budget_micro_usd":1}}`), 403, model.CodeDenied, "pro plan")
	wantProblem(t, r.request("PATCH", "workspaces/default", `{"description":"x","kill_switch":true}`), 403, model.CodeDenied, "scale plan")
	if w = patch(`{}`); w.Description != nil {
		t.Errorf("half done: %+v", w)
	}
	owner := access.Principal{User: "leader", Role: model.RoleOwner} // the owner of the first workspace
	wantProblem(t, r.requestAs(owner, "PATCH", "workspaces/default", `{"plan":"scale"}`), 403, model.CodeDenied, "cluster admin")
}

func TestNewWorkspaceBeginsWithLimits(t *testing.T) {
	r := newRig(t)
	decode[model.Cluster](t, r.request("PATCH", "cluster", `{"new_workspace_defaults":{"plan":"pro","daily_budget_micro_usd":9,"max_concurrent_runs":5}}`), 200)
	w := decode[model.Workspace](t, r.request("POST", "workspaces", `{"slug":"a"}`), 201)
	if w.Plan != model.PlanPro || *w.Limits.DailyBudget != 9 || *w.Limits.MaxConcurrentRuns != 5 {
		t.Errorf("the cluster's defaults: %+v", w)
	}
	w = decode[model.Workspace](t, r.request("POST", "workspaces",
		`{"slug":"b","plan":"scale","limits":{"daily_budget_micro_usd":null,"spending_limit_micro_usd":7},"is_default":true}`), 201)
	if w.Plan != model.PlanScale || w.Limits.DailyBudget != nil || w.Limits.Spending.Amount != 7 || !w.IsDefault {
		t.Errorf("its own: %+v", w)
	}
	if old := decode[model.Workspace](t, r.request("GET", "workspaces/default", ""), 200); old.IsDefault {
		t.Error("two default workspaces")
	}
	wantProblem(t, r.request("POST", "workspaces", `{"slug":"c","plan":"basic","limits":{"max_concurrent_runs":9}}`), 403, model.CodeDenied, "pro plan")
	wantProblem(t, r.request("GET", "workspaces/c", ""), 404, model.CodeNotFound)
}

func TestCluster(t *testing.T) {
	r := newRig(t)
	tag := r.request("GET", "cluster", "").Header.Get("ETag")
	c := decode[model.Cluster](t, r.request("PATCH", "cluster",
		`{"name":"lab","limits":{"daily_budget_micro_usd":5,"max_concurrent_runs":2}}`, "If-Match", tag), 200)
	if c.Name != "lab" || *c.Limits.DailyBudget != 5 || *c.Limits.MaxConcurrentRuns != 2 {
		t.Errorf("%+v", c)
	}
	wantProblem(t, r.request("PATCH", "cluster", `{"name":"old"}`, "If-Match", tag), 412, model.CodeVersionMismatch)
	if c = decode[model.Cluster](t,
		r.request("PATCH", "cluster", `{"limits":{"daily_budget_micro_usd":null,"max_concurrent_runs":null}}`),
		200); c.Limits.DailyBudget != nil || c.Limits.MaxConcurrentRuns != nil || c.Name != "lab" {
		t.Errorf("%+v", c)
	}
	wantProblem(t, r.request("PATCH", "cluster", `{"name":"No Label"}`), 422, model.CodeInvalid, "name")
	wantProblem(t, r.requestAs(access.Principal{User: "alice", Role: model.RoleMember}, "PATCH", "cluster", `{"name":"x"}`), 403, model.CodeDenied)
	wantProblem(t, r.requestAs(access.Principal{User: "alice", Role: model.RoleMember}, "GET", "cluster/kill-switch", ""), 403, model.CodeDenied)
}

// Before the switch is turned on, the response shows the same runs that the switch then stops.
func TestKillSwitch(t *testing.T) {
	for _, path := range []string{"workspaces/default/kill-switch", "cluster/kill-switch"} {
		r := newRig(t)
		inst := r.started("one")
		k := decode[model.KillSwitch](t, r.request("GET", path, ""), 200)
		if k.Active || len(k.Runs) != 1 || k.Runs[0].Name != "one" || k.Runs[0].User != admin || k.Runs[0].NodeName != "host1" || len(k.Unreachable) != 0 {
			t.Fatalf("%s beforehand: %+v", path, k)
		}
		if run := r.View().Run(inst.Run); run.Desired != model.RunDesiredRunning {
			t.Fatal("a question stopped it")
		}
		k = decode[model.KillSwitch](t, r.request("POST", path, `{"active":true}`), 200)
		if !k.Active || len(k.Runs) != 1 || k.Runs[0].Run != inst.Run {
			t.Errorf("%s on: %+v", path, k)
		}
		if run := r.View().Run(inst.Run); run.Desired != model.RunDesiredStopped {
			t.Errorf("%s: %+v", path, run)
		}
		// Turning the switch on again is no error and shows the runs that are still stopping.
		if k = decode[model.KillSwitch](t, r.request("POST", path, `{"active":true}`), 200); len(k.Runs) != 1 {
			t.Errorf("%s again: %+v", path, k)
		}
		wantProblem(t, r.request("POST", "instances", `{"name":"two","template":{"name":"demo"}}`), 409, model.CodeKillSwitch, "kill-switch off")
		if k = decode[model.KillSwitch](t, r.request("POST", path, `{"active":false}`), 200); k.Active || len(k.Runs) != 0 {
			t.Errorf("%s off: %+v", path, k)
		}
		if run := r.View().Run(inst.Run); run.Desired != model.RunDesiredStopped {
			t.Error("off brought a run back")
		}
	}
}

// Runs on unreachable hosts are in a list of their own.
func TestKillSwitchUnreachable(t *testing.T) {
	r := newRig(t)
	inst := r.started("one")
	r.As(model.RoleSystem, "leader", &state.SetReachable{Node: nodeID})
	for _, a := range []testResponse{r.request("GET", "workspaces/default/kill-switch", ""),
		r.request("POST", "workspaces/default/kill-switch", `{"active":true}`)} {
		k := decode[model.KillSwitch](t, a, 200)
		if len(k.Runs) != 0 || len(k.Unreachable) != 1 || k.Unreachable[0].Run != inst.Run {
			t.Errorf("%+v", k)
		}
	}
}

func TestBlockUser(t *testing.T) {
	r := newRig(t)
	if m := decode[model.Member](t, r.request("POST", "workspaces/default/members/"+admin+"/block", ""), 200); !m.Blocked {
		t.Errorf("%+v", m)
	}
	wantProblem(t, r.request("POST", "instances", `{"name":"a","template":{"name":"demo"}}`), 409, model.CodeUserBlocked, "unblock")
	if m := decode[model.Member](t, r.request("POST", "workspaces/default/members/"+admin+"/unblock", ""), 200); m.Blocked {
		t.Errorf("%+v", m)
	}
	decode[model.Instance](t, r.request("POST", "instances", `{"name":"a","template":{"name":"demo"}}`), 201)
	wantProblem(t, r.request("POST", "workspaces/nowhere/members/u/block", ""), 404, model.CodeNotFound)
	// Blocking a user doesn't make the user a member.
	decode[model.Member](t, r.request("POST", "workspaces/default/members/stranger/block", ""), 200)
	wantProblem(t, r.requestAs(access.Principal{User: "stranger", Role: model.RoleMember}, "GET", "workspaces/default", ""), 404, model.CodeNotFound)
	if m := decode[model.Member](t, r.request("POST", "workspaces/default/members/stranger/unblock", ""), 200); m.Blocked || m.User != "stranger" {
		t.Errorf("%+v", m)
	}
}

// Usage, sums and ledger contain the same amounts.
func TestUsage(t *testing.T) {
	r := newRig(t)
	r.now = func() time.Time { return r.At }
	decode[model.Price](t, r.request("PUT", "prices", `{"resource":"gpu","gpu_type":"*","amount_micro_usd_per_hour":3600000}`), 200)
	decode[model.Workspace](t, r.request("PATCH", "workspaces/default",
		`{"limits":{"daily_budget_micro_usd":100000000,"spending_limit_micro_usd":200000000}}`), 200)
	inst := r.started("one")
	r.lives(inst.Run, model.PhaseSucceeded, 10_000) // 10 s at 1 USD per 1000 s
	const cost = 10_000

	u := decode[model.WorkspaceUsage](t, r.request("GET", "workspaces/default/usage", ""), 200)
	if u.Spent != cost || u.Reserved != 0 || u.Slug != "default" || u.MonthlyRuns.Runs != 1 || u.Concurrency.Active != 0 {
		t.Errorf("%+v", u)
	}
	for _, b := range u.Budgets {
		if b.Spent != cost || b.Budget == "workspace_daily" && *b.Left != 100_000_000-cost {
			t.Errorf("%+v", b)
		}
	}
	w := decode[model.Workspace](t, r.request("GET", "workspaces/default", ""), 200)
	all := decode[api.Page[model.Workspace]](t, r.request("GET", "workspaces", ""), 200)
	if s := w.Limits.Spending; s.Accrued != cost || s.Reserved != 0 || *all.Items[0].Limits.Spending != *s {
		t.Errorf("%+v", s)
	}

	for query, want := range map[string]int{"": 1, "?by=user": 1, "?by=workspace,day,gpu_type,project,user": 1,
		"?by=hour": 1, "?since=2026-01-02&until=2026-01-02": 1, "?since=2026-01-03&by=day": 0} {
		rep := decode[model.UsageReport](t, r.request("GET", "usage"+query, ""), 200)
		sum := int64(want) * cost
		if len(rep.Items) != want || rep.Total.Spent != sum ||
			want == 1 && (rep.Items[0].Spent != cost || rep.Items[0].MS != 10_000 || rep.Items[0].GPUMS != 10_000) {
			t.Errorf("%s: %+v", query, rep)
		}
		if query == "?by=hour" && !rep.Items[0].Hour.Equal(time.Date(2026, 1, 2, 3, 0, 0, 0, time.UTC)) {
			t.Errorf("%+v", rep.Items[0])
		}
		if strings.Contains(query, "gpu_type") {
			if row := rep.Items[0]; row.User != admin || row.GPUType != "A100-SXM4-80GB" || row.Day.String() != "2026-01-02" || row.Workspace != w.ID {
				t.Errorf("%+v", row)
			}
		}
	}

	a := r.request("GET", "ledger?workspace=default&since=2026-01-02", "")
	if a.Status != 200 || a.Header.Get("Content-Type") != api.TextType || a.Header.Get(http.TrailerPrefix+"X-Berth-Error") != "" {
		t.Fatalf("%d %v", a.Status, a.Header)
	}
	sum, rows := int64(0), bufio.NewScanner(bytes.NewReader(a.Body))
	for rows.Scan() {
		var e model.LedgerEntry
		if err := json.Unmarshal(rows.Bytes(), &e); err != nil || e.Run != inst.Run || !e.Final {
			t.Errorf("%s: %v", rows.Text(), err)
		}
		sum += e.Amount
	}
	if sum != cost {
		t.Errorf("the ledger has %d", sum)
	}
}

// The ledger of a deleted workspace stays.
func TestUsageOfTheDeleted(t *testing.T) {
	r := newRig(t)
	w := decode[model.Workspace](t, r.request("POST", "workspaces", `{"slug":"gone"}`), 201)
	r.As(model.RoleClusterAdmin, admin, &state.DeleteWorkspace{ID: w.ID})
	wantProblem(t, r.request("GET", "workspaces/gone/usage", ""), 404, model.CodeNotFound)
	for _, ref := range []string{"gone", w.ID} {
		decode[model.UsageReport](t, r.request("GET", "usage?workspace="+ref, ""), 200)
		if a := r.request("GET", "ledger?workspace="+ref, ""); a.Status != 200 {
			t.Errorf("%s: %d %s", ref, a.Status, a.Body)
		}
	}
}

// Users outside a workspace can't read its costs.
func TestUsageIsTheWorkspaces(t *testing.T) {
	r := newRig(t)
	mallory := access.Principal{User: "mallory", Role: model.RoleMember}
	for _, path := range []string{"workspaces/default/usage", "usage", "ledger", "ledger?workspace=default", "workspaces/default/kill-switch"} {
		wantProblem(t, r.requestAs(mallory, "GET", path, ""), 404, model.CodeNotFound)
	}
}

// TestUsageOfAllWorkspaces checks that the workspace * means all workspaces of the caller, and no others.
func TestUsageOfAllWorkspaces(t *testing.T) {
	r := newRig(t)
	r.request("PUT", "prices", `{"resource":"gpu","gpu_type":"*","amount_micro_usd_per_hour":3600000}`)
	for user, ms := range map[string]int64{"anna": 1000, "bob": 2000, "carl": 4000} {
		id := r.workspaceOf(user, "of-"+user)
		inst := decode[model.Instance](t, r.requestAs(access.Principal{User: user, Role: model.RoleMember}, "POST", "instances",
			`{"name":"x","template":{"name":"demo"},"workspace":"`+id+`"}`), 201)
		r.Place(inst.Run)
		r.lives(inst.Run, model.PhaseSucceeded, ms)
		r.Report(model.Report{Released: []model.DeviceRelease{{Device: gpuUUID, Run: inst.Run, Epoch: r.View().Run(inst.Run).Epoch}}})
	}
	r.As(model.RoleClusterAdmin, "root", &state.SetMember{Workspace: r.View().WorkspaceBySlug("of-bob").ID, User: "anna", Role: model.RoleMember, New: true})
	for user, want := range map[string]int64{"anna": 3000, "carl": 4000, "mallory": 0} {
		caller := access.Principal{User: user, Role: model.RoleMember}
		if u := decode[model.UsageReport](t, r.requestAs(caller, "GET", "usage?workspace=*&by=day", ""),
			200); u.Total.Spent != want || len(u.Items) != int(min(want, 1)) {
			t.Errorf("%s sees %+v, want %d", user, u, want)
		}
		rows := strings.Count(string(r.requestAs(caller, "GET", "ledger?workspace=*", "").Body), "\n")
		if all := map[string]int{"anna": 2, "carl": 1}; rows != all[user] {
			t.Errorf("%s sees %d entries of the ledger, want %d", user, rows, all[user])
		}
	}
}

// TestPriceOfAnInstance checks that the creator of an instance learns its price and for how long the
// budgets pay, also before the start.
func TestPriceOfAnInstance(t *testing.T) {
	r := newRig(t)
	r.now = func() time.Time { return r.At }
	r.request("PUT", "prices", `{"resource":"gpu","gpu_type":"a100","amount_micro_usd_per_hour":2500000}`)
	r.request("PATCH", "workspaces/default", `{"limits":{"daily_budget_micro_usd":10000000}}`)
	check := func(what string, p *model.RunPrice) {
		t.Helper()
		if p == nil || p.Rate != 2_500_000 || p.PaidUntil.Sub(r.At).Round(time.Minute) != 4*time.Hour || p.Budget != "the daily budget for workspace default" {
			t.Errorf("%s: %+v at %s", what, p, r.At)
		}
	}
	check("dry run", r.plannedPlacement(t, "").Price)
	later := r.plannedPlacement(t, `,"kind":"job","gang_size":3`).Price
	if later == nil || *later != (model.RunPrice{Rate: 3 * 2_500_000}) {
		t.Errorf("the price of a gang that would wait is %+v", later)
	}
	r.request("POST", "workspaces/default/kill-switch", `{"active":true}`)
	if p := r.plannedPlacement(t, `,"start":false`); !p.Fits || !strings.Contains(p.Denied, "kill switch") {
		t.Errorf("during a kill switch, the answer is %+v", p)
	}
	r.request("POST", "workspaces/default/kill-switch", `{"active":false}`)
	r.instance("nb")
	check("explain before the start", decode[model.Explanation](t, r.request("GET", "instances/nb/explain", ""), 200).Placement.Price)
	inst := r.started("running")
	check("get", decode[model.Instance](t, r.request("GET", "instances/running", ""), 200).Price)
	check("wait", decode[model.Instance](t, r.request("GET", "instances/running/wait", ""), 200).Price)
	check("explain", decode[model.Explanation](t, r.request("GET", "instances/running/explain", ""), 200).Price)
	r.SetPhase(inst.Run, model.PhaseSucceeded, "done")
	if p := decode[model.Instance](t, r.request("GET", "instances/running", ""), 200).Price; p != nil {
		t.Errorf("after the end: %+v", p)
	}
}

// TestFairShareHidesOtherWorkspaces checks that a member sees their position in the queue, but no names of other workspaces.
func TestFairShareHidesOtherWorkspaces(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	for _, user := range []string{"anna", "bob"} {
		body := `{"name":"secret-of-` + user + `","template":{"name":"demo"},"workspace":"` + r.workspaceOf(user, "of-"+user) + `"}`
		decode[model.Instance](t, r.requestAs(access.Principal{User: user, Role: model.RoleMember}, "POST", "instances", body), 201)
	}
	bob := access.Principal{User: "bob", Role: model.RoleMember}
	for _, scope := range []string{"*", "of-bob"} {
		response := r.requestAs(bob, "GET", "usage/fair?workspace="+scope, "")
		if report := decode[model.FairShare](t, response, 200); len(report.Items) != 1 ||
			report.Items[0].Position != 2 || strings.Contains(string(response.Body), "anna") {
			t.Errorf("bob sees %s", response.Body)
		}
	}
	wantProblem(t, r.requestAs(bob, "GET", "usage/fair?workspace=of-anna", ""), 404, model.CodeNotFound)
	if report := decode[model.FairShare](t, r.request("GET", "usage/fair", ""), 200); len(report.Items) != 2 ||
		!strings.Contains(report.Summary, "secret-of-anna") {
		t.Errorf("a cluster admin sees %+v", report)
	}
}
