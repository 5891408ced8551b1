package server

import (
	"fmt"
	"testing"
	"time"

	"berth/api"
	"berth/api/access"
	"berth/model"
)

// detached creates a volume whose instance has been deleted.
func (r *rig) detached(name string) model.Volume {
	r.T.Helper()
	inst := decode[model.Instance](r.T, r.request("POST", "instances", fmt.Sprintf(`{"name":%q,"template":{"name":"kept"}}`, name)), 201)
	r.Place(inst.Run)
	r.SetPhase(inst.Run, model.PhaseRunning, "running")
	volumes := decode[api.Page[model.Volume]](r.T, r.request("GET", "volumes", ""), 200)
	if len(volumes.Items) == 0 {
		r.T.Fatal("there is no volume")
	}
	v := volumes.Items[len(volumes.Items)-1]
	r.Report(model.Report{Volumes: []model.VolumeReport{{ID: v.ID, OnDisk: true}}})
	wantProblem(r.T, r.request("DELETE", "volumes/"+v.ID, ""), 409, model.CodeConflict, "attached to instance "+name)
	wantProblem(r.T, r.request("POST", "volumes/"+v.ID+"/keep", `{}`), 409, model.CodeConflict)
	r.request("DELETE", "instances/"+name, "")
	r.SetPhase(inst.Run, model.PhaseStopped, "stop_requested")
	return decode[model.Volume](r.T, r.request("GET", "volumes/"+v.ID, ""), 200)
}

func TestVolumes(t *testing.T) {
	r := newRig(t)
	r.putTemplate(model.Template{Name: "kept", Spec: model.Spec{Image: "demo", VolumePath: "/data"},
		Kind: model.KindInteractive, PolicyRequest: model.PolicyRequest{StoragePolicy: "retain:7"}})
	v := r.detached("one")
	if !v.Detached || !v.OnDisk || v.Name != "one" || v.PurgeAt.IsZero() || v.Policy != "retain:7" {
		t.Fatalf("%+v", v)
	}
	kept := decode[model.Volume](t, r.request("POST", "volumes/"+v.ID+"/keep", `{}`), 200)
	if !kept.PurgeAt.IsZero() || kept.Policy != "retain" {
		t.Errorf("kept %+v", kept)
	}
	undone := decode[model.Volume](t, r.request("POST", "volumes/"+v.ID+"/keep", `{"undo":true}`), 200)
	if d := undone.PurgeAt.Sub(undone.UpdatedAt); d != 45*24*time.Hour {
		t.Errorf("kept for %s", d)
	}
	wantProblem(t, r.request("POST", "volumes/"+v.ID+"/keep", `{"until":"2020-01-01T00:00:00Z"}`), 422, model.CodeInvalid, "until")

	// A new instance can use the volume.
	again := decode[model.Instance](t, r.request("POST", "instances",
		`{"name":"two","template":{"name":"kept"},"volume":"`+v.ID+`","restart_policy":{"mode":"on-failure","max_restarts":5}}`), 201)
	if got := r.View().Instance(again.ID); got.Volume != v.ID || got.RestartPolicy != (model.RestartPolicy{Mode: model.RestartOnFailure, MaxRestarts: 5}) {
		t.Errorf("made with volume %q, %+v", got.Volume, got.RestartPolicy)
	}
	if now := decode[model.Volume](t, r.request("GET", "volumes/"+v.ID, ""), 200); now.Detached {
		t.Errorf("it is detached still: %+v", now)
	}
	wantProblem(t, r.request("POST", "instances", `{"name":"three","template":{"name":"kept"},"volume":"`+v.ID+`"}`), 409, model.CodeConflict)

	// Users outside the workspace don't see the volume.
	eve := access.Principal{User: "eve", Role: model.RoleMember}
	wantProblem(t, r.requestAs(eve, "GET", "volumes/"+v.ID, ""), 404, model.CodeNotFound)
	wantProblem(t, r.requestAs(eve, "DELETE", "volumes/"+v.ID, ""), 404, model.CodeNotFound)
	wantProblem(t, r.requestAs(eve, "GET", "volumes", ""), 404, model.CodeNotFound)
	if a := r.requestAs(eve, "GET", "volumes?workspace=*", ""); a.Header.Get("X-Total-Count") != "0" {
		t.Errorf("a stranger sees %s", a.Body)
	}
}

func TestRemoveVolume(t *testing.T) {
	r := newRig(t)
	r.putTemplate(model.Template{Name: "kept", Spec: model.Spec{Image: "demo", VolumePath: "/data"}, Kind: model.KindInteractive})
	v := r.detached("one")
	for range 2 { // the second request repeats the first
		if a := r.request("DELETE", "volumes/"+v.ID, ""); a.Status != 204 {
			t.Fatalf("%d %s", a.Status, a.Body)
		}
	}
	if now := decode[model.Volume](t, r.request("GET", "volumes/"+v.ID, ""), 200); !now.Purging {
		t.Errorf("%+v", now)
	}
	wantProblem(t, r.request("POST", "volumes/"+v.ID+"/keep", `{}`), 409, model.CodeConflict, "being deleted")
	r.Report(model.Report{Volumes: []model.VolumeReport{{ID: v.ID, Deleted: true}}})
	wantProblem(t, r.request("GET", "volumes/"+v.ID, ""), 404, model.CodeNotFound, "berth volume ls")
	wantProblem(t, r.request("DELETE", "volumes/"+v.ID, ""), 404, model.CodeNotFound)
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
