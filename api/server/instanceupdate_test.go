package server

import (
	"encoding/json"
	"fmt"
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

func TestUpdateInstance(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	decode[model.Template](t, r.request("POST", "templates", `{"name":"home","image":"demo","volume_path":"/data","resources":{"storage_mib":100}}`), 201)
	decode[model.Workspace](t, r.request("PATCH", "workspaces/default", `{"default_idle_timeout_seconds":3600}`), 200)
	decode[model.Member](t, r.request("POST", "workspaces/default/members", `{"user":"anna"}`), 201)
	project := decode[model.Project](t, r.request("POST", "workspaces/default/projects", `{"title":"P"}`), 201)
	anna := access.Principal{User: "anna", Role: model.RoleMember}
	inst := decode[model.Instance](t, r.requestAs(anna, "POST", "instances", `{"name":"one","template":{"name":"home"}}`), 201)
	r.requestAs(as("anna"), "POST", "instances", `{"name":"taken","template":{"name":"home"},"start":false}`)
	r.Place(inst.Run)
	r.SetPhase(inst.Run, model.PhaseRunning, "running")
	patch := func(body string) testResponse { return r.requestAs(anna, "PATCH", "instances/"+inst.ID, body) }

	got := decode[model.Instance](t,
		patch(`{"description":"d","web_access":"members","storage_policy":"retain","restart_policy":{"max_restarts":3},"resources":{"gpu_count":0}}`), 200)
	if got.Description != "d" || got.RestartPolicy != (model.RestartPolicy{Mode: model.RestartOnLoss, MaxRestarts: 3}) ||
		r.View().Run(inst.Run).Spec.WebAccess != model.WebMembers || r.View().Volume(got.Volume).Policy != "retain" {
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
	r.request("POST", "instances/one/stop", "")
	r.SetPhase(inst.Run, model.PhaseStopped, "stopped")

	for body, says := range map[string]string{
		`{"image":"other"}`: "image: can't be changed",
		`{"env":[{"name":"BERTH_SSH_KEY","value":"ssh-ed25519 A"}]}`: "is reserved", `{"owner":"bob"}`: "owner: can't be changed",
		`{"expires_at":"2030-01-01T00:00:00Z"}`: "expires at: can't be changed", `{"kept_until":"2030-01-01T00:00:00Z"}`: "kept until: can't be changed",
		`{"ends_at":"2030-01-01T00:00:00Z"}`: "ends at: can't be changed", `{"start_dir":"/tmp"}`: "start directory: can't be changed",
		`{"pinned_image":{"digest":"sha256:0"}}`: "pinned image: can't be changed",
		`{"status":"RUNNING"}`:                   "start, stop or delete", `{"colour":"red"}`: "colour", `{"resources":{"gpus":1}}`: "resources.gpus",
		`{"priority":null}`: "priority", `{"resources":{"gpu_count":null}}`: "resources.gpu_count", `{"name":"A B"}`: "name", `{"project":"none"}`: "not found in workspace",
		`{"resources":{"storage_mib":99}}`: "can't shrink", `{"resources":{"memory_mib":1}}`: "memory_mib",
		`{"idle_timeout_seconds":600}`: "without GPUs",
	} {
		wantProblem(t, patch(body), 422, model.CodeInvalid, says)
	}
	wantProblem(t, patch(`{"name":"taken"}`), 409, model.CodeExists)
	wantProblem(t, patch(`{"priority":1}`), 403, model.CodeDenied)
	if _, err := r.Propose(t.Context(), &state.UpdateInstance{ID: inst.ID, Spec: model.Spec{Image: "other"}},
		anna.StateCaller()); model.CodeOf(err) != model.CodeInvalid {
		t.Errorf("the state answers a new image with %v", err)
	}

	decode[model.Instance](t, patch(`{"name":"two","project":"P","description":null,"resources":{"gpu_count":1,"storage_mib":200}}`), 200)
	got = decode[model.Instance](t, r.requestAs(anna, "POST", "instances/two/start", ""), 200)
	run := r.View().Run(got.Run)
	if got.Description != "" || run.Project != project.ID || run.Resources.GPUCount != 1 ||
		run.Resources.StorageMiB != 200 || run.Spec.IdleTimeout != 3600 || r.View().Volume(got.Volume).Name != "two" {
		t.Errorf("the next run: %+v", run)
	}
	events := decode[api.Page[model.Event]](t, r.requestAs(anna, "GET", "events?object="+inst.ID, ""), 200).Items
	if e := events[len(events)-2]; e.Message != "instance two: name (was one), description, project, resources, idle timeout changed by anna" {
		t.Errorf("event %+v", e)
	}

	// A priority from a cluster admin doesn't extend to more resources or more time.
	r.request("POST", "instances/two/stop", "")
	decode[model.Instance](t, r.request("PATCH", "instances/two", `{"priority":5,"preemptible":true,"max_duration_seconds":3600}`), 200)
	for _, body := range []string{`{"resources":{"cpu_milli":4000}}`, `{"preemptible":false}`, `{"max_duration_seconds":0}`, `{"idle_timeout_seconds":0}`} {
		wantProblem(t, patch(body), 403, model.CodeDenied, "elevated priority (5)", "also set the priority to 0")
	}
	wantProblem(t, patch(`{"timeout_restarts": 5}`), 422, model.CodeInvalid, "only applies to jobs")
	requeues := &state.UpdateInstance{ID: inst.ID, Policies: model.PolicyRequest{TimeoutRestarts: new(5)}}
	if _, err := r.Propose(t.Context(), requeues, anna.StateCaller()); model.CodeOf(err) != model.CodeDenied {
		t.Errorf("the state answers more requeues with %v", err)
	}
	decode[model.Instance](t, patch(`{"description":"d"}`), 200)
	decode[model.Instance](t, patch(`{"priority":0,"resources":{"gpu_fraction":250}}`), 200)

	wantProblem(t, patch(`{"resources":{"gpu_count":2,"gpu_fraction":250}}`), 422, model.CodeInvalid, "gpu_fraction")
	if got := decode[model.Instance](t, patch(`{"resources":{"gpu_count":0}}`), 200); got.Resources.GPUCount != 0 || got.Resources.GPUFraction != 0 {
		t.Errorf("from a share to no GPU: %+v", got.Resources)
	}

	job := state.CreateInstance{Workspace: inst.Workspace, Name: "g", Kind: model.KindJob,
		Resources: inst.Resources, Spec: model.RunSpec{Image: "demo"}, Start: true}
	job.Ranks = []string{"r0", "r1"}
	r.As(model.RoleClusterAdmin, admin, &job)
	wantProblem(t, r.request("PATCH", "instances/g-1", `{"name":"other"}`), 409, model.CodeConflict, "whole job")
	if r.request("PATCH", "instances/g", `{"preemptible":true}`); !r.View().Run("r0").Preemptible || !r.View().Run("r1").Preemptible {
		t.Error("not all ranks are preemptible")
	}
	decode[model.Instance](t, r.request("PATCH", "instances/g", `{"restart_policy":{"mode":"always"},"resources":{"memory_mib":64}}`), 200)
	if v := r.View(); v.Instance(v.Run("r0").Instance).RestartPolicy.Mode != model.RestartAlways ||
		v.Run("r0").Resources.MemoryMiB != 64 || v.Run("r1").Resources.MemoryMiB != 64 {
		t.Errorf("the other member of the gang: %+v", v.Run("r0"))
	}
}

// create creates an instance of the template demo as a user. fields are more fields of the request.
func (r *rig) create(by access.Principal, name, fields string) model.Instance {
	r.T.Helper()
	return decode[model.Instance](r.T, r.requestAs(by, "POST", "instances", `{"name":"`+name+`","template":{"name":"demo"}`+fields+`}`), 201)
}

func TestChangeOfAnActiveRun(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	anna, eve := r.twoMembers()
	id := r.create(anna, "nb", `,"max_duration_seconds":3600,"idle_timeout_seconds":600`).Run
	r.Place(id)
	r.SetPhase(id, model.PhaseRunning, "running")
	patch := func(body string) testResponse { return r.requestAs(anna, "PATCH", "instances/nb", body) }
	keeps := func(body string, seconds int64, why string) {
		t.Helper()
		a := patch(body)
		if got := decode[model.Instance](t, a, 200); r.View().Run(id).Spec.MaxDuration != seconds || !strings.Contains(a.Header.Get(model.NoticeHeader), why) ||
			!strings.Contains(fmt.Sprint(got.NextStart), "max-duration") {
			t.Errorf("%s: the run has %d s; notice %q; at the next start %v", body, r.View().Run(id).Spec.MaxDuration, a.Header.Get(model.NoticeHeader), got.NextStart)
		}
	}
	r.At = r.At.Add(55 * time.Minute)
	r.As(model.RoleSystem, "leader", &state.Tick{})
	r.Report(model.Report{Idle: &[]model.RunIdle{{Run: id, Epoch: r.View().Run(id).Epoch, IsIdle: true}}})
	if w := decode[model.Instance](t, r.requestAs(anna, "GET", "instances/nb", ""), 200).Warnings; len(w) != 2 ||
		!strings.Contains(fmt.Sprint(w), "berth set nb --max-duration 2h") {
		t.Fatalf("warnings %+v", w)
	}
	keeps(`{"max_duration_seconds":1800}`, 3600, "without a grace period")

	got := decode[model.Instance](t, patch(`{"max_duration_seconds":7200,"idle_timeout_seconds":0,"priority":-1,"preemptible":true,
		"resources":{"memory_mib":1024},"env":[{"name":"PRIVATE","value":"1"}]}`), 200)
	run := r.View().Run(id)
	if run.Spec.MaxDuration != 7200 || run.Spec.IdleTimeout != 0 || run.Priority != -1 ||
		run.Warnings != nil || state.CountRuns(r.View(), state.RunScope{}, state.RunsActive).Preemptible != 1 {
		t.Errorf("at once: %+v", run)
	}
	if fmt.Sprint(got.NextStart) != "[{memory  512 1024} {env PRIVATE <nil> <nil>}]" || got.ResourcesInUse().MemoryMiB != 512 || len(run.Spec.Env) > 0 {
		t.Errorf("at the next start: %v; the run has %+v", got.NextStart, run)
	}
	if a := r.requestAs(eve, "GET", "instances/nb", ""); strings.Contains(string(a.Body), "PRIVATE") {
		t.Errorf("another member reads %s", a.Body)
	}
	lived := (56 * time.Minute).Milliseconds()
	r.As(model.RoleSystem, "leader", &state.RenewLeases{Node: nodeID,
		Stamp: model.BootTimestamp{BootID: "boot", BoottimeMS: lived}, Runs: []model.RunLifetime{{Run: id, LivedMS: lived}}})
	if granted := r.View().Meter(id).GrantedMS; granted != lived+3_600_000 {
		t.Errorf("the lease reaches to %d ms", granted)
	}

	// A longer max duration is checked like a new start.
	reservation := r.As(model.RoleClusterAdmin, admin, &state.CreateReservation{Name: "course",
		Workspace: run.Workspace, User: "eve", GPUCount: 1, From: r.At.Add(3 * time.Hour), Seconds: 3600})
	keeps(`{"max_duration_seconds":18000}`, 7200, "overlap reservation course")
	r.As(model.RoleClusterAdmin, admin, &state.DeleteReservation{ID: reservation.Object})
	r.request("PATCH", "workspaces/default", `{"limits":{"user_gpus":0}}`)
	keeps(`{"max_duration_seconds":0}`, 7200, "run or GPU limit")
	r.request("PATCH", "workspaces/default", `{"limits":{"user_gpus":1}}`)
	keeps(`{"description":"another setting"}`, 7200, "")
	wantProblem(t, patch(`{"resources":{"gpu_count":2}}`), 409, model.CodeConcurrency, "is limited to 1 at a time")
	r.request("PATCH", "workspaces/default", `{"limits":{"user_gpus":null}}`)
	r.As(model.RoleClusterAdmin, admin, &state.BlockUser{Workspace: run.Workspace, User: "anna", Blocked: true})
	keeps(`{"max_duration_seconds":7201}`, 7200, "user blocked")
	wantProblem(t, r.request("PATCH", "instances/nb", `{"secrets":[{"name":"OF_ANNA"}]}`), 403, model.CodeDenied, "only anna can change the secrets")
}

// An admin grants a priority for a certain time. A member can't give the priority back to keep the place for longer.
func TestChangeAfterAPriority(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	anna, eve := r.twoMembers()
	r.create(eve, "passed", "")
	id := r.create(anna, "nb", `,"max_duration_seconds":3600`).Run
	r.request("PATCH", "instances/nb", `{"priority":5}`)
	r.As(model.RoleSystem, "leader", &state.PlaceRuns{Placements: []state.Placement{{Run: id, Revision: 1,
		Suggestion: state.Suggestion{Node: nodeID, Devices: []model.DeviceAllocation{{UUID: gpuUUID, Milli: 1000}}}}}})
	a := r.requestAs(anna, "PATCH", "instances/nb", `{"priority":0,"max_duration_seconds":0}`)
	if run := r.View().Run(id); run.Spec.MaxDuration != 3600 || !strings.Contains(a.Header.Get(model.NoticeHeader), "because of its priority") {
		t.Errorf("the run has %d s; notice %q", run.Spec.MaxDuration, a.Header.Get(model.NoticeHeader))
	}
	r.requestAs(eve, "POST", "instances/passed/stop", "")
	if r.requestAs(anna, "PATCH", "instances/nb", `{"max_duration_seconds":7200}`); r.View().Run(id).Spec.MaxDuration != 7200 {
		t.Error("the run gets no more time although nobody waits")
	}

	id = r.create(anna, "waits", "").Run
	r.request("PATCH", "instances/waits", `{"priority":5}`)
	r.As(model.RoleSystem, "leader", &state.PlaceRuns{Placements: []state.Placement{
		{Run: id, Revision: 1, Suggestion: state.Suggestion{Kind: state.SuggestWait, Reason: "waiting_for_gpu", PlaceReserved: true}}}})
	wasReserved := r.View().Run(id).PlaceReserved
	if r.requestAs(anna, "PATCH", "instances/waits", `{"priority":0}`); !wasReserved || r.View().Run(id).PlaceReserved {
		t.Errorf("a place is reserved with the priority: %t, and without: %t", wasReserved, r.View().Run(id).PlaceReserved)
	}
}

// A run goes before other runs with a reserved place only if it has stopped a run for the place that it has now.
func TestLeadOfAPreemptingRunEndsWithItsPlace(t *testing.T) {
	r := newRig(t)
	anna, eve := r.twoMembers()
	victim := r.create(eve, "spare", `,"priority":-1,"preemptible":true`).Run
	r.Place(victim)
	id := r.create(anna, "nb", "").Run
	s := state.Suggestion{Kind: state.SuggestPreempt, PreemptReason: model.PreemptForPriority, Node: nodeID, Devices: r.View().Run(victim).Devices, Victims: []string{victim}}
	r.As(model.RoleSystem, "leader", &state.PlaceRuns{Placements: []state.Placement{{Run: id, Suggestion: s}}})
	if r.View().Run(id).ActivePreemptReason() != model.PreemptForPriority {
		t.Error("the run doesn't lead although it has stopped a run")
	}
	if r.requestAs(anna, "PATCH", "instances/nb", `{"resources":{"gpu_count":2}}`); r.View().Run(id).ActivePreemptReason() != 0 {
		t.Error("the enlarged run leads in its new place")
	}
}

// A member can't enlarge a run that an admin has started, because the run counts for the limits of the admin.
func TestChangeOfARunOfAnotherUser(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	anna, _ := r.twoMembers()
	r.create(anna, "nb", `,"start":false,"max_duration_seconds":3600,"restart_policy":{"mode":"always"}`)
	id := decode[model.Instance](t, r.request("POST", "instances/nb/start", ""), 200).Run
	r.Place(id)
	r.SetPhase(id, model.PhaseRunning, "running")
	r.requestAs(anna, "PATCH", "instances/nb", `{"max_duration_seconds":0}`)
	if run := r.View().Run(id); run.Spec.MaxDuration != 3600 {
		t.Errorf("the run of %s has the max duration %d", run.User, run.Spec.MaxDuration)
	}
	r.SetPhase(id, model.PhaseFailed, "exited")
	if next := r.View().Run(r.View().Instance(r.View().Run(id).Instance).Run); next.User != "anna" || next.Spec.MaxDuration != 0 {
		t.Errorf("the restart: %+v", next)
	}

	r.create(anna, "waits", `,"start":false`)
	id = decode[model.Instance](t, r.request("POST", "instances/waits/start", ""), 200).Run
	r.requestAs(anna, "PATCH", "instances/waits", `{"resources":{"gpu_count":2}}`)
	if run := r.View().Run(id); run.User != "anna" {
		t.Errorf("the enlarged run counts for %s", run.User)
	}
}

func TestChangeOfAWaitingRun(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	anna, _ := r.twoMembers()
	r.request("PATCH", "workspaces/default", `{"limits":{"user_gpus":2}}`)
	id := r.create(anna, "nb", `,"max_duration_seconds":60`).Run
	suggest := func(revision int, s state.Suggestion) {
		r.As(model.RoleSystem, "leader", &state.PlaceRuns{Placements: []state.Placement{{Run: id, Revision: revision, Suggestion: s}}})
	}
	patch := func(body string) testResponse { return r.requestAs(anna, "PATCH", "instances/nb", body) }

	// The scheduler has chosen a place for the short time, and the change overtakes the placement.
	patch(`{"max_duration_seconds":0}`)
	suggest(0, state.Suggestion{Node: nodeID, Devices: []model.DeviceAllocation{{UUID: gpuUUID, Milli: 1000}}})
	if run := r.View().Run(id); run.Phase != model.PhasePending || run.Spec.MaxDuration != 0 {
		t.Fatalf("after an outdated placement: %+v", run)
	}
	suggest(1, state.Suggestion{Kind: state.SuggestWait, Reason: "waiting_for_gpu", PlaceReserved: true})
	if patch(`{"resources":{"memory_mib":256}}`); !r.View().Run(id).PlaceReserved {
		t.Error("a smaller run has lost its reserved place")
	}
	wantProblem(t, patch(`{"resources":{"gpu_count":3}}`), 409, model.CodeConcurrency, "using 0 of 2")
	got := decode[model.Instance](t, patch(`{"resources":{"gpu_count":2}}`), 200)
	waiting := state.CountRuns(r.View(), state.RunScope{}, state.RunsWaiting)
	if run := r.View().Run(id); got.Run != id || got.NextStart != nil || run.Resources.GPUCount != 2 || run.PlaceReserved || waiting.Resources.GPUMilli != 2000 {
		t.Errorf("a larger run: %+v, counted as %+v", run, waiting)
	}
}

// TestTransferInstance checks that the receiver gets the files and nothing of the previous owner's identity, and that the previous owner keeps only the costs.
func TestTransferInstance(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	anna, eve := r.twoMembers()
	template := notebookTemplate()
	template.VolumePath, template.Command = "/data", []string{"serve", "--key=${key}", "${data}"}
	template.Env = []process.EnvVar{{Name: "TOKEN", Value: "${token}"}, {Name: "BERTH_SSH_KEY", Value: "${key}"}, {Name: "DATA", Value: "${data}"}}
	template.Variables = append(template.Variables, model.Variable{Name: "key", Type: model.VarPublicKey}, model.Variable{Name: "data", Type: model.VarString})
	r.putTemplate(template)
	r.request("PUT", "prices", `{"resource":"cpu","amount_micro_usd_per_hour":3600000}`)
	for _, p := range []access.Principal{anna, eve} {
		r.requestAs(p, "PUT", "workspaces/default/secrets/HF_TOKEN", `{"value":"v"}`)
	}
	old := decode[model.Instance](t, r.requestAs(anna, "POST", "instances", `{"name":"nb","web_access":"public","secrets":[{"name":"HF_TOKEN"}],
		"template":{"name":"notebook","variables":{"token":"canary","key":"ssh-ed25519 canary","data":"cats"}},"env":[{"name":"OWN","value":"canary"}],
		"ports":[{"name":"db","publish":true}],"to_be_deleted_at":"2030-01-01T00:00:00Z","local_folder":{"id":"canary","name":"nb","path":"p"}}`), 201)
	r.Place(old.Run)
	r.Report(model.Report{Volumes: []model.VolumeReport{{ID: old.Run, OnDisk: true}}})
	r.lives(old.Run, model.PhaseSucceeded, 1000)
	r.request("PATCH", "instances/nb", `{"priority":5}`)
	wantProblem(t, r.requestAs(eve, "POST", "instances/anna%2Fnb/transfer", `{"to":"eve"}`), 403, model.CodeDenied)

	wantProblem(t, r.requestAs(anna, "POST", "instances/nb/transfer", `{"to":"eve"}`), 403, model.CodeDenied, "owners and admins")

	// The files may have logins, and no node is connected to search them.
	wantProblem(t, r.request("POST", "instances/nb/transfer", `{"to":"eve"}`), 409, model.CodeConflict, "--allow-secrets")
	a := r.request("POST", "instances/nb/transfer", `{"to":"eve","allow_secrets":true}`)
	got := decode[model.Instance](t, a, 200)
	if notice := a.Header.Get(model.NoticeHeader); !strings.Contains(notice, "weren't transferred from anna to eve") || strings.Contains(notice, "canary") {
		t.Errorf("notice %q", notice)
	}
	stored := r.View().Instance(got.ID)
	if got.ID == old.ID || got.Owner != "eve" || got.Status != model.StatusStopped ||
		got.Cost != 0 || got.Volume != old.Run || r.View().Volume(got.Volume).Owner != "eve" ||
		got.Priority != 0 ||
		!got.ToBeDeletedAt.IsZero() ||
		stored.Spec.WebAccess != model.WebOwner ||
		stored.Spec.Secrets != nil ||
		strings.Contains(fmt.Sprintf("%+v", stored.Spec.Ports), "Publish:true") {
		t.Errorf("the receiver has %+v", stored)
	}
	if all := fmt.Sprintf("%+v", stored); strings.Contains(all, "canary") ||
		fmt.Sprint(stored.Spec.Env) != "[{TOKEN ${token} false false } {BERTH_SSH_KEY  false false } {DATA cats false false }]" {
		t.Errorf("the receiver has %s", all)
	}
	for _, path := range []string{"instances/nb/access", "runs", "runs/" + old.Run, "events"} {
		if a := r.requestAs(eve, "GET", path, ""); a.Status != 200 || strings.Contains(string(a.Body), "canary") {
			t.Errorf("GET %s shows the receiver: %d %s", path, a.Status, a.Body)
		}
	}
	if token := decode[model.InstanceEndpoints](t, r.requestAs(eve, "GET", "instances/nb/access", ""), 200).Secrets["token"]; len(token) < 20 {
		t.Errorf("the new token is %q", token)
	}
	wantProblem(t, r.requestAs(eve, "GET", "instances/nb/logs?run="+old.Run, ""), 404, model.CodeNotFound)
	for _, request := range []string{"GET instances/eve%2Fnb/access", "GET instances/eve%2Fnb/files?path=/", "GET runs/" + old.Run + "/results", "POST instances/eve%2Fnb/start"} {
		method, path, _ := strings.Cut(request, " ")
		wantProblem(t, r.requestAs(anna, method, path, ""), 403, model.CodeDenied, "belongs to eve")
	}
	if rows := decode[model.UsageReport](t, r.request("GET", "usage?by=user", ""), 200).Items; len(rows) != 1 || rows[0].User != "anna" || rows[0].Spent == 0 {
		t.Errorf("usage %+v", rows)
	}
	decode[model.Instance](t, r.requestAs(eve, "PATCH", "instances/nb", `{"secrets":[{"name":"HF_TOKEN"}]}`), 200)
	started := decode[model.Instance](t, r.requestAs(eve, "POST", "instances/nb/start", ""), 200)
	if run := r.View().Run(started.Run); run.User != "eve" || len(run.Spec.Secrets) != 1 {
		t.Errorf("the run of the receiver: %+v", run)
	}
}

// A key in a variable of another type stays behind too, and a password that the template has got since isn't empty.
func TestTransferWithAChangedTemplate(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	anna, eve := r.twoMembers()
	template := model.Template{Name: "box", Kind: model.KindInteractive, Variables: []model.Variable{{Name: "key", Type: model.VarString}},
		Spec: model.Spec{Image: "demo", Env: []process.EnvVar{{Name: "BERTH_SSH_KEY", Value: "${key}"}}}}
	r.putTemplate(template)
	decode[model.Instance](t, r.requestAs(anna, "POST", "instances",
		`{"name":"nb","start":false,"template":{"name":"box","variables":{"key":"ssh-ed25519 canary"}}}`), 201)
	template.Variables = append(template.Variables, model.Variable{Name: "password", Type: model.VarSecret, Generate: true},
		model.Variable{Name: "login", Type: model.VarString, Default: "on"})
	template.Env = append(template.Env, process.EnvVar{Name: "PASSWORD", Value: "${password}"}, process.EnvVar{Name: "LOGIN", Value: "${login}"})
	r.putTemplate(template)
	given := decode[model.Instance](t, r.request("POST", "instances/nb/transfer", `{"to":"eve"}`), 200)
	if env := fmt.Sprint(r.View().Instance(given.ID).Spec.Env); env != "[{BERTH_SSH_KEY  false false } {PASSWORD ${password} false false } {LOGIN on false false }]" {
		t.Errorf("the receiver has %s", env)
	}
	if password := decode[model.InstanceEndpoints](t, r.requestAs(eve, "GET", "instances/nb/access", ""), 200).Secrets["password"]; len(password) < 20 {
		t.Errorf("the password is %q", password)
	}
}

// Transfers can't use up the space of the new owner.
func TestTransferLeavesRoom(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	anna, eve := r.twoMembers()
	command := `,"start":false,"command":["` + strings.Repeat(strings.Repeat("x", 30<<10)+`","`, 8) + `"]`
	first := r.create(anna, "junk", command)
	junk := r.View().Instance(first.ID)
	refusalFor := func(user string) testResponse {
		for i := range 40 {
			id := fmt.Sprint(user, "-", i)
			r.As(model.RoleMember, "anna", &state.CreateInstance{ID: id, Name: id, Workspace: junk.Workspace,
				Template: junk.Template, Kind: junk.Kind, Resources: junk.Resources, Spec: junk.Spec})
			if a := r.request("POST", "instances/"+id+"/transfer", `{"to":"`+user+`"}`); a.Status != 200 {
				return a
			}
		}
		t.Fatalf("%s got 40 large instances", user)
		return testResponse{}
	}
	wantProblem(t, refusalFor("eve"), 409, model.CodeConflict, "eve: they already have too many")
	r.create(eve, "own", command)
}

// TestBudgetEndIsAnnounced follows a run with short leases, whose renewal is denied only seconds before the end.
func TestBudgetEndIsAnnounced(t *testing.T) {
	for _, c := range []struct{ path, limit, ofMember, command string }{
		{"workspaces/default", "daily_budget_micro_usd", "ask leader or olga to run ", "berth workspace set default --daily-budget "},
		{"workspaces/default", "user_daily_budget_micro_usd", "ask leader or olga to run ", "berth workspace set default --user-daily-budget "},
		{"workspaces/default", "spending_limit_micro_usd", "ask a cluster admin to run ", "berth workspace set default --spending-limit "},
		{"cluster", "daily_budget_micro_usd", "ask a cluster admin to run ", "berth admin cluster set --daily-budget "},
	} {
		r := newRig(t)
		r.now = func() time.Time { return r.At }
		anna, _ := r.twoMembers()
		r.request("POST", "workspaces/default/members", `{"user":"olga","role":"owner"}`)
		r.request("PUT", "prices", `{"resource":"gpu","gpu_type":"*","amount_micro_usd_per_hour":60000000}`)
		decode[object](t, r.request("PATCH", c.path, `{"limits":{"`+c.limit+`":130000000}}`), 200)
		id := r.create(anna, "nb", `,"failover_after_seconds":600`).Run
		r.Place(id)
		r.SetPhase(id, model.PhaseRunning, "running")
		began, lived := r.At, time.Duration(0)
		runUntil := func(end time.Duration) (events []string) {
			for ; lived <= end; lived += 5 * time.Minute {
				r.At = began.Add(lived)
				ms := lived.Milliseconds()
				r.As(model.RoleSystem, "leader", &state.RenewLeases{Node: nodeID,
					Stamp: model.BootTimestamp{BootID: "boot", BoottimeMS: 1000 + ms}, Runs: []model.RunLifetime{{Run: id, LivedMS: ms}}})
			}
			for _, e := range decode[api.Page[model.Event]](t, r.request("GET", "events?object="+id, ""), 200).Items {
				if e.Type == "run.ends_soon" {
					events = append(events, e.Message)
				}
			}
			return events
		}
		listed := func(by access.Principal) *model.Instance {
			return decode[api.Page[model.Instance]](t, r.requestAs(by, "GET", "instances", ""), 200).Items[0]
		}
		if events, inst := runUntil(5*time.Minute), listed(anna); events != nil ||
			inst.Warnings != nil || inst.EndsAt.Sub(began).Round(time.Minute) != 130*time.Minute {
			t.Fatalf("%s, at the start: events %q, warnings %v, end %s", c.command, events, inst.Warnings, inst.EndsAt)
		}
		events, ofAnna := runUntil(30*time.Minute), listed(anna).Warnings
		if len(events) != 1 || !strings.Contains(events[0], c.ofMember+c.command) ||
			len(ofAnna) != 1 || !strings.HasPrefix(ofAnna[0].Fix.String(), c.ofMember+c.command) {
			t.Fatalf("%s, 100 minutes before the end: events %q, warnings %v", c.command, events, ofAnna)
		}
		if events := runUntil(125 * time.Minute); len(events) != 2 || r.View().Run(id).Warnings.Of(model.ReasonAnyBudget) == nil {
			t.Fatalf("%s, at the denied renewal: events %q", c.command, events)
		}
		helper := adminPrincipal
		if strings.Contains(c.ofMember, "olga") {
			helper = access.Principal{User: "olga", Role: model.RoleMember}
		}
		usd, _ := strings.CutPrefix(listed(helper).Warnings[0].Fix.String(), c.command)
		decode[object](t, r.requestAs(helper, "PATCH", c.path, `{"limits":{"`+c.limit+`":`+usd+`000000}}`), 200)
		if events := runUntil(5 * time.Hour); len(events) != 2 || listed(anna).Warnings != nil || r.View().Meter(id).GrantedMS <= lived.Milliseconds() {
			t.Errorf("after %s%s: events %q, lease %+v", c.command, usd, events, r.View().Meter(id))
		}
	}
}

// The advice for an owner of the workspace stays within the ceiling, and raises all budgets that end the run.
func TestAdviceOnBudgets(t *testing.T) {
	r := newRig(t)
	r.now = func() time.Time { return r.At }
	olga := access.Principal{User: "olga", Role: model.RoleMember}
	r.request("POST", "workspaces/default/members", `{"user":"olga","role":"owner"}`)
	r.request("PUT", "prices", `{"resource":"gpu","gpu_type":"*","amount_micro_usd_per_hour":1000000}`)
	r.Place(r.create(olga, "nb", "").Run)
	for _, c := range [][2]string{
		{`"daily_budget_micro_usd":3000000,"user_daily_budget_micro_usd":4000000`, "berth workspace set default --daily-budget 25 --user-daily-budget 25"},
		{`"user_daily_budget_micro_usd":null,"ceilings":{"daily_budget_micro_usd":10500000}`, "berth workspace set default --daily-budget 10.50"},
		{`"daily_budget_micro_usd":10500000`, "ask a cluster admin to run berth workspace set default --daily-budget 25"},
	} {
		decode[object](t, r.request("PATCH", "workspaces/default", `{"limits":{`+c[0]+`}}`), 200)
		if fix := decode[model.Instance](t, r.requestAs(olga, "GET", "instances/nb", ""), 200).Price.Fix.String(); fix != c[1] {
			t.Errorf("with %s, the advice is %q", c[0], fix)
		}
	}
}

// Only someone who manages an instance is told how to keep it running.
func TestNoBudgetAdviceForAColleaguesInstance(t *testing.T) {
	r := newRig(t)
	r.now = func() time.Time { return r.At }
	anna := access.Principal{User: "anna", Role: model.RoleMember}
	bob := access.Principal{User: "bob", Role: model.RoleMember}
	r.request("POST", "workspaces/default/members", `{"user":"anna","role":"member"}`)
	r.request("POST", "workspaces/default/members", `{"user":"bob","role":"member"}`)
	r.request("PUT", "prices", `{"resource":"gpu","gpu_type":"*","amount_micro_usd_per_hour":1000000}`)
	nb := r.create(anna, "nb", "")
	r.Place(nb.Run)
	r.request("PATCH", "workspaces/default", `{"limits":{"spending_limit_micro_usd":5000000}}`)

	fixFor := func(caller access.Principal) string {
		return decode[model.Instance](t, r.requestAs(caller, "GET", "instances/"+nb.ID, ""), 200).Price.Fix.Command
	}
	if fixFor(anna) == "" || fixFor(bob) != "" {
		t.Errorf("the owner is advised to run %q, and her colleague %q", fixFor(anna), fixFor(bob))
	}
}
