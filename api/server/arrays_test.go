package server

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"berth/api"
	"berth/model"
	"berth/model/jobmetrics"
	"berth/model/process"
	"berth/runtime/archive"
	"berth/runtime/metricsfile"
	"berth/state"
	"berth/test/support/tier"
)

// TestArrayOfOtherMember sends requests about anna's array as eve: about the array, a task in the queue, a cancelled
// task, and a task that has no row yet.
func TestArrayOfOtherMember(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	anna, eve := r.twoMembers()
	const body = `{"name":"s","kind":"job","template":{"name":"demo"},"job_array":{"indexes":"0-11%2","sweep":[{"name":"data","values":["patients"]}]}}`
	array := decode[model.Instance](t, r.requestAs(anna, "POST", "instances", body), 201)
	decode[model.Instance](t, r.requestAs(anna, "POST", "instances/s_0/stop", ""), 200)
	for _, name := range []string{"anna%2Fs", "anna%2Fs_0", "anna%2Fs_1", "anna%2Fs_11"} {
		for _, request := range []string{"GET %s/logs", "GET %s/access", "GET %s/metrics",
			"GET %s/results", "GET %s/files?path=/", "POST %s/start", "POST %s/stop", "POST %s/restart", "DELETE %s"} {
			method, path, _ := strings.Cut(fmt.Sprintf(request, name), " ")
			wantProblem(t, r.requestAs(eve, method, "instances/"+path, ""), 403, model.CodeDenied, "belongs to anna")
		}
		wantProblem(t, r.requestAs(eve, "POST", "instances/"+name+"/again", "{}"), 403, model.CodeDenied, "belongs to anna")
		for _, path := range []string{"instances/" + name, "instances/" + name + "/runs", "instances/" + name + "/explain",
			"instances/" + name + "/source", "instances?array=anna%2Fs", "instances?array=*", "runs", "events"} {
			if a := r.requestAs(eve, "GET", path, ""); a.Status != 200 || strings.Contains(string(a.Body), "patients") {
				t.Errorf("GET %s shows another member: %d %s", path, a.Status, a.Body)
			}
		}
	}

	page := decode[api.Page[model.Instance]](t, r.requestAs(anna, "GET", "instances?array=s&limit=10", ""), 200)
	rest := decode[api.Page[model.Instance]](t, r.requestAs(anna, "GET", "instances?array=s&cursor="+page.NextCursor, ""), 200).Items
	if len(rest) != 2 || rest[0].Name != "s_10" || rest[0].Array != array.ID || rest[0].Values["data"] != "patients" {
		t.Errorf("the second page of the members is %+v", rest)
	}
	if all := decode[api.Page[model.Instance]](t, r.requestAs(anna, "GET", "instances", ""), 200).Items; len(all) != 1 {
		t.Errorf("the list has %d rows", len(all))
	}
	read := r.requestAs(anna, "GET", "instances/s", "")
	changed := strings.Replace(string(read.Body), "{", `{"budget_micro_usd":5,`, 1)
	if got := decode[model.Instance](t, r.requestAs(anna, "PATCH", "instances/s", changed), 200); got.Budget == nil || *got.Budget != 5 {
		t.Errorf("an answer that is sent back with a budget gives %+v", got)
	}
}

// TestMetricsOfAnArray checks that a node is asked in batches, that it can't speak for other runs, and that a node that
// doesn't answer is named.
func TestMetricsOfAnArray(t *testing.T) {
	r := newRig(t)
	agent := r.withAgent()
	decode[model.Instance](t, r.request("POST", "instances",
		`{"name":"s","kind":"job","template":{"name":"demo"},"resources":{"gpu_count":0},"job_array":{"indexes":"0-39"}}`), 201)
	for i := range jobmetrics.MaxRuns + 1 {
		run := decode[model.Instance](t, r.request("GET", fmt.Sprint("instances/s_", i), ""), 200).Run
		r.Place(run)
		r.SetPhase(run, model.PhaseStarting, "starting")
		r.SetPhase(run, model.PhaseSucceeded, model.ReasonExited)
	}
	var batches []int
	agent.metrics = func(request jobmetrics.Request) ([]jobmetrics.Summary, error) {
		batches = append(batches, len(request.Runs))
		summaries := []jobmetrics.Summary{{Run: "of another node", Problem: "forged"}}
		for _, run := range request.Runs {
			s := metricsfile.Parse([]byte(`{"loss": [2, 1], "accuracy": [0, 1]}`)).WithCurve(request.Curve)
			s.Run = run
			summaries = append(summaries, s)
		}
		return summaries, nil
	}
	reports := decode[api.Page[jobmetrics.Report]](t, r.request("GET", "instances/s/metrics?curve=loss", ""), 200).Items
	if len(reports) != jobmetrics.MaxRuns+1 || !slices.Equal(batches, []int{jobmetrics.MaxRuns, 1}) {
		t.Fatalf("%d reports from requests for %v runs", len(reports), batches)
	}
	for i, report := range reports {
		if report.Name != fmt.Sprint("s_", i) || report.Problem != "" || report.Metrics[0].Curve == nil || report.Metrics[1].Curve != nil {
			t.Errorf("report %d is %+v", i, report)
		}
	}
	wantProblem(t, r.request("GET", "instances/s/metrics?curve=*", ""), 422, model.CodeInvalid, "a single metric")
	agent.metrics = func(jobmetrics.Request) ([]jobmetrics.Summary, error) { return nil, errors.New("no answer") }
	for _, report := range decode[api.Page[jobmetrics.Report]](t, r.request("GET", "instances/s/metrics", ""), 200).Items {
		if !strings.Contains(report.Problem, "isn't responding") {
			t.Errorf("the report of a silent node is %+v", report)
		}
	}
}

// TestJobAgain submits jobs again: with the code that the first run has unpacked, as a single task, and after a hand-over.
func TestJobAgain(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	r.withAgent()
	anna, _ := r.twoMembers()
	r.putTemplate(model.Template{Name: "batch", Kind: model.KindJob,
		Spec: model.Spec{Image: "demo", VolumePath: "/data"}, Variables: []model.Variable{{Name: "token", Type: model.VarSecret}}})
	code := decode[model.Upload](t, r.requestAs(anna, "POST", "uploads", "\x1f\x8barchive", "Content-Type", "application/octet-stream"), 201)
	job := decode[model.Instance](t, r.requestAs(anna, "POST", "instances", fmt.Sprintf(
		`{"name":"train","template":{"name":"batch","variables":{"token":"t"}},`+
			`"command":["echo","{lr}"],"upload":{"id":%q,"size_bytes":9,"node":%q}}`,
		code.ID, code.Node)), 201)
	r.Place(job.Run)
	r.SetPhase(job.Run, model.PhaseRunning, "running")
	r.SetPhase(job.Run, model.PhaseSucceeded, model.ReasonExited)
	again := func(of, body, wantName string, wantCommand ...string) *model.Instance {
		t.Helper()
		id := decode[model.Instance](t, r.requestAs(anna, "POST", "instances/"+of+"/again", body), 201).ID
		inst := r.View().Instance(id)
		if inst.Name != wantName || !slices.Equal(inst.Spec.Command, wantCommand) || inst.Spec.Upload == nil || *inst.Spec.Upload != code || len(inst.Secrets) != 1 {
			t.Errorf("%s again with %s is %+v", of, body, inst)
		}
		return inst
	}
	if got := again("train", `{"command":["true"],"resources":{"memory_mib":777}}`,
		"train-2", "true").Resources; got.MemoryMiB != 777 || got.CPUMilli != job.Resources.CPUMilli {
		t.Errorf("the resources are %+v", got)
	}
	again("train-2", `{"command":["echo","{lr}"],"job_array":{"sweep":[{"name":"lr","values":["1","2"]}]}}`, "train-3", "echo", "{lr}")
	if array := again("train-3", `{}`, "train-4", "echo", "{lr}").JobArray; array == nil || array.Counts.Total != 2 {
		t.Errorf("the copy of an array has %+v", array)
	}
	again("train-3_1", `{}`, "train-3-1", "echo", "2")
	wantProblem(t, r.request("POST", "instances/train/again", "{}"), 403, model.CodeDenied, "only anna can")

	given := r.As(model.RoleClusterAdmin, "root", &state.TransferInstance{ID: job.ID, To: "eve"}).Object
	wantProblem(t, r.request("POST", "instances/"+given+"/again", "{}"), 409, model.CodeConflict, "uploaded by the previous owner")
}

// TestWhatAgainLeavesBehind checks the settings that belong to the old job, or to the rights with which it was submitted.
func TestWhatAgainLeavesBehind(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	anna, _ := r.twoMembers()
	r.putTemplate(model.Template{Name: "batch", Kind: model.KindJob, Variables: []model.Variable{{Name: "key", Type: model.VarString}},
		Spec: model.Spec{Image: "demo", Env: []process.EnvVar{{Name: "BERTH_SSH_KEY", Value: "${key}"}}}})
	submit := func(name, fields string) {
		t.Helper()
		decode[model.Instance](t, r.requestAs(anna, "POST", "instances", `{"name":"`+name+`","template":{"name":"batch"},`+fields+`}`), 201)
	}
	again := func(of, body string) *model.Instance {
		t.Helper()
		id := decode[model.Instance](t, r.requestAs(anna, "POST", "instances/"+of+"/again", body), 201).ID
		return r.View().Instance(id)
	}

	// The job of an admin would give the admin's secret of this name to anna's code.
	r.request("PUT", "workspaces/default/secrets/HF_TOKEN", `{"value":"of the admin"}`)
	r.requestAs(anna, "PUT", "workspaces/default/secrets/HF_TOKEN", `{"value":"of anna"}`)
	submit("bait", `"secrets":[{"name":"HF_TOKEN"}]`)
	if answer := r.request("POST", "instances/bait/again", "{}"); answer.Status != 403 {
		t.Errorf("an admin submits a member's job with secrets again: %d", answer.Status)
	}
	decode[model.Instance](t, r.request("PATCH", "instances/bait", `{"priority":5}`), 200)
	if got := again("bait", "{}"); got.Priority != 0 || len(got.Spec.Secrets) != 1 {
		t.Errorf("the copy of a job with a granted priority is %+v", got)
	}

	submit("gang", `"gang_size":2,"launcher":true,"env":[{"name":"WORLD_SIZE","value":"16"}]`)
	first := again("gang-1", "{}")
	if !first.HasLauncher {
		t.Error("the new gang has no launcher")
	}
	wantProblem(t, r.request("POST", "instances", `{"name":"alone","template":{"name":"job"},"launcher":true}`),
		422, model.CodeInvalid, "only applies to gangs")
	for rank := range 2 {
		task, env := r.View().InstanceByName(first.Workspace, fmt.Sprint("gang-again-", rank)), map[string]string{}
		for _, v := range task.Spec.Env {
			env[v.Name] = v.Value
		}
		if want := fmt.Sprint(rank); env["RANK"] != want || env["BERTH_RANK"] != want || env["BERTH_GROUP"] != first.ID || env["WORLD_SIZE"] != "16" {
			t.Errorf("member %d of the new gang has %v", rank, env)
		}
	}

	submit("grid", `"job_array":{"indexes":"0-1"}`)
	again("grid", `{"job_array":{"indexes":"5-6"}}`)
	wantProblem(t, r.requestAs(anna, "POST", "instances/grid_1/again", `{"job_array":{"indexes":"5-6"}}`), 422, model.CodeInvalid, "specify the array")
	wantProblem(t, r.requestAs(anna, "PATCH", "instances/grid", `{"web_users":["eve"]}`), 422, model.CodeInvalid, "is an array")

	stolen := r.key(`{"name":"stolen","user":"anna"}`)
	decode[model.Instance](t, r.requestWithoutPrincipal("POST", api.BasePath+"/instances",
		`{"name":"door","template":{"name":"batch","variables":{"key":"ssh-ed25519 thief"}}}`,
		"Authorization", "Bearer "+stolen.Secret), 201)
	if keys, _ := again("door", "{}").Spec.SplitSSHKeys(); len(keys) != 1 {
		t.Errorf("the copy of a job with a valid SSH key has the keys %q", keys)
	}
	r.As(model.RoleClusterAdmin, admin, &state.RevokeKey{ID: stolen.ID})
	if keys, _ := again("door", "{}").Spec.SplitSSHKeys(); len(keys) != 0 {
		t.Errorf("the copy of a job makes the revoked keys %q valid again", keys)
	}
}

// endFirstTask creates the array s and lets its first task succeed with a disk. The result is the id of the run.
func (r *rig) endFirstTask(t *testing.T) string {
	r.putTemplate(model.Template{Name: "batch", Kind: model.KindJob, Spec: model.Spec{Image: "demo", VolumePath: "/data"}})
	decode[model.Instance](t, r.request("POST", "instances", `{"name":"s","template":{"name":"batch"},"job_array":{"indexes":"0-1"}}`), 201)
	run := decode[model.Instance](t, r.request("GET", "instances/s_0", ""), 200).Run
	r.Place(run)
	r.SetPhase(run, model.PhaseStarting, "starting")
	r.Report(model.Report{Volumes: []model.VolumeReport{{ID: r.View().Run(run).Volume, OnDisk: true}}})
	r.SetPhase(run, model.PhaseSucceeded, model.ReasonExited)
	return run
}

// Clients skip a task if the answer is not_found. A node that misses the image or the run must not cause that answer,
// because the user would delete the array with results that were never copied.
func TestUnreadableResultsAreReported(t *testing.T) {
	r := newRig(t)
	r.withAgent().copyFrom = func(string, io.Writer) error {
		return model.Errorf(model.CodeNotFound, "image demo doesn't exist")
	}
	wantProblem(t, r.request("GET", "runs/"+r.endFirstTask(t)+"/results", ""), 409, model.CodeConflict, "image demo doesn't exist")
	if got := string(r.request("GET", "instances/s/results", "").Body); !strings.Contains(got, "problems.txt") || !strings.Contains(got, "s_0: ") {
		t.Errorf("the archive is %s", strings.ReplaceAll(got, "\x00", ""))
	}
}

// TestResultsWithoutASummary gets the results of an array whose node has deleted the logs, and with them the summaries.
func TestResultsWithoutASummary(t *testing.T) {
	r := newRig(t)
	r.withAgent().copyFrom = func(_ string, w io.Writer) error {
		files := archive.NewBundle(w, "results")
		return errors.Join(files.AddFile("model.pt", nil), files.Close())
	}
	r.endFirstTask(t)
	if got := string(r.request("GET", "instances/s/results", "").Body); !strings.Contains(got, "s-results/0/model.pt") || strings.Contains(got, "problems.txt") {
		t.Errorf("the archive is %s", strings.ReplaceAll(got, "\x00", ""))
	}
}
