package server

import (
	"strings"
	"testing"

	"berth/api"
	"berth/api/access"
	"berth/model"
)

// memberPrincipal returns a user whose rights come only from memberships.
func memberPrincipal(name string) access.Principal {
	return access.Principal{User: name, Role: model.RoleMember}
}

// team creates a workspace with an owner, an admin and a member, whose names are their roles.
func (r *rig) team(slug string) model.Workspace {
	r.T.Helper()
	w := decode[model.Workspace](r.T, r.request("POST", "workspaces", `{"slug":"`+slug+`"}`), 201)
	for _, role := range []string{"owner", "admin", "member"} {
		decode[model.Member](r.T, r.request("POST", "workspaces/"+slug+"/members", `{"user":"`+role+`","role":"`+role+`"}`), 201)
	}
	return w
}

func TestMembers(t *testing.T) {
	r := newRig(t)
	w := r.team("vision")
	const members = "workspaces/vision/members"
	all := decode[api.Page[model.Member]](t, r.requestAs(memberPrincipal("member"), "GET", members+"?limit=2", ""), 200)
	if len(all.Items) != 2 || all.Items[0].User != "admin" || all.Items[0].Workspace != w.ID || all.NextCursor == "" {
		t.Errorf("the first page: %+v", all)
	}
	rest := decode[api.Page[model.Member]](t, r.requestAs(memberPrincipal("member"), "GET", members+"?limit=2&cursor="+all.NextCursor, ""), 200)
	if len(rest.Items) != 2 || rest.Items[1].User != admin || rest.NextCursor != "" {
		t.Errorf("the second page: %+v", rest)
	}
	r.key(`{"kind":"user","user":"eve"}`)
	if m := decode[model.Member](t, r.requestAs(memberPrincipal("admin"), "POST", members, `{"user":"eve"}`), 201); m.Role != model.RoleMember {
		t.Errorf("without a role: %+v", m)
	}
	wantProblem(t, r.requestAs(memberPrincipal("admin"), "PATCH", members+"/eve", `{"role":"admin"}`), 403, model.CodeDenied, "only workspace owners")
	if m := decode[model.Member](t, r.requestAs(memberPrincipal("owner"), "PATCH", members+"/eve", `{"role":"admin"}`), 200); m.Role != model.RoleAdmin {
		t.Errorf("another role: %+v", m)
	}
	wantProblem(t, r.requestAs(memberPrincipal("owner"), "DELETE", members+"/owner", ""), 403, model.CodeDenied, "your membership")
	if a := r.requestAs(memberPrincipal("owner"), "DELETE", members+"/eve", ""); a.Status != 204 || len(a.Body) != 0 {
		t.Errorf("removed: %d %s", a.Status, a.Body)
	}
	wantProblem(t, r.request("DELETE", members+"/eve", ""), 404, model.CodeNotFound, "berth member ls")
	wantProblem(t, r.request("POST", members, `{"user":"admin"}`), 409, model.CodeExists)
	wantProblem(t, r.request("POST", members, `{"user":"x","role":"chief"}`), 422, model.CodeInvalid, "role")
	wantProblem(t, r.request("POST", members, `{}`), 422, model.CodeInvalid, "user")
	// For other users and for keys of other workspaces, the workspace doesn't exist.
	wantProblem(t, r.requestAs(memberPrincipal("eve"), "GET", members, ""), 404, model.CodeNotFound)
	bound := memberPrincipal("owner")
	bound.Workspace = "01980000-0000-7000-8000-000000000002"
	wantProblem(t, r.requestAs(bound, "GET", members, ""), 404, model.CodeNotFound)
}

// User names may contain characters with a meaning in paths.
func TestMembersWithOddNames(t *testing.T) {
	r := newRig(t)
	for name, path := range map[string]string{"anna@lab.org": "anna@lab.org", "lab/anna": "lab%2Fanna", "a b%": "a%20b%25"} {
		decode[model.Member](t, r.request("POST", "workspaces/default/members", `{"user":"`+name+`"}`), 201)
		if m := decode[model.Member](t, r.request("PATCH", "workspaces/default/members/"+path, `{"role":"admin"}`), 200); m.User != name {
			t.Errorf("%s: %+v", path, m)
		}
	}
	wantProblem(t, r.request("POST", "workspaces/default/members", `{"user":"two\nlines"}`), 422, model.CodeInvalid, "control character")
}

func TestProjects(t *testing.T) {
	r := newRig(t)
	r.team("vision")
	const projects = "workspaces/vision/projects"
	who := memberPrincipal("member")
	create := func() testResponse {
		return r.requestAs(who, "POST", projects, `{"title":"Speech","icon":"S","settings":{"a":1}}`, "Idempotency-Key", "new")
	}
	p := decode[model.Project](t, create(), 201)
	if p.Status != model.ProjectActive || p.Title != "Speech" || string(p.Settings) != `{"a":1}` {
		t.Errorf("made %+v", p)
	}
	got := r.requestAs(who, "GET", projects+"/Speech", "")
	if same := decode[model.Project](t, got, 200); same.ID != p.ID {
		t.Errorf("by title %+v", same)
	}
	changed := decode[model.Project](t, r.requestAs(who, "PATCH", projects+"/"+p.ID, `{"status":"done","settings":{}}`, "If-Match", got.Header.Get("ETag")), 200)
	if changed.Status != "done" || *changed.Icon != "S" || string(changed.Settings) != "{}" {
		t.Errorf("changed %+v", changed)
	}
	wantProblem(t, r.requestAs(who, "PATCH", projects+"/"+p.ID, `{"title":"x"}`, "If-Match", got.Header.Get("ETag")), 412, model.CodeVersionMismatch)
	wantProblem(t, r.requestAs(who, "POST", projects, `{"title":"`+strings.Repeat("x", 256)+`"}`), 422, model.CodeInvalid, "title")
	if all := decode[api.Page[model.Project]](t, r.requestAs(who, "GET", projects, ""), 200); len(all.Items) != 1 {
		t.Errorf("all %+v", all)
	}

	const make1 = `{"name":"one","workspace":"vision","template":{"name":"demo"},"project":"Speech"}`
	inst := decode[model.Instance](t, r.requestAs(who, "POST", "instances", make1), 201)
	if inst.Project != p.ID {
		t.Errorf("the instance is in %q", inst.Project)
	}
	stats := decode[model.ProjectStats](t, r.requestAs(who, "GET", projects+"/Speech/stats", ""), 200)
	if stats.Total != 1 || stats.ByStatus["pending"] != 1 {
		t.Errorf("stats %+v", stats)
	}
	wantProblem(t, r.requestAs(who, "DELETE", projects+"/Speech", ""), 409, model.CodeConflict, "1 instance")
	r.requestAs(who, "DELETE", "instances/"+inst.ID, "")
	for range 2 { // the second request repeats the first
		if a := r.requestAs(who, "DELETE", projects+"/Speech", "", "Idempotency-Key", "k"); a.Status != 204 {
			t.Errorf("deleted: %d %s", a.Status, a.Body)
		}
	}
	wantProblem(t, r.requestAs(who, "GET", projects+"/Speech", ""), 404, model.CodeNotFound, "berth project ls")
	wantProblem(t, create(), 404, model.CodeNotFound) // a replay, and the project is gone
}

// A project can't be reached through another workspace, even by a member of both.
func TestProjectsOfOthers(t *testing.T) {
	r := newRig(t)
	r.team("vision")
	p := decode[model.Project](t, r.request("POST", "workspaces/vision/projects", `{"title":"Speech"}`), 201)
	for _, ref := range []string{p.ID, "Speech"} {
		wantProblem(t, r.request("GET", "workspaces/default/projects/"+ref, ""), 404, model.CodeNotFound)
		wantProblem(t, r.request("DELETE", "workspaces/default/projects/"+ref, ""), 404, model.CodeNotFound)
		wantProblem(t, r.requestAs(memberPrincipal("eve"), "GET", "workspaces/vision/projects/"+ref, ""), 404, model.CodeNotFound)
		wantProblem(t, r.request("POST", "instances", `{"name":"one","template":{"name":"demo"},"project":"`+ref+`"}`), 422, model.CodeInvalid, "project")
	}
}
