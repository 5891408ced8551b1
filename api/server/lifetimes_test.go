package server

import (
	"strings"
	"testing"
	"time"

	"berth/api"
	"berth/api/access"
	"berth/model"
	"berth/state"
)

func TestMaxDuration(t *testing.T) {
	r := newRig(t)
	bounded := `{"name":"bounded","image":"demo","kind":"job","max_duration_seconds":60}`
	decode[model.Template](t, r.request("POST", "templates", bounded), 201)
	of := func(body string) int64 {
		t.Helper()
		inst := decode[model.Instance](t, r.request("POST", "instances", body), 201)
		return decode[model.Run](t, r.request("GET", "runs/"+inst.Run, ""), 200).Spec.MaxDuration
	}
	for body, want := range map[string]int64{
		`{"name":"a","template":{"name":"bounded"}}`:                                60,
		`{"name":"b","template":{"name":"bounded"},"max_duration_seconds":7200}`:    7200,
		`{"name":"c","template":{"name":"bounded"},"max_duration_seconds":0}`:       0,
		`{"name":"d","template":{"name":"bounded"},"max_duration_seconds":2592000}`: 2592000,
	} {
		if got := of(body); got != want {
			t.Errorf("%s: %d seconds, want %d", body, got, want)
		}
	}
}

// The error names the invalid field and the rule.
func TestBadLifetimes(t *testing.T) {
	r := newRig(t)
	inst := r.instance("one")
	of := func(fields string) string { return `{"name":"x","template":{"name":"demo"},` + fields + `}` }
	for name, c := range map[string]struct{ method, path, body, field, says string }{
		"negative":   {"POST", "instances", of(`"max_duration_seconds":-1`), "max_duration_seconds", "must be at least 0"},
		"31 days":    {"POST", "instances", of(`"max_duration_seconds":2678400`), "max_duration_seconds", "and 30d"},
		"fraction":   {"POST", "instances", of(`"max_duration_seconds":1.5`), "max_duration_seconds", "integer"},
		"template":   {"POST", "templates", `{"name":"t","image":"demo","max_duration_seconds":-5}`, "max_duration_seconds", "must be at least 0"},
		"retries":    {"POST", "instances", of(`"restart_policy":{"max_restarts":-1}`), "restart_policy.max_restarts", "must be at least 0"},
		"no time":    {"POST", "instances", of(`"to_be_deleted_at":"tomorrow"`), "to_be_deleted_at", "date-time"},
		"no zone":    {"PATCH", "instances/" + inst.ID, `{"to_be_deleted_at":"2030-01-02T15:04:05"}`, "to_be_deleted_at", "date-time"},
		"year 10000": {"PATCH", "instances/" + inst.ID, `{"to_be_deleted_at":"9999-12-31T23:00:00-01:00"}`, "to_be_deleted_at", "between 1 and 9999"},
		"kind":       {"GET", "instances?kind=external", "", "query.kind", "interactive, job"},
	} {
		t.Run(name, func(t *testing.T) {
			p := wantProblem(t, r.request(c.method, c.path, c.body), 422, model.CodeInvalid, c.says)
			if p.Fields[c.field] == "" && c.field != "" {
				t.Errorf("fields %v lack %q", p.Fields, c.field)
			}
		})
	}
}

func TestKinds(t *testing.T) {
	r := newRig(t)
	decode[model.Template](t, r.request("POST", "templates", `{"name":"batch","image":"demo","kind":"job"}`), 201)
	r.instance("one")
	job := decode[model.Instance](t, r.request("POST", "instances", `{"name":"two","template":{"name":"batch"}}`), 201)
	only := decode[api.Page[model.Instance]](t, r.request("GET", "instances?kind=job", ""), 200)
	if len(only.Items) != 1 || only.Items[0].ID != job.ID || only.Items[0].Kind != model.KindJob {
		t.Errorf("jobs %+v", only.Items)
	}
	r.request("POST", "instances/two/stop", "")
	again := decode[model.Instance](t, r.request("POST", "instances/two/start", ""), 200)
	for query, want := range map[string]int{"kind=job": 2, "kind=job&latest=true": 1, "kind=external": 0, "latest=true": 2} {
		runs := decode[api.Page[model.Run]](t, r.request("GET", "runs?"+query, ""), 200)
		if len(runs.Items) != want {
			t.Errorf("%s: %d runs, want %d", query, len(runs.Items), want)
		}
		if query == "kind=job&latest=true" && runs.Items[0].ID != again.Run {
			t.Errorf("the latest run of the job is %s, not %s", runs.Items[0].ID, again.Run)
		}
	}
}

func TestExtend(t *testing.T) {
	r := newRig(t)
	inst := decode[model.Instance](t, r.request("POST", "instances",
		`{"name":"one","template":{"name":"demo"},"to_be_deleted_at":"2026-01-02T03:30:00.123456789Z"}`), 201)
	if got := inst.ToBeDeletedAt.Format(time.RFC3339Nano); got != "2026-01-02T03:30:00.123456Z" {
		t.Errorf("it is deleted at %s", got)
	}
	r.As(model.RoleSystem, "leader", &state.Tick{})
	warned := decode[model.Instance](t, r.request("GET", "instances/one", ""), 200)
	if len(warned.Warnings) != 1 || warned.Warnings[0].Reason != "lifetime" || warned.Warning == nil {
		t.Fatalf("warnings %+v", warned.Warnings)
	}
	for _, a := range []testResponse{r.request("GET", "instances", ""),
		r.request("GET", "instances/one/wait?timeout=0s", ""), r.request("POST", "instances/one/start", "")} {
		if !strings.Contains(string(a.Body), `"warnings":[{"reason":"lifetime"`) {
			t.Errorf("without its warnings: %s", a.Body)
		}
	}
	ending := decode[model.Overview](t, r.request("GET", "status", ""), 200).EndingSoon
	if len(ending) != 1 || ending[0].Name != "one" || ending[0].Reason != "lifetime" || ending[0].Run != inst.Run {
		t.Errorf("ending %+v", ending)
	}
	wantProblem(t, r.request("PATCH", "instances/one", `{"to_be_deleted_at":"2026-01-02T03:04:00Z"}`), 422, model.CodeInvalid, "is in the past")
	later := decode[model.Instance](t, r.request("PATCH", "instances/one", `{"to_be_deleted_at":"2026-01-03T03:30:00Z"}`), 200)
	if later.ToBeDeletedAt.Day() != 3 || later.Warnings != nil {
		t.Errorf("extended %+v", later)
	}
	never := decode[model.Instance](t, r.request("PATCH", "instances/one", `{"to_be_deleted_at":null}`), 200)
	if !never.ToBeDeletedAt.IsZero() {
		t.Errorf("never is %s", never.ToBeDeletedAt)
	}
	eve := access.Principal{User: "eve", Role: model.RoleMember}
	wantProblem(t, r.requestAs(eve, "PATCH", "instances/"+inst.ID, `{"to_be_deleted_at":null}`), 404, model.CodeNotFound)
	wantProblem(t, r.request("POST", "instances", `{"name":"two","template":{"name":"demo"},"to_be_deleted_at":"2025-01-02T03:04:05Z"}`),
		422, model.CodeInvalid, "is in the past")
}

// When the budget can't extend a run's lease, the instance and the run contain a warning.
func TestBudgetWarning(t *testing.T) {
	r := newRig(t)
	r.now = func() time.Time { return r.View().At() }
	r.As(model.RoleClusterAdmin, admin, &state.SetPrice{Resource: "gpu", GPUType: "*", Amount: 3_600_000})
	budget, w := int64(1_000_000), r.View().DefaultWorkspace().ID
	r.As(model.RoleClusterAdmin, admin, &state.UpdateWorkspace{ID: w, Limits: model.LimitChanges{DailyBudget: model.Some(budget)}})
	inst := r.instance("one")
	r.Place(inst.Run)
	r.SetPhase(inst.Run, model.PhaseRunning, "started")
	stamp := func(ms int64) model.BootTimestamp { return model.BootTimestamp{BootID: "boot", BoottimeMS: 1000 + ms} }
	for _, lived := range []int64{1, 500_000} {
		r.As(model.RoleSystem, "leader", &state.RenewLeases{Node: nodeID, Stamp: stamp(lived),
			Runs: []model.RunLifetime{{Run: inst.Run, LivedMS: lived}}})
	}
	run := decode[model.Run](t, r.request("GET", "runs/"+inst.Run, ""), 200)
	if run.PaidUntil.IsZero() || run.Cost != 500_000 || run.ChargedMS != 500_000 || run.Warnings.Of(model.ReasonAnyBudget) == nil {
		t.Fatalf("run %+v", run)
	}
	got := decode[model.Instance](t, r.request("GET", "instances/one", ""), 200)
	if got.Warning != nil || len(got.Warnings) != 1 || got.Warnings[0].Reason != string(model.CodeWorkspaceBudget) {
		t.Errorf("warnings %+v", got.Warnings)
	}
	listed := decode[api.Page[model.Run]](t, r.request("GET", "instances/one/runs", ""), 200)
	if len(listed.Items) != 1 || listed.Items[0].Cost != 500_000 {
		t.Errorf("listed %+v", listed.Items)
	}
}

// After the retention time, the error says when the output was deleted.
func TestOutputAfterRetention(t *testing.T) {
	r := newRig(t)
	r.Agent = &testAgent{}
	inst := r.instance("one")
	r.Place(inst.Run)
	r.SetPhase(inst.Run, model.PhaseRunning, "started")
	r.SetPhase(inst.Run, model.PhaseFailed, "exited")
	run := decode[model.Run](t, r.request("GET", "runs/"+inst.Run, ""), 200)
	if run.Log != model.LogKept || run.LogExpiresAt.Sub(run.Times.Ended) != 90*24*time.Hour {
		t.Fatalf("results %s until %s", run.Log, run.LogExpiresAt)
	}
	r.At = r.At.Add(91 * 24 * time.Hour)
	r.As(model.RoleSystem, "leader", &state.Tick{})
	for _, want := range []model.LogState{model.LogDeleting, model.LogDeleted} {
		if got := decode[model.Run](t, r.request("GET", "runs/"+inst.Run, ""), 200).Log; got != want {
			t.Errorf("results %s, want %s", got, want)
		}
		wantProblem(t, r.request("GET", "instances/one/logs", ""), 409, model.CodeConflict, "expired on 2026-04-02 03:04 UTC")
		r.Report(model.Report{Expired: []string{inst.Run}})
	}
}

func TestDeleteWorkspace(t *testing.T) {
	r := newRig(t)
	w := decode[model.Workspace](t, r.request("POST", "workspaces", `{"slug":"team"}`), 201)
	inst := decode[model.Instance](t, r.request("POST", "instances", `{"name":"one","workspace":"team","template":{"name":"demo"}}`), 201)
	eve := access.Principal{User: "eve", Role: model.RoleMember}
	wantProblem(t, r.requestAs(eve, "DELETE", "workspaces/team", ""), 404, model.CodeNotFound)
	for range 2 { // the second request repeats the first
		if a := r.request("DELETE", "workspaces/team", "", "Idempotency-Key", "k"); a.Status != 204 {
			t.Fatalf("%d %s", a.Status, a.Body)
		}
	}
	wantProblem(t, r.request("DELETE", "workspaces/team", ""), 404, model.CodeNotFound)
	wantProblem(t, r.request("GET", "workspaces/"+w.ID, ""), 404, model.CodeNotFound)
	for _, listed := range decode[api.Page[model.Workspace]](t, r.request("GET", "workspaces", ""), 200).Items {
		if listed.Slug == "team" {
			t.Error("it is listed")
		}
	}
	if run := r.View().Run(inst.Run); run.Phase != model.PhaseStopped {
		t.Errorf("its run is %s", run.Phase)
	}
	wantProblem(t, r.request("DELETE", "workspaces/default", ""), 409, model.CodeConflict, "default workspace")
	decode[model.Workspace](t, r.request("POST", "workspaces", `{"slug":"team"}`), 201)
	wantProblem(t, r.request("POST", "workspaces", `{"slug":"team"}`), 409, model.CodeExists, "taken")
}
