package server

import (
	"context"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/api"
	"berth/api/access"
	"berth/model"
	"berth/model/process"
	"berth/state"
	"berth/test/support/tier"
)

// twoMembers adds two plain members to the default workspace, and returns them.
func (r *rig) twoMembers() (anna, eve access.Principal) {
	r.T.Helper()
	for _, user := range []string{"anna", "eve"} {
		r.As(model.RoleClusterAdmin, admin, &state.SetMember{Workspace: r.View().DefaultWorkspace().ID, User: user, Role: model.RoleMember, New: true})
	}
	return access.Principal{User: "anna", Role: model.RoleMember}, access.Principal{User: "eve", Role: model.RoleMember}
}

// TestOtherMembers sends each request about an instance of anna as eve, another member.
func TestOtherMembers(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	anna, eve := r.twoMembers()
	r.putTemplate(model.Template{Name: "kept", Spec: model.Spec{Image: "demo", VolumePath: "/data", Command: []string{"serve",
		"${dataset}"}, Env: []process.EnvVar{{Name: "DATASET", Value: "${dataset}"}}}, Kind: model.KindInteractive,
		Variables: []model.Variable{{Name: "dataset", Type: model.VarString}}})
	const body = `{"name":"nb","template":{"name":"kept","variables":{"dataset":"patients"}},"local_folder":{"id":"f","name":"nb","path":"laptop:~/patients"}}`
	inst := decode[model.Instance](t, r.requestAs(anna, "POST", "instances", body), 201)
	r.Place(inst.Run)
	r.SetPhase(inst.Run, model.PhaseRunning, "running")

	for _, request := range []string{
		"GET instances/anna%2Fnb/access", "GET instances/anna%2Fnb/logs", "GET instances/anna%2Fnb/logs?run=" + inst.Run, "GET instances/anna%2Fnb/files?path=/", "PUT instances/anna%2Fnb/files?path=/",
		"GET runs/" + inst.Run + "/results",
		"GET instances/anna%2Fnb/exec", "GET instances/anna%2Fnb/forward?port=80",
		"POST instances/anna%2Fnb/start",
		"POST instances/anna%2Fnb/start?fresh_volume=true", "POST instances/anna%2Fnb/stop",
		"POST instances/anna%2Fnb/restart", "PATCH instances/anna%2Fnb", "DELETE instances/anna%2Fnb",
	} {
		method, path, _ := strings.Cut(request, " ")
		body := map[string]string{"PATCH instances/anna%2Fnb": `{"to_be_deleted_at":null}`}[request]
		a := r.requestAs(eve, method, path, body, "Upgrade", "websocket")
		wantProblem(t, a, 403, model.CodeDenied, "belongs to anna", "workspace owner or admin", "you are eve")
	}
	for _, path := range []string{"instances", "instances/anna%2Fnb", "instances/anna%2Fnb/runs", "runs", "runs/" + inst.Run, "instances/anna%2Fnb/explain", "events"} {
		a := r.requestAs(eve, "GET", path, "")
		if a.Status != 200 || strings.Contains(string(a.Body), "patients") {
			t.Errorf("GET %s shows another member: %d %s", path, a.Status, a.Body)
		}
	}
	for _, path := range []string{"instances/nb", "runs/" + inst.Run} {
		if a := r.requestAs(anna, "GET", path, ""); !strings.Contains(string(a.Body), "patients") {
			t.Errorf("GET %s doesn't show the owner what she has entered: %s", path, a.Body)
		}
	}

	volume := r.View().Instance(inst.ID).Volume
	r.Report(model.Report{Volumes: []model.VolumeReport{{ID: volume, OnDisk: true}}})
	decode[model.Instance](t, r.requestAs(anna, "DELETE", "instances/nb", ""), 200)
	r.SetPhase(inst.Run, model.PhaseStopped, "stop_requested")
	loot := `{"name":"loot","template":{"name":"kept"},"volume":"` + volume + `"}`
	wantProblem(t, r.requestAs(eve, "POST", "instances", loot), 403, model.CodeDenied, "belongs to anna")
	wantProblem(t, r.requestAs(eve, "DELETE", "volumes/"+volume, ""), 403, model.CodeDenied, "belongs to anna")
	wantProblem(t, r.requestAs(eve, "POST", "volumes/"+volume+"/keep", `{}`), 403, model.CodeDenied, "belongs to anna")
	decode[model.Instance](t, r.requestAs(anna, "POST", "instances", loot), 201)
}

// After a key has leaked, the audit records must show which join tokens the key has created.
func TestAuditNamesKeyOfJoinToken(t *testing.T) {
	r := newRig(t)
	withKey := adminPrincipal
	withKey.Key = r.key(`{"kind":"admin"}`).ID
	decode[model.IssuedJoinToken](t, r.requestAs(withKey, "POST", "cluster/tokens", `{}`), 201)
	records := slices.Collect(r.View().Audits(0))
	if last := records[len(records)-1]; last.Action != "create_token" || last.Key != withKey.Key {
		t.Errorf("the last audit record is %+v", last)
	}
}

// TestEventsOfOthers requires that members read no events about objects that only admins may list.
func TestEventsOfOthers(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	anna, eve := r.twoMembers()
	if a := r.request("PUT", "registries/ghcr.io", `{"username":"robot","password":"p"}`); a.Status != 200 {
		t.Fatalf("%s", a.Body)
	}
	decode[model.IssuedJoinToken](t, r.request("POST", "cluster/tokens", `{}`), 201)
	decode[model.IssuedKey](t, r.requestAs(anna, "POST", "keys", `{"kind":"user"}`), 201)
	decode[model.IssuedKey](t, r.requestAs(anna, "POST", "keys", `{"kind":"workspace"}`), 201)
	decode[model.Instance](t, r.requestAs(anna, "POST", "instances", `{"name":"nb","template":{"name":"demo"}}`), 201)

	nouns := func(who access.Principal) (all []string) {
		for _, e := range decode[api.Page[model.Event]](t, r.requestAs(who, "GET", "events?limit=500", ""), 200).Items {
			noun, _, _ := strings.Cut(e.Type, ".")
			all = append(all, noun)
		}
		slices.Sort(all)
		return slices.Compact(all)
	}
	if got := nouns(eve); !slices.Equal(got, []string{"instance", "member", "node", "run", "workspace"}) {
		t.Errorf("a member reads events about %v", got)
	}
	if got := nouns(adminPrincipal); !slices.Contains(got, "registry") || !slices.Contains(got, "token") || !slices.Contains(got, "key") {
		t.Errorf("a cluster admin reads events about %v", got)
	}

	r.As(model.RoleClusterAdmin, admin, &state.SetMember{Workspace: r.View().DefaultWorkspace().ID, User: "adam", Role: model.RoleAdmin, New: true})
	rootKey := decode[model.IssuedKey](t, r.request("POST", "keys", `{"kind":"admin"}`), 201)
	withKey := adminPrincipal
	withKey.Key = rootKey.ID
	decode[model.Instance](t, r.requestAs(withKey, "POST", "instances", `{"name":"other","template":{"name":"demo"},"start":false}`), 201)
	if a := r.requestAs(access.Principal{User: "adam", Role: model.RoleMember}, "GET", "audit", ""); a.Status != 200 ||
		strings.Contains(string(a.Body), rootKey.ID) {
		t.Errorf("an admin of a workspace reads in the audit the id of a cluster admin's key: %d %s", a.Status, a.Body)
	}

	key := decode[model.IssuedKey](t, r.requestAs(eve, "POST", "keys", `{"kind":"user"}`), 201)
	stream := r.serve(t).events(t, "/events/stream", "Authorization", "Bearer "+key.Secret)
	decode[model.Instance](t, r.requestAs(anna, "POST", "instances/nb/stop", ""), 200)
	for e := next(t, stream); e.Type != "run.stopped"; e = next(t, stream) {
		if noun, _, _ := strings.Cut(e.Type, "."); noun == "registry" || noun == "token" || noun == "key" {
			t.Errorf("the stream of a member has %+v", e)
		}
	}
}

// TestStreamsEndWithRights checks that an open stream ends when its API key is revoked, and that the
// output of an instance ends when its reader leaves the workspace. Changes in other workspaces, and
// promotions, end no stream.
func TestStreamsEndWithRights(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	agent := r.withAgent()
	agent.logs = func(ctx context.Context, _ string, _ model.LogSpec, w io.Writer) error {
		_, _ = io.WriteString(w, "open")
		<-ctx.Done()
		return ctx.Err()
	}
	anna, _ := r.twoMembers()
	s := r.serve(t)
	workspace := r.View().DefaultWorkspace().ID
	other := decode[model.Workspace](t, r.request("POST", "workspaces", `{"slug":"other"}`), 201).ID
	inst := decode[model.Instance](t, r.requestAs(anna, "POST", "instances", `{"name":"nb","template":{"name":"demo"}}`), 201)
	r.Place(inst.Run)
	r.SetPhase(inst.Run, model.PhaseRunning, "running")
	asAdmin := func(c state.Command) { r.As(model.RoleClusterAdmin, admin, c) }
	for i, end := range []func(key string){
		func(key string) { r.request("DELETE", "keys/"+key, "") },
		func(string) { asAdmin(&state.RemoveMember{Workspace: workspace, User: "anna"}) },
	} {
		key := decode[model.IssuedKey](t, r.requestAs(anna, "POST", "keys", `{"kind":"user"}`), 201)
		req, err := http.NewRequestWithContext(t.Context(), "GET", s.url+api.BasePath+"/instances/nb/logs?follow=true", nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Authorization", "Bearer "+key.Secret)
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		if _, err := io.ReadFull(res.Body, make([]byte, 4)); err != nil {
			t.Fatal(err)
		}
		stream := s.events(t, "/events/stream?after=now", "Authorization", "Bearer "+key.Secret)
		asAdmin(&state.SetMember{Workspace: other, User: "anna", Role: model.RoleMember, New: true})
		asAdmin(&state.RemoveMember{Workspace: other, User: "anna"})
		asAdmin(&state.SetMember{Workspace: workspace, User: "anna", Role: []model.Role{model.RoleAdmin, model.RoleOwner}[i]})
		for e := next(t, stream); e.Type != "member.changed"; e = next(t, stream) { // fails if the stream has ended
		}
		end(key.ID)
		if rest, _ := io.ReadAll(res.Body); len(rest) > 0 { // blocks until the server ends the output
			t.Errorf("the output: %q", rest)
		}
	}
}

// TestStreamsEndWithTheKey checks that an open stream doesn't last longer than its API key.
func TestStreamsEndWithTheKey(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	r.withAgent().logs = func(ctx context.Context, _ string, _ model.LogSpec, _ io.Writer) error {
		<-ctx.Done()
		return ctx.Err()
	}
	inst := r.instance("nb")
	r.Place(inst.Run)
	r.SetPhase(inst.Run, model.PhaseRunning, "running")
	key := r.key(`{"kind":"admin","ttl_seconds":3600}`)
	r.now = func() time.Time { return key.ExpiresAt.Add(-time.Millisecond) }
	r.requestWithoutPrincipal("GET", api.BasePath+"/instances/nb/logs?follow=true", "", "Authorization", "Bearer "+key.Secret) // returns when the stream ends
}

// TestRightsThatEndEarly checks that a stream ends if its API key was revoked between the authentication and the
// beginning of the stream.
func TestRightsThatEndEarly(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	key := r.key(`{"kind":"admin"}`)
	r.request("DELETE", "keys/"+key.ID, "")
	for _, id := range []string{key.ID, "deleted"} {
		ctx := access.WithPrincipal(t.Context(), access.Principal{User: admin, Role: model.RoleClusterAdmin, Key: id})
		ctx, cancel := r.api.WithShutdown(ctx)
		<-ctx.Done()
		cancel()
	}
}

// TestAccessOfSharedWebApps checks that colleagues get only the page addresses of an instance with --access web=members.
func TestAccessOfSharedWebApps(t *testing.T) {
	r := newRig(t)
	anna, eve := r.twoMembers()
	r.putTemplate(notebookTemplate())
	for _, page := range []model.WebAccess{model.WebMembers, model.WebPublic} {
		body := `{"name":"` + string(page) + `","web_access":"` + string(page) +
			`","resources":{"gpu_count":0},"template":{"name":"notebook","variables":{"token":"hunter2"}}}`
		inst := decode[model.Instance](t, r.requestAs(anna, "POST", "instances", body), 201)
		r.Place(inst.Run)
		r.SetPhase(inst.Run, model.PhaseRunning, "running")
		a := r.requestAs(eve, "GET", "instances/"+inst.ID+"/access", "")
		if got := decode[model.InstanceEndpoints](t, a, 200); got.WebAccess != page || len(got.Secrets) > 0 ||
			strings.Contains(string(a.Body), "hunter2") || strings.Contains(string(a.Body), "5432") {
			t.Errorf("another member gets %s", a.Body)
		}
	}
}

// Members learn nothing about the contents of other members' instances from a dry run or from the runs.
func TestContentsStayWithTheOwner(t *testing.T) {
	r := newRig(t)
	anna, eve := r.twoMembers()
	r.createFor(anna, "default", "nb")
	r.request("POST", "instances/nb/stop", "")
	run := decode[model.Instance](t, r.request("POST", "instances/nb/start", ""), 200).Run // started by the cluster admin
	for caller, isOwner := range map[access.Principal]bool{anna: true, eve: false} {
		body := `{"name":"nb","template":{"name":"demo"},"resources":{"memory_mib":1024},"dry_run":true,"replaces":"` + r.View().Run(run).Instance + `"}`
		plan := r.requestAs(caller, "POST", "instances", body)
		shown := decode[model.Run](t, r.requestAs(caller, "GET", "runs/"+run, ""), 200)
		if strings.Contains(string(plan.Body), `"changes"`) != isOwner || (shown.Spec.ImageDigest != "") != isOwner {
			t.Errorf("%s sees the changes %v and the digest %q", caller.User, plan.Body, shown.Spec.ImageDigest)
		}
	}
	wantProblem(t, r.requestAs(anna, "GET", "instances/nb/files?path=/a%00b", ""), 422, model.CodeInvalid, "path")
	for query, want := range map[string]int{"actor=anna": 1, "actor=eve": 0, "action=stop_instance": 1, "actor=anna&action=stop_instance": 0} {
		if got := decode[api.Page[model.AuditRecord]](t, r.request("GET", "audit?"+query, ""), 200).Items; len(got) != want {
			t.Errorf("audit?%s: %d records, want %d", query, len(got), want)
		}
	}
}
