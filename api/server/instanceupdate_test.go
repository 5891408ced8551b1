package server

import (
	"encoding/json"
	"testing"

	"berth/api"
	"berth/api/access"
	"berth/model"
	"berth/state"
)

func TestUpdateInstance(t *testing.T) {
	r := newRig(t)
	decode[model.Template](t, r.request("POST", "templates", `{"name":"home","image":"demo","volume_path":"/data","resources":{"storage_mib":100}}`), 201)
	decode[model.Workspace](t, r.request("PATCH", "workspaces/default", `{"idle_timeout_seconds":3600}`), 200)
	decode[model.Member](t, r.request("POST", "workspaces/default/members", `{"user":"anna"}`), 201)
	project := decode[model.Project](t, r.request("POST", "workspaces/default/projects", `{"title":"P"}`), 201)
	anna := access.Principal{User: "anna", Role: model.RoleMember}
	inst := decode[model.Instance](t, r.requestAs(anna, "POST", "instances", `{"name":"one","template":{"name":"home"}}`), 201)
	r.instance("taken")
	r.Place(inst.Run)
	r.SetPhase(inst.Run, model.PhaseRunning, "running")
	patch := func(body string) testResponse { return r.requestAs(anna, "PATCH", "instances/"+inst.ID, body) }

	got := decode[model.Instance](t, patch(`{"description":"d","page":"members","storage_policy":"retain","restart_policy":{"max_restarts":3},"resources":{"gpu_count":0}}`), 200)
	if got.Description != "d" || got.RestartPolicy != (model.RestartPolicy{Mode: model.RestartOnLoss, MaxRestarts: 3}) ||
		r.View().Run(inst.Run).Spec.Page != model.PageMembers || r.View().Volume(got.Volume).Policy != "retain" {
		t.Errorf("while running: %+v", got)
	}
	if again := decode[model.Instance](t, patch(`{"description":"d"}`), 200); again.ModifyIndex != got.ModifyIndex {
		t.Error("a request without a change has changed the ETag")
	}
	got.Description, got.Cost = "edited", 7
	whole, err := json.Marshal(got)
	if err != nil || decode[model.Instance](t, patch(string(whole)), 200).Description != "edited" {
		t.Errorf("a whole instance as the patch: %v", err)
	}
	for _, body := range []string{`{"name":"two"}`, `{"project":"P"}`, `{"resources":{"gpu_count":1}}`, `{"max_duration_seconds":60}`, `{"priority":-1}`} {
		wantProblem(t, patch(body), 409, model.CodeConflict, "only while instance one is stopped", "berth stop one")
	}
	r.request("POST", "instances/one/stop", "")
	r.SetPhase(inst.Run, model.PhaseStopped, "stopped")

	for body, says := range map[string]string{
		`{"image":"other"}`: "image: can't be changed", `{"env":[{"name":"A","value":"1"}]}`: "env: can't be changed", `{"owner":"bob"}`: "owner: can't be changed",
		`{"status":"RUNNING"}`: "start, stop or delete", `{"colour":"red"}`: "colour", `{"resources":{"gpus":1}}`: "resources.gpus",
		`{"priority":null}`: "priority", `{"resources":{"gpu_count":null}}`: "resources.gpu_count", `{"name":"A B"}`: "name", `{"project":"none"}`: "no project",
		`{"resources":{"storage_mib":99}}`: "can't shrink", `{"resources":{"memory_mib":1}}`: "memory_mib", `{"idle_timeout_seconds":600}`: "only an instance with GPUs",
	} {
		wantProblem(t, patch(body), 422, model.CodeInvalid, says)
	}
	wantProblem(t, patch(`{"name":"taken"}`), 409, model.CodeExists)
	wantProblem(t, patch(`{"priority":1}`), 403, model.CodeDenied)
	if _, err := r.Propose(t.Context(), &state.UpdateInstance{ID: inst.ID, Spec: model.Spec{Image: "other"}}, anna.StateCaller()); model.CodeOf(err) != model.CodeInvalid {
		t.Errorf("the state answers a new image with %v", err)
	}

	decode[model.Instance](t, patch(`{"name":"two","project":"P","description":null,"resources":{"gpu_count":1,"storage_mib":200}}`), 200)
	got = decode[model.Instance](t, r.requestAs(anna, "POST", "instances/two/start", ""), 200)
	run := r.View().Run(got.Run)
	if got.Description != "" || run.Project != project.ID || run.Resources.GPUCount != 1 || run.Resources.StorageMiB != 200 || run.Spec.IdleTimeout != 3600 || r.View().Volume(got.Volume).Name != "two" {
		t.Errorf("the next run: %+v", run)
	}
	events := decode[api.Page[model.Event]](t, r.requestAs(anna, "GET", "events?object="+inst.ID, ""), 200).Items
	if e := events[len(events)-2]; e.Message != "instance two: name (was one), description, project, resources, idle_timeout_seconds changed by anna" {
		t.Errorf("event %+v", e)
	}

	// A priority from a cluster admin doesn't extend to more resources or more time.
	r.request("POST", "instances/two/stop", "")
	decode[model.Instance](t, r.request("PATCH", "instances/two", `{"priority":5,"preemptible":true,"max_duration_seconds":3600}`), 200)
	for _, body := range []string{`{"resources":{"cpu_milli":4000}}`, `{"preemptible":false}`, `{"max_duration_seconds":0}`, `{"idle_timeout_seconds":0}`} {
		wantProblem(t, patch(body), 403, model.CodeDenied, "has the priority 5", "also set the priority to 0")
	}
	decode[model.Instance](t, patch(`{"description":"d"}`), 200)
	decode[model.Instance](t, patch(`{"priority":0,"resources":{"gpu_share":250}}`), 200)

	wantProblem(t, patch(`{"resources":{"gpu_count":2,"gpu_share":250}}`), 422, model.CodeInvalid, "gpu_share")
	if got := decode[model.Instance](t, patch(`{"resources":{"gpu_count":0}}`), 200); got.Resources.GPUCount != 0 || got.Resources.GPUShare != 0 {
		t.Errorf("from a share to no GPU: %+v", got.Resources)
	}

	job := state.CreateInstance{Workspace: inst.Workspace, Name: "g", Kind: model.KindJob, Resources: inst.Resources, Spec: model.RunSpec{Image: "demo"}, Start: true}
	r.As(model.RoleClusterAdmin, admin, &state.CreateGang{Job: job, Members: []state.GangMember{{ID: "g0", Run: "r0"}, {ID: "g1", Run: "r1"}}})
	wantProblem(t, r.request("PATCH", "instances/g-1", `{"restart_policy":{"mode":"always"}}`), 422, model.CodeInvalid, "gang")
}
