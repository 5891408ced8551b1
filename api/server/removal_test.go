package server

import (
	"fmt"
	"strings"
	"testing"

	"berth/api"
	"berth/api/access"
	"berth/model"
	"berth/model/process"
	"berth/state"
	"berth/test/support/tier"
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
	tier.Invariant(t)
	r, workspace := newTeamRig(t)
	adam := as("adam")
	wantProblem(t, r.requestAs(adam, "POST", "workspaces/default/members", `{"user":"anna"}`), 404, model.CodeNotFound, "Only cluster admins")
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
	tier.Invariant(t)
	r, workspace := newTeamRig(t)
	post := func(method, path, body string) *model.Instance {
		t.Helper()
		if a := r.requestAs(as("adam"), method, "instances"+path, body); a.Status >= 300 {
			t.Fatalf("%s: %s", path, a.Body)
		}
		return r.View().InstanceByName(workspace, "nb")
	}
	post("POST", "", `{"name":"nb","template":{"name":"demo"},"start":false,"restart_policy":{"mode":"always"}}`)
	post("POST", "/nb/transfer", `{"to":"eve"}`)
	run := post("POST", "/eve%2Fnb/start", "").Run
	r.Place(run)
	r.SetPhase(run, model.PhaseRunning, "running")
	if post("PATCH", "/eve%2Fnb", `{"resources":{"gpu_count":0}}`).Resources == r.View().Run(run).Resources {
		t.Fatal("the resources haven't changed")
	}
	r.SetPhase(run, model.PhaseFailed, "exit_code")
	if next := r.View().Run(r.View().InstanceByName(workspace, "nb").Run); next.ID == run || next.User != "adam" {
		t.Errorf("run %d counts for %s", next.Attempt, next.User)
	}
}

// The removal from one workspace ends the keys for this workspace, and the service keys whose secrets the user has seen.
func TestRemovalFromOneWorkspace(t *testing.T) {
	tier.Invariant(t)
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
	if notice := r.request("POST", "workspaces/default/members", `{"user":"adam"}`).Header.Get(model.NoticeHeader); !strings.Contains(notice, "already exists") {
		t.Errorf("the notice doesn't say that the name is in use: %s", notice)
	}
	if a := r.requestAs(adam, "GET", "runs/"+own.Run, ""); a.Status != 200 || strings.Contains(string(a.Body), "hunter2") {
		t.Errorf("the new member gets the old run: %s", a.Body)
	}
}

// A cluster admin loses all credentials, also those in other names.
func TestRemovalOfAClusterAdmin(t *testing.T) {
	tier.Invariant(t)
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
		if r.View().Token(token.ID).RevokedAt.IsZero() || !strings.Contains(notice, "own no longer has an owner") {
			t.Errorf("want the join token and the ownership ended: %s", notice)
		}
	}
}

// holderOf returns the caller who uses an API key.
func holderOf(k model.IssuedKey) access.Principal {
	p := access.Principal{User: k.User, Role: model.RoleMember, Key: k.ID, Workspace: k.Workspace}
	if k.Kind == model.KeyAdmin {
		p.Role = model.RoleClusterAdmin
	}
	return p
}

func (r *rig) mustRequestAs(p access.Principal, method, path, body string) {
	r.T.Helper()
	if a := r.requestAs(p, method, path, body); a.Status >= 300 {
		r.T.Fatalf("%s %s: %s", method, path, a.Body)
	}
}

func (r *rig) rotateBy(p access.Principal, k model.IssuedKey) model.IssuedKey {
	r.T.Helper()
	return decode[model.IssuedKey](r.T, r.requestAs(p, "POST", "keys/"+k.ID+"/rotate", ""), 200)
}

// plantAccess uses an API key to create each other kind of credential. The returned function checks that all have ended.
func (r *rig) plantAccess(k model.IssuedKey) (wantEnded func()) {
	p, workspace := holderOf(k), r.View().DefaultWorkspace().ID
	child := r.keyBy(p, `{}`)
	r.storeKey(p, "default", sshKey("a"))
	r.putTemplate(model.Template{Name: "dev", Kind: model.KindInteractive,
		Spec: model.Spec{Image: "demo", Env: []process.EnvVar{{Name: "BERTH_SSH_KEY", Value: sshKey("b")}}}})
	inst := decode[model.Instance](r.T, r.requestAs(p, "POST", "instances", `{"name":"dev-`+k.ID+`","template":{"name":"dev"}}`), 201)
	hook := decode[model.AddedTarget](r.T, r.requestAs(p, "POST", "notification-targets", `{"url":"https://example.org/hook"}`), 201)
	var token model.IssuedJoinToken
	if k.Kind == model.KeyAdmin {
		token = decode[model.IssuedJoinToken](r.T, r.requestAs(p, "POST", "cluster/tokens", `{}`), 201)
	}
	return func() {
		r.T.Helper()
		r.wantKeys(401, child)
		v := r.View()
		for what, valid := range map[string]bool{
			"stored SSH key":          v.AuthorizedKeys(workspace, k.User) != nil,
			"SSH key of the instance": !v.Instance(inst.ID).SSHKeyRestrictions.HasExpired(v.At()),
			"webhook":                 v.Target(hook.ID) != nil,
			"join token":              token.ID != "" && v.Token(token.ID).RevokedAt.IsZero(),
		} {
			if valid {
				r.T.Errorf("the %s in the name of %s is valid", what, k.User)
			}
		}
	}
}

// No chain of creations and rotations hides a credential from the removal of the person who may have made it.
func TestRemovalFollowsChainsOfKeys(t *testing.T) {
	tier.Invariant(t)
	olga, root := access.Principal{User: "olga", Role: model.RoleClusterAdmin}, access.Principal{User: admin, Role: model.RoleClusterAdmin}
	t.Run("keys that rotate each other", func(t *testing.T) {
		r, _ := newTeamRig(t)
		a := r.keyBy(olga, `{"kind":"admin","user":"a"}`)
		b := r.keyBy(holderOf(a), `{"kind":"admin","user":"b"}`)
		a = r.rotateBy(holderOf(b), a)
		wantEnded := r.plantAccess(a)
		r.mustRequestAs(root, "DELETE", "users/olga", "")
		r.wantKeys(401, a, b)
		wantEnded()
	})
	t.Run("the key of the admin who removes", func(t *testing.T) {
		r, _ := newTeamRig(t)
		pete := r.keyBy(olga, `{"kind":"admin","user":"pete"}`)
		wantEnded := r.plantAccess(pete)
		r.mustRequestAs(holderOf(pete), "DELETE", "users/olga", "")
		r.wantKeys(200, pete)
		wantEnded()
	})
	for _, path := range []string{"users/adam", "workspaces/default/members/adam"} {
		t.Run("a rotated service key, "+path, func(t *testing.T) {
			r, _ := newTeamRig(t)
			program := r.keyBy(as("adam"), `{"service":true}`)
			wantEnded := r.plantAccess(program)
			program = r.rotateBy(root, program)
			later := r.keyBy(holderOf(program), `{}`)
			r.mustRequestAs(root, "DELETE", path, "")
			r.wantKeys(200, program, later)
			wantEnded()
		})
	}
	t.Run("a cluster admin leaves only a workspace", func(t *testing.T) {
		r, _ := newTeamRig(t)
		r.mustRequestAs(root, "POST", "workspaces/default/members", `{"user":"olga"}`)
		adam := r.keyBy(olga, `{"user":"adam"}`)
		program := r.keyBy(holderOf(adam), `{"service":true}`)
		r.mustRequestAs(root, "DELETE", "workspaces/default/members/olga", "")
		r.wantKeys(200, adam, program)
	})
}

// An admin keeps no access through the settings of a colleague's instance.
func TestRemovalClosesInstancesOfOthers(t *testing.T) {
	tier.Invariant(t)
	for _, path := range []string{"users/adam", "users/adam?keep_issued=true", "workspaces/default/members/adam"} {
		r, workspace := newTeamRig(t)
		for _, user := range []string{"adam", "eve"} {
			r.createFor(as("eve"), "default", "by-"+user)
			r.mustRequestAs(as(user), "PATCH", "instances/eve%2Fby-"+user, `{"web_access":"public"}`)
		}
		r.request("DELETE", path, "")
		for name, want := range map[string]bool{"by-adam": false, "by-eve": true} {
			if v := r.View(); v.HasPublicWebApps(v.InstanceByName(workspace, name)) != want {
				t.Errorf("%s: the page of %s is public: %v", path, name, !want)
			}
		}
		wantProblem(t, r.request("PATCH", "instances/by-eve", `{"env":[{"name":"BERTH_SSH_KEY","value":"`+sshKey("a")+`"}]}`),
			422, model.CodeInvalid)
	}
}

// The runs that a removed admin has started for a colleague go on. A new user with the name neither reads nor pays them.
func TestRunsStartedByARemovedAdmin(t *testing.T) {
	tier.Invariant(t)
	for _, situation := range []string{"waiting", "active", "restarting"} {
		t.Run(situation, func(t *testing.T) {
			r, workspace := newTeamRig(t)
			latest := func() *model.Run { return r.View().Run(r.View().InstanceByName(workspace, "nb").Run) }
			r.mustRequestAs(as("eve"), "POST", "instances",
				`{"name":"nb","template":{"name":"demo"},"start":false,"restart_policy":{"mode":"always"},"env":[{"name":"A","value":"hunter2"}]}`)
			r.mustRequestAs(as("adam"), "POST", "instances/eve%2Fnb/start", "")
			first := latest().ID
			if situation != "waiting" {
				r.Place(first)
				r.SetPhase(first, model.PhaseRunning, "running")
			}
			if situation == "restarting" {
				r.mustRequestAs(as("adam"), "POST", "instances/eve%2Fnb/restart", "")
			}
			r.request("DELETE", "users/adam", "")
			r.request("POST", "users/adam/reinstate", "")
			decode[model.Member](t, r.request("POST", "workspaces/default/members", `{"user":"adam"}`), 201)
			if a := r.requestAs(as("adam"), "GET", "runs/"+first, ""); a.Status != 200 || strings.Contains(string(a.Body), "hunter2") {
				t.Errorf("the new adam reads the variables: status %d", a.Status)
			}
			if situation != "waiting" {
				r.SetPhase(first, model.PhaseFailed, "exit_code")
			}
			if next := latest(); next.Phase != model.PhasePending || next.User != "former:adam" {
				t.Errorf("run %d is %s, and counts for %s", next.Attempt, next.Phase, next.User)
			}
		})
	}
}

// Whichever way a user loses her only workspace, she keeps her key, her webhook, her session and her name.
func TestUserOutlivesHerWorkspaces(t *testing.T) {
	tier.Invariant(t)
	for _, path := range []string{"workspaces/own/members/anna", "workspaces/own"} {
		r, _ := newTeamRig(t)
		r.workspaceOf("adam", "own")
		key, signedIn := r.key(`{"kind":"user","user":"anna"}`), r.View().At()
		r.mustRequestAs(as("adam"), "POST", "workspaces/own/members", `{"user":"anna"}`)
		hook := decode[model.AddedTarget](t, r.requestAs(holderOf(key), "POST", "notification-targets", `{"url":"https://example.org/hook"}`), 201)
		wantProblem(t, r.requestAs(as("adam"), "POST", "keys", `{"user":"anna","workspace":"own"}`), 403, model.CodeDenied)
		wantProblem(t, r.requestAs(as("adam"), "POST", "keys/"+key.ID+"/rotate", ""), 404, model.CodeNotFound)
		r.mustRequestAs(as("adam"), "DELETE", path, "")
		r.wantKeys(200, key)
		wantProblem(t, r.requestAs(holderOf(key), "GET", "workspaces/own", ""), 404, model.CodeNotFound)
		if v := r.View(); v.Target(hook.ID) == nil || state.WasRemovedSince(v, as("anna").StateCaller(), signedIn) {
			t.Errorf("%s: the webhook or the session has ended", path)
		}

		r.As(model.RoleClusterAdmin, admin, &state.RevokeKey{ID: key.ID})
		const newAnna = `{"user":"anna","new_login":true}`
		wantProblem(t, r.request("POST", "workspaces/default/members", newAnna), 409, model.CodeConflict, "already exists")
		decode[model.User](t, r.request("GET", "users/anna", ""), 200)
		wantProblem(t, r.requestAs(as("adam"), "GET", "users/anna", ""), 404, model.CodeNotFound)
		r.mustRequestAs(adminPrincipal, "DELETE", "users/anna", "")
		wantProblem(t, r.request("POST", "workspaces/default/members", newAnna), 409, model.CodeConflict, "was removed")
		wantProblem(t, r.requestAs(as("adam"), "POST", "users/anna/reinstate", ""), 403, model.CodeDenied)
		r.mustRequestAs(adminPrincipal, "POST", "users/anna/reinstate", "")
		r.mustRequestAs(adminPrincipal, "POST", "workspaces/default/members", newAnna)
	}
}

// sshKey returns a public key that consists of a letter.
func sshKey(letter string) string {
	return "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIA" + strings.Repeat(letter, 42)
}

func (r *rig) createFor(owner access.Principal, workspace, name string) {
	r.T.Helper()
	decode[model.Instance](r.T, r.requestAs(owner, "POST", "instances",
		fmt.Sprintf(`{"workspace":%q,"name":%q,"template":{"name":"demo"}}`, workspace, name)), 201)
}

func (r *rig) storeKey(as access.Principal, workspace, key string) model.SSHKey {
	r.T.Helper()
	return decode[model.SSHKey](r.T, r.requestAs(as, "POST", "workspaces/"+workspace+"/ssh-keys",
		fmt.Sprintf(`{"name":"k%d","public_key":%q}`, len(r.Callers), key)), 201)
}
