package server

import (
	"testing"

	"berth/api"
	"berth/model"
	"berth/state"
)

func TestWorkspaces(t *testing.T) {
	r := newRig(t)
	w := decode[model.Workspace](t, r.request("POST", "workspaces", `{"name":"Team A","settings":{"x":1}}`), 201)
	if w.Slug != "team-a" || w.Plan != model.PlanScale || *w.Name != "Team A" || string(w.Settings) != `{"x":1}` {
		t.Fatalf("made %+v", w)
	}
	wantProblem(t, r.request("POST", "workspaces", `{"slug":"team-a"}`), 409, model.CodeExists)
	wantProblem(t, r.request("POST", "workspaces", `{"plan":"gold"}`), 422, model.CodeInvalid, "plan")
	wantProblem(t, r.request("POST", "workspaces", `{"data_retention":{"unit":"days","value":3651}}`), 422, model.CodeInvalid, "between 1 and 3650 days")

	patch := func(body string, header ...string) testResponse {
		return r.request("PATCH", "workspaces/team-a", body, header...)
	}
	got := decode[model.Workspace](t, patch(`{"description":"d","limits":{"max_concurrent_runs":4}}`), 200)
	if *got.Name != "Team A" || *got.Description != "d" || *got.Limits.MaxConcurrentRuns != 4 {
		t.Errorf("absent name: %+v", got)
	}
	if got = decode[model.Workspace](t, patch(`{"name":null}`), 200); got.Name != nil || *got.Description != "d" {
		t.Errorf("null name: %+v", got)
	}
	if got = decode[model.Workspace](t, patch(`{"name":"B"}`), 200); *got.Name != "B" || got.Slug != "team-a" {
		t.Errorf("name B: %+v", got)
	}
	p := wantProblem(t, patch(`{"name":7}`), 422, model.CodeInvalid)
	if p.Fields["name"] == "" {
		t.Errorf("fields %v", p.Fields)
	}
	wantProblem(t, patch(`{"id":"b"}`), 422, model.CodeInvalid, "id: can't be changed")
	wantProblem(t, patch(`{"slug":"default"}`), 409, model.CodeExists)
	if got = decode[model.Workspace](t, patch(`{"slug":"team-b"}`), 200); got.Slug != "team-b" {
		t.Errorf("slug %+v", got)
	}
	decode[model.Workspace](t, r.request("PATCH", "workspaces/team-b", `{"slug":"team-a"}`), 200)

	archived := decode[model.Workspace](t, r.request("POST", "workspaces/team-a/archive", ""), 200)
	if !archived.IsArchived() {
		t.Errorf("archived %+v", archived)
	}
	wantProblem(t, r.request("POST", "instances", `{"name":"a","workspace":"team-a","template":{"name":"demo"}}`), 409, model.CodeWorkspaceArchived)
	wantProblem(t, r.request("POST", "workspaces/default/archive", ""), 409, model.CodeConflict)
	if all := decode[api.Page[model.Workspace]](t, r.request("GET", "workspaces", ""), 200); len(all.Items) != 2 || all.Items[1].ID != w.ID {
		t.Errorf("all %+v", all)
	}
}

// A request without a workspace means the only workspace in which the caller can work.
func TestImplicitWorkspaceIsUsable(t *testing.T) {
	r := newRig(t)
	r.As(model.RoleClusterAdmin, admin, &state.ArchiveWorkspace{ID: r.workspaceOf("ann", "old")})
	r.As(model.RoleClusterAdmin, admin, &state.BlockUser{Workspace: r.workspaceOf("bob", "other"), User: "ann", Blocked: true})
	own := r.workspaceOf("ann", "own")
	if inst := decode[model.Instance](t, r.requestAs(as("ann"), "POST", "instances", `{"name":"nb","template":{"name":"demo"}}`), 201); inst.Workspace != own {
		t.Errorf("the instance is in workspace %s", inst.Workspace)
	}
}
