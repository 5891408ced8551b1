package server

import (
	"strings"
	"testing"

	"berth/api"
	"berth/api/access"
	"berth/model"
	"berth/state"
)

func (r *rig) keyBy(p access.Principal, body string) model.IssuedKey {
	r.T.Helper()
	return decode[model.IssuedKey](r.T, r.requestAs(p, "POST", "keys", body), 201)
}

func (r *rig) wantKeys(status int, keys ...model.IssuedKey) {
	r.T.Helper()
	for _, k := range keys {
		if a := r.requestWithoutPrincipal("GET", api.BasePath+"/me", "", "X-Api-Key", k.Secret); a.Status != status {
			r.T.Errorf("the %s key of %s by %s gets status %d, want %d", k.Kind, k.User, k.CreatedBy, a.Status, status)
		}
	}
}

// An admin of a workspace can't invent a user, act as a user, or use up the limits of a user.
func TestNamesCantBeTaken(t *testing.T) {
	r, workspace := newTeamRig(t)
	adam := as("adam")
	wantProblem(t, r.requestAs(adam, "POST", "workspaces/default/members", `{"user":"anna"}`), 404, model.CodeNotFound, "only cluster admins")
	wantProblem(t, r.request("POST", "workspaces/default/members", `{"user":"former:eve"}`), 422, model.CodeInvalid)
	wantProblem(t, r.requestAs(adam, "POST", "keys", `{"user":"eve"}`), 403, model.CodeDenied)
	wantProblem(t, r.requestAs(adam, "POST", "keys/"+r.keyBy(as("eve"), `{}`).ID+"/rotate", ""), 403, model.CodeDenied)

	decode[model.Cluster](t, r.request("PATCH", "cluster", `{"limits":{"user_concurrent_runs":1}}`), 200)
	r.As(model.RoleMember, "adam", &state.StartExternal{Run: "r1", Workspace: workspace, User: "eve"})
	r.createFor(as("eve"), "default", "nb")

	operator := r.key(`{"kind":"admin","user":"olga"}`) // an admin can't lock a cluster admin out
	decode[model.Member](t, r.requestAs(adam, "POST", "workspaces/default/members", `{"user":"olga"}`), 201)
	r.requestAs(adam, "DELETE", "workspaces/default/members/olga", "")
	r.wantKeys(200, operator)
}

// An admin can't make the restarts of a run count for a user to whom the admin has handed the instance over.
func TestRestartsInTheNameOfOthers(t *testing.T) {
	r, workspace := newTeamRig(t)
	post := func(method, path, body string) *model.Instance {
		t.Helper()
		if a := r.requestAs(as("adam"), method, "instances"+path, body); a.Status >= 300 {
			t.Fatalf("%s: %s", path, a.Body)
		}
		return r.View().InstanceByName(workspace, "nb")
	}
	post("POST", "", `{"name":"nb","template":{"name":"demo"},"start":false,"restart_policy":{"mode":"always"}}`)
	post("POST", "/nb/give", `{"to":"eve"}`)
	run := post("POST", "/nb/start", "").Run
	r.Place(run)
	r.SetPhase(run, model.PhaseRunning, "running")
	if post("PATCH", "/nb", `{"resources":{"gpu_count":0}}`).Resources == r.View().Run(run).Resources {
		t.Fatal("the resources haven't changed")
	}
	r.SetPhase(run, model.PhaseFailed, "exit_code")
	if next := r.View().Run(r.View().InstanceByName(workspace, "nb").Run); next.ID == run || next.User != "adam" {
		t.Errorf("run %d counts for %s", next.Attempt, next.User)
	}
}

// The removal from one workspace ends the keys for this workspace, and the service keys whose secrets the user has seen.
func TestRemovalFromOneWorkspace(t *testing.T) {
	r, workspace := newTeamRig(t)
	other := r.As(model.RoleClusterAdmin, "adam", &state.CreateWorkspace{Slug: "other"}).Object
	adam, service := as("adam"), `{"service":true,"workspace":"default"}`
	everywhere, here, program := r.keyBy(adam, `{"kind":"user"}`), r.keyBy(adam, `{"workspace":"default"}`), r.keyBy(adam, service)
	rotated := decode[model.IssuedKey](t, r.request("POST", "keys/"+r.keyBy(adam, service).ID+"/rotate", ""), 200)
	r.createFor(as(program.User), "default", "ci")
	r.createFor(adam, "other", "nb")
	own := decode[model.Instance](t, r.requestAs(adam, "POST", "instances",
		`{"workspace":"default","name":"nb","template":{"name":"demo"},"env":[{"name":"A","value":"hunter2"}]}`), 201)

	if notice := r.request("DELETE", "workspaces/default/members/adam", "").Header.Get(model.NoticeHeader); !strings.Contains(notice, "user rm adam") {
		t.Errorf("the notice doesn't say that access is left: %s", notice)
	}
	r.wantKeys(401, here, program)
	r.wantKeys(200, everywhere, rotated)
	if v := r.View(); v.InstanceByName(workspace, "ci").Status == model.StatusPending || v.InstanceByName(other, "nb").Status != model.StatusPending {
		t.Error("want the work of the service key stopped, and the work in the other workspace waiting")
	}
	if notice := r.request("POST", "workspaces/default/members", `{"user":"adam"}`).Header.Get(model.NoticeHeader); !strings.Contains(notice, "existing user") {
		t.Errorf("the notice doesn't say that the name is in use: %s", notice)
	}
	if a := r.requestAs(adam, "GET", "runs/"+own.Run, ""); a.Status != 200 || strings.Contains(string(a.Body), "hunter2") {
		t.Errorf("the new member gets the old run: %s", a.Body)
	}
}

// A cluster admin loses all credentials, also those in other names.
func TestRemovalOfAClusterAdmin(t *testing.T) {
	for query, statusOfIssued := range map[string]int{"": 401, "?keep_issued=true": 200} {
		r, _ := newTeamRig(t)
		olga := access.Principal{User: "olga", Role: model.RoleClusterAdmin}
		own, hidden := r.key(`{"kind":"admin","user":"olga"}`), r.keyBy(olga, `{"kind":"admin","user":"backup"}`)
		second := r.keyBy(access.Principal{User: "backup", Role: model.RoleClusterAdmin, Key: hidden.ID}, `{"kind":"user","user":"eve"}`)
		unrelated := r.key(`{"kind":"user","user":"eve"}`)
		token := decode[model.IssuedJoinToken](t, r.requestAs(olga, "POST", "cluster/tokens", `{}`), 201)
		decode[model.Workspace](t, r.requestAs(olga, "POST", "workspaces", `{"slug":"own"}`), 201)

		wantProblem(t, r.requestAs(olga, "DELETE", "users/olga", ""), 403, model.CodeDenied)
		notice := r.request("DELETE", "users/olga"+query, "").Header.Get(model.NoticeHeader)
		r.wantKeys(401, own)
		r.wantKeys(statusOfIssued, hidden, second)
		r.wantKeys(200, unrelated)
		if r.View().Token(token.ID).RevokedAt.IsZero() || !strings.Contains(notice, "own has no owner") {
			t.Errorf("want the join token and the ownership ended: %s", notice)
		}
	}
}
