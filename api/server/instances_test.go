package server

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"berth/api"
	"berth/api/access"
	"berth/model"
	"berth/test/support/tier"
)

func TestInstanceLife(t *testing.T) {
	r := newRig(t)
	made := r.instance("one")
	if made.Status != model.StatusPending || made.Run == "" || made.Owner != admin || made.Resources.GPUCount != 1 {
		t.Fatalf("made %+v", made)
	}
	run := decode[model.Run](t, r.request("GET", "runs/"+made.Run, ""), 200)
	if run.Spec.ImageDigest != digest {
		t.Errorf("the image isn't pinned: %+v", run.Spec)
	}
	r.Place(made.Run)
	r.SetPhase(made.Run, model.PhaseRunning, "started")
	got := decode[model.Instance](t, r.request("GET", "instances/one", ""), 200)
	if got.Status != model.StatusRunning {
		t.Fatalf("got %+v", got)
	}
	byID := r.request("GET", "instances/"+got.ID, "")
	if diff := cmp.Diff(got, decode[model.Instance](t, byID, 200)); diff != "" {
		t.Error(diff)
	}
	if byID.Header.Get("ETag") != fmt.Sprintf("%q", fmt.Sprint(got.ModifyIndex)) || byID.Header.Get("X-Berth-Index") == "" {
		t.Errorf("headers %v", byID.Header)
	}

	again := decode[model.Instance](t, r.request("POST", "instances/one/restart", ""), 200)
	if again.NextRun == "" || again.Status != model.StatusPending {
		t.Errorf("restarted %+v", again)
	}
	stopped := decode[model.Instance](t, r.request("POST", "instances/one/stop", ""), 200)
	if stopped.Desired != model.DesiredStopped || stopped.NextRun != "" {
		t.Errorf("stopped %+v", stopped)
	}
	r.SetPhase(made.Run, model.PhaseStopped, "stopped")
	started := decode[model.Instance](t, r.request("POST", "instances/one/start", ""), 200)
	if started.Run == made.Run || started.Status != model.StatusPending {
		t.Errorf("started %+v", started)
	}
	runs := decode[api.Page[model.Run]](t, r.request("GET", "instances/one/runs", ""), 200)
	if len(runs.Items) != 2 || runs.Items[0].ID != made.Run || runs.Items[1].Replaces != made.Run {
		t.Errorf("runs %+v", runs)
	}

	// A pending run has no container, so the instance is deleted at once.
	gone := decode[model.Instance](t, r.request("DELETE", "instances/one", ""), 200)
	if gone.ID != made.ID || gone.Status != model.StatusDeleted || gone.Desired != model.DesiredDeleted {
		t.Errorf("deleted %+v", gone)
	}
	wantProblem(t, r.request("GET", "instances/"+made.ID, ""), 404, model.CodeNotFound, "berth ps -a")
}

func TestCreateInstance(t *testing.T) {
	r := newRig(t)
	cases := []struct {
		name, body string
		status     int
		code       model.Code
		field      string
		says       string
	}{
		{"unknown field", `{"name":"a","template":{"name":"demo"},"gpus":1}`, 422, model.CodeInvalid, "gpus", "unexpected property"},
		{"unknown nested field", `{"name":"a","template":{"name":"demo"},"resources":{"gpu":1}}`, 422, model.CodeInvalid, "resources.gpu", "unexpected"},
		{"wrong type", `{"name":"a","template":{"name":"demo"},"resources":{"gpu_count":"1"}}`, 422, model.CodeInvalid, "resources.gpu_count", "integer"},
		{"no name", `{"template":{"name":"demo"}}`, 422, model.CodeInvalid, "", "name"},
		{"bad name", `{"name":"A_b","template":{"name":"demo"}}`, 422, model.CodeInvalid, "name", "lowercase letters"},
		{"no template", `{"name":"a","template":{"name":"nope"}}`, 422, model.CodeInvalid, "template.name", "berth template ls"},
		{"unknown variable", `{"name":"a","template":{"name":"demo","variables":{"prot":"1"}}}`, 422, model.CodeInvalid, "template.variables.prot", "available: port"},
		{"missing variable", `{"name":"a","template":{"name":"secretive"}}`, 422, model.CodeInvalid, "template.variables.password", "is required"},
		{"too many GPUs", `{"name":"a","template":{"name":"demo"},"resources":{"gpu_count":65}}`, 422, model.CodeInvalid, "resources.gpu_count", "65"},
		{"unknown workspace", `{"name":"a","workspace":"nope","template":{"name":"demo"}}`, 404, model.CodeNotFound, "", "berth workspace ls"},
		{"no JSON", `{"name":`, 400, model.CodeMalformed, "", "JSON"},
		{"no body", ``, 400, model.CodeMalformed, "", "required"},
		{"no object", `[]`, 422, model.CodeInvalid, "", "object"},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			p := wantProblem(t, r.request("POST", "instances", c.body), c.status, c.code, c.says)
			if _, ok := p.Fields[c.field]; c.field != "" && !ok {
				t.Errorf("fields %v lack %q", p.Fields, c.field)
			}
		})
	}
	if n := len(decode[api.Page[model.Instance]](t, r.request("GET", "instances", ""), 200).Items); n != 0 {
		t.Errorf("%d instances were stored", n)
	}
	r.instance("a")
	wantProblem(t, r.request("POST", "instances", `{"name":"a","template":{"name":"demo"}}`), 409, model.CodeExists, "instance a already exists")
	stopped := decode[model.Instance](t, r.request("POST", "instances", `{"name":"b","template":{"name":"demo"},"start":false}`), 201)
	if stopped.Status != model.StatusStopped || stopped.Run != "" {
		t.Errorf("start: false made %+v", stopped)
	}
}

func TestImageOnNoNode(t *testing.T) {
	r := newRig(t)
	r.request("POST", "templates", `{"name":"other","image":"lost:v1","kind":"interactive"}`)
	p := wantProblem(t, r.request("POST", "instances", `{"name":"a","template":{"name":"other"}}`), 422, model.CodeInvalid,
		"image lost:v1 isn't on any node", "berth image import FILE")
	if p.Fields["template.image"] == "" || strings.Contains(p.Detail, "mean") {
		t.Errorf("%s, fields %v", p.Detail, p.Fields)
	}
	wantProblem(t, r.request("POST", "instances", `{"name":"a","template":{"name":"demo"},"image":"localhost/demo:2"}`),
		422, model.CodeInvalid, ". Did you mean docker.io/library/demo:latest?")
	r.joinWorker(model.NodeImage{Reference: "lost:v1", Digest: digest})
	wantProblem(t, r.request("POST", "instances", `{"name":"a","template":{"name":"other"}}`), 422, model.CodeInvalid, "import it first: berth image import")
}

func TestPullFindsTheImageAgain(t *testing.T) {
	r := newRig(t)
	inst := r.instance("one")
	r.request("POST", "instances/one/stop", "")
	newer := strings.Replace(digest, "1", "2", 1)
	r.Report(model.Report{Images: &[]model.NodeImage{{Reference: "docker.io/library/demo:latest", Digest: newer}}})
	started := decode[model.Instance](t, r.request("POST", "instances/one/start?pull=true", ""), 200)
	if run := r.View().Run(started.Run); run.Spec.ImageDigest != newer {
		t.Errorf("start runs %s, want what the name means now, %s", run.Spec.ImageDigest, newer)
	}
	r.Report(model.Report{Images: &[]model.NodeImage{}})
	if a := r.request("POST", "instances/one/start", ""); a.Status != 200 {
		t.Errorf("start of a started instance: %s", a.Body)
	}
	r.request("POST", "instances/one/stop", "")
	wantProblem(t, r.request("POST", "instances/"+inst.ID+"/start?pull=true", ""), 422, model.CodeInvalid, "berth image import FILE")
}

func TestSecretsStaySealed(t *testing.T) {
	r := newRig(t)
	a := r.request("POST", "instances", `{"name":"s","template":{"name":"secretive","variables":{"password":"hunter2"}}}`)
	inst := decode[model.Instance](t, a, 201)
	if strings.Contains(string(a.Body), "hunter2") {
		t.Errorf("the secret is in the answer: %s", a.Body)
	}
	if got := string(r.View().Instance(inst.ID).Secrets["password"].Ciphertext); got != "HUNTER2" {
		t.Errorf("sealed as %q", got)
	}
	// An error message doesn't contain the secret either.
	a = r.request("POST", "instances", `{"name":"s2","template":{"name":"secretive","variables":{"password":["hunter2"]}}}`)
	if wantProblem(t, a, 422, model.CodeInvalid); strings.Contains(string(a.Body), "hunter2") {
		t.Errorf("the secret is in the refusal: %s", a.Body)
	}
}

func TestInstanceFiltersAndWorkspaces(t *testing.T) {
	r := newRig(t)
	w := decode[model.Workspace](t, r.request("POST", "workspaces", `{"name":"Team A"}`), 201)
	r.instance("one")
	two := r.instance("two")
	r.request("POST", "instances/two/stop", "")
	other := decode[model.Instance](t, r.request("POST", "instances", `{"name":"one","workspace":"team-a","template":{"name":"demo"}}`), 201)
	headed := decode[model.Instance](t, r.request("POST", "instances", `{"name":"three","template":{"name":"demo"}}`, "X-Berth-Workspace", w.ID), 201)
	if other.Workspace != w.ID || headed.Workspace != w.ID {
		t.Errorf("%s and %s aren't in %s", other.Workspace, headed.Workspace, w.ID)
	}
	for query, want := range map[string]string{
		"": "one two", "?status=STOPPED": "two", "?name=one": "one", "?workspace=team-a": "one three",
		"?workspace=" + w.ID + "&name=three": "three", "?workspace=*": "one two one three",
	} {
		a := r.request("GET", "instances"+query, "")
		var names []string
		for _, i := range decode[api.Page[model.Instance]](t, a, 200).Items {
			names = append(names, i.Name)
		}
		if got := strings.Join(names, " "); got != want {
			t.Errorf("%s: %q, want %q", query, got, want)
		}
	}
	if got := decode[model.Instance](t, r.request("GET", "instances/one?workspace=team-a", ""), 200); got.ID != other.ID {
		t.Errorf("one in team-a is %s", got.ID)
	}
	wantProblem(t, r.request("GET", "instances?status=running", ""), 422, model.CodeInvalid, "query.status")
	wantProblem(t, r.request("GET", "instances?state=free", ""), 422, model.CodeInvalid, "query.state", "unknown")
	wantProblem(t, r.request("GET", "instances/three", ""), 404, model.CodeNotFound, "in workspace default")
	if runs := decode[api.Page[model.Run]](t, r.request("GET", "runs?instance="+two.ID+"&phase=stopped", ""), 200); len(runs.Items) != 1 {
		t.Errorf("runs of two: %+v", runs)
	}
	if runs := decode[api.Page[model.Run]](t, r.request("GET", "runs?node=host1", ""), 200); len(runs.Items) != 0 {
		t.Errorf("runs of host1: %+v", runs)
	}
}

func TestOnlyMembersSee(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	inst := r.instance("one")
	outsider := access.Principal{User: "eve", Role: model.RoleMember}
	for _, path := range []string{"instances/" + inst.ID, "runs/" + inst.Run, "workspaces/default", "instances", "instances/one/wait"} {
		wantProblem(t, r.requestAs(outsider, "GET", path, ""), 404, model.CodeNotFound)
	}
	for _, path := range []string{"workspaces", "instances?workspace=*", "runs?workspace=*"} {
		if a := r.requestAs(outsider, "GET", path, ""); a.Header.Get("X-Total-Count") != "0" {
			t.Errorf("%s shows %s", path, a.Body)
		}
	}
	for _, e := range decode[api.Page[model.Event]](t, r.requestAs(outsider, "GET", "events?limit=500", ""), 200).Items {
		if e.Workspace != "" {
			t.Errorf("a stranger sees %+v", e)
		}
	}
	wantProblem(t, r.requestAs(outsider, "DELETE", "instances/"+inst.ID, ""), 404, model.CodeNotFound)
	wantProblem(t, r.requestAs(outsider, "POST", "images", "x", "Content-Type", "application/x-tar"), 404, model.CodeNotFound)
	wantProblem(t, r.requestAs(outsider, "POST", "workspaces", `{}`), 403, model.CodeDenied)
	wantProblem(t, r.requestAs(access.Principal{}, "GET", "workspaces", ""), 401, model.CodeUnauthorized)
}
