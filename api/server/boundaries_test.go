package server

import (
	"net/http"
	"strings"
	"testing"

	"berth/api"
	"berth/api/access"
	"berth/model"
	"berth/state"
)

func TestRequestBoundaries(t *testing.T) {
	r := newRig(t)
	for length, isOwn := range map[int]bool{128: true, 129: false} {
		id := strings.Repeat("x", length)
		if got := r.request("GET", "status", "", "X-Request-Id", id).Header.Get("X-Request-Id"); (got == id) != isOwn {
			t.Errorf("a request id of %d characters became %q", length, got)
		}
	}
	for _, c := range []struct {
		method, path string
		header       []string
		status       int
	}{
		{"POST", "workspaces", []string{"Idempotency-Key", strings.Repeat("x", 255)}, 201},
		{"POST", "workspaces", []string{"Idempotency-Key", strings.Repeat("x", 256)}, 422},
		{"GET", "nodes/host1/wait?timeout=10m", nil, 200}, // no run is there, so the response comes at once
		{"GET", "nodes/host1/wait?timeout=10m0.000000001s", nil, 422},
		{"GET", "nodes/host1/wait?timeout=0s", nil, 200},
		{"GET", "nodes/host1/wait?timeout=-1ns", nil, 422},
		{"GET", "instances/one/wait?phase=stopped&timeout=10m", nil, 200},
		{"GET", "instances/one/wait?phase=stopped&timeout=10m0.000000001s", nil, 422},
		{"GET", "instances/one/wait?phase=stopped&timeout=0s", nil, 200},
		{"GET", "instances/one/wait?phase=stopped&timeout=-1ns", nil, 422},
		{"GET", "usage?since=2026-01-02&until=2026-01-02", nil, 200},
		{"GET", "usage?since=2026-01-02&until=2026-01-01", nil, 422},
	} {
		if strings.HasPrefix(c.path, "instances/one") && r.View().InstanceByName(r.View().DefaultWorkspace().ID, "one") == nil {
			r.request("POST", "instances", `{"name":"one","template":{"name":"demo"},"start":false}`)
		}
		body := ""
		if c.method == "POST" {
			body = `{}`
		}
		if a := r.request(c.method, c.path, body, c.header...); a.Status != c.status {
			t.Errorf("%s %s: %d %s, want %d", c.method, c.path, a.Status, a.Body, c.status)
		}
	}
}

func TestRequestIDIsPrintable(t *testing.T) {
	for id, isOwn := range map[string]bool{"!~": true, " a": false, "a\x7f": false} {
		if got := requestID(&http.Request{Header: http.Header{"X-Request-Id": {id}}}); (got == id) != isOwn {
			t.Errorf("the request id %q became %q", id, got)
		}
	}
}

// A name selects the attached volume for reading, a detached one for changes, and never one of several.
func TestVolumesOfOneName(t *testing.T) {
	r := newRig(t)
	r.putTemplate(model.Template{Name: "kept", Spec: model.Spec{Image: "demo", VolumePath: "/data"}, Kind: model.KindInteractive})
	old := r.detached("one")
	decode[model.Volume](t, r.request("GET", "volumes/one", ""), 200)
	inst := decode[model.Instance](t, r.request("POST", "instances", `{"name":"one","template":{"name":"kept"}}`), 201)
	r.Place(inst.Run)
	r.SetPhase(inst.Run, model.PhaseRunning, "running")
	attached := decode[model.Volume](t, r.request("GET", "volumes/one", ""), 200)
	if kept := decode[model.Volume](t, r.request("POST", "volumes/one/keep", `{}`), 200); attached.ID == old.ID || kept.ID != old.ID {
		t.Errorf("the detached volume is %s; the name shows %s and changes %s", old.ID, attached.ID, kept.ID)
	}
	r.Report(model.Report{Volumes: []model.VolumeReport{{ID: attached.ID, OnDisk: true}}})
	r.request("DELETE", "instances/one", "")
	r.SetPhase(inst.Run, model.PhaseStopped, "stop_requested")
	wantProblem(t, r.request("DELETE", "volumes/one", ""), 409, model.CodeConflict, "2 deleted instances")
}

// A kill switch lists only the runs that the switch stops, also those that end at once.
func TestRunsOfAKillSwitch(t *testing.T) {
	r := newRig(t)
	r.started("stopping")
	r.request("POST", "instances/stopping/stop", "")
	external := r.As(model.RoleClusterAdmin, admin, &state.StartExternal{Workspace: r.View().DefaultWorkspace().ID}).Run
	for _, c := range [][2]string{{"GET", ""}, {"POST", `{"active":true}`}} {
		k := decode[model.KillSwitch](t, r.request(c[0], "workspaces/default/kill-switch", c[1]), 200)
		if len(k.Runs) != 1 || k.Runs[0].Run != external {
			t.Errorf("%s: %+v", c[0], k.Runs)
		}
	}
	if w := decode[model.Workspace](t, r.request("POST", "workspaces", `{"kill_switch":true}`), 201); !w.KillSwitch {
		t.Error("the kill switch of a new workspace is off")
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
		body := `{"name":"nb","template":{"name":"demo"},"resources":{"memory_mib":1024},"dry_run":true}`
		plan := decode[model.Instance](t, r.requestAs(caller, "POST", "instances", body), 201).Plan
		shown := decode[model.Run](t, r.requestAs(caller, "GET", "runs/"+run, ""), 200)
		if (len(plan.Changes) > 0) != isOwner || (shown.Spec.ImageDigest != "") != isOwner {
			t.Errorf("%s sees the changes %v and the digest %q", caller.User, plan.Changes, shown.Spec.ImageDigest)
		}
	}
	wantProblem(t, r.requestAs(anna, "GET", "instances/nb/files?path=/a%00b", ""), 422, model.CodeInvalid, "path")
	for query, want := range map[string]int{"actor=anna": 1, "actor=eve": 0, "action=stop_instance": 1, "actor=anna&action=stop_instance": 0} {
		if got := decode[api.Page[model.AuditRecord]](t, r.request("GET", "audit?"+query, ""), 200).Items; len(got) != want {
			t.Errorf("audit?%s: %d records, want %d", query, len(got), want)
		}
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

// A user's secret and the workspace's secret can have one name.
func TestSecretsOfOneName(t *testing.T) {
	r := newRig(t)
	for _, c := range []struct{ isShared, owner string }{{"false", admin}, {"true", ""}, {"false", admin}} {
		s := decode[model.NamedSecret](t, r.request("PUT", "workspaces/default/secrets/token", `{"value":"x","shared":`+c.isShared+`}`), 200)
		if s.Owner != c.owner {
			t.Errorf("shared: %s; the secret belongs to %q", c.isShared, s.Owner)
		}
	}
}
