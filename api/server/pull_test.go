package server

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"berth/api"
	"berth/api/access"
	"berth/api/apitest"
	"berth/gpu"
	"berth/model"
	"berth/model/oci"
	"berth/state"
)

func (r *rig) putTemplate(tmpl model.Template) {
	r.T.Helper()
	r.As(model.RoleClusterAdmin, admin, &state.PutTemplate{Template: tmpl})
}

func pullEvents(t *testing.T, a testResponse) []model.PullEvent {
	t.Helper()
	if a.Status != 200 || a.Header.Get("Content-Type") != api.TextType {
		t.Fatalf("%d %v %s", a.Status, a.Header, a.Body)
	}
	var events []model.PullEvent
	for lines := json.NewDecoder(bytes.NewReader(a.Body)); lines.More(); {
		var e model.PullEvent
		if err := lines.Decode(&e); err != nil {
			t.Fatal(err)
		}
		events = append(events, e)
	}
	return events
}

// synctest makes the timeouts independent of the machine's speed.
func TestPullImage(t *testing.T) {
	synctest.Test(t, testPullImage)
}

func testPullImage(t *testing.T) {
	r, workspace := newTeamRig(t)
	agent := r.withAgent()
	half := oci.PullProgress{Reference: "ghcr.io/a/b:1", DoneBytes: 5, TotalBytes: 10, Layers: 2, LayersDone: 1}
	var got []model.ImageSource
	newer := "sha256:" + strings.Repeat("2", 64) // a node doesn't pull what was imported on it
	agent.images[0] = model.NodeImage{Reference: half.Reference, Digest: newer, Pulled: true}
	agent.resolve = func(model.ImageSource) (string, error) { return newer, nil }
	agent.pull = func(_ context.Context, source model.ImageSource, progress func(oci.PullProgress)) (model.NodeImage, error) {
		got = append(got, source)
		progress(half)
		progress(half) // within progressInterval, so not sent
		agent.imported()
		return agent.images[0], nil
	}
	r.request("PUT", "registries/ghcr.io", `{"username":"alice","password":"hunter2"}`)
	events := pullEvents(t, r.request("POST", "images/pull", `{"reference":"ghcr.io/a/b:1","nodes":["host1"]}`))
	if diff := cmp.Diff([]model.PullEvent{{Progress: &half}, {Image: &agent.images[0]}}, events); diff != "" {
		t.Error(diff)
	}
	agent.images[0].Reference = "other.io/a/b:1"
	pullEvents(t, r.request("POST", "images/pull", `{"reference":"other.io/a/b:1"}`))
	if l := got[0].Login; l == nil || l.Host != "ghcr.io" || l.Username != "alice" || l.Password.Reveal() != "hunter2" {
		t.Errorf("login %+v", l)
	}
	if got[1].Login != nil {
		t.Errorf("another registry got the login %+v", got[1].Login)
	}
	pullEvents(t, r.requestAs(as("eve"), "POST", "images/pull", `{"reference":"other.io/a/b:1"}`))
	if got[1].Workspace != "" || got[2].Workspace != workspace {
		t.Errorf("a cluster admin has the limits of %q, a member those of %q, want %q", got[1].Workspace, got[2].Workspace, workspace)
	}

	wrong := model.Errorf(model.CodeDenied, "registry ghcr.io refuses alice")
	agent.pull = func(_ context.Context, _ model.ImageSource, progress func(oci.PullProgress)) (model.NodeImage, error) {
		progress(half)
		return model.NodeImage{}, wrong
	}
	events = pullEvents(t, r.request("POST", "images/pull", `{"reference":"ghcr.io/a/b:1"}`))
	if last := events[len(events)-1]; last.Error == nil || last.Error.Code != wrong.Code || last.Error.Message != wrong.Message {
		t.Errorf("events %+v", events)
	}
	// An error before the first line is an ordinary problem.
	agent.resolve = func(model.ImageSource) (string, error) { return "", wrong }
	wantProblem(t, r.request("POST", "images/pull", `{"reference":"ghcr.io/a/c:1"}`), 403, model.CodeDenied, "refuses alice")
	wantProblem(t, r.request("POST", "images/pull", `{}`), 422, model.CodeInvalid, "reference")
	wantProblem(t, r.request("POST", "images/pull", `{"reference":"x","nodes":["host2"]}`), 404, model.CodeNotFound)
	wantProblem(t, r.requestAs(as("stranger"), "POST", "images/pull", `{"reference":"x"}`), 404, model.CodeNotFound)
}

// TestPullToNodes checks that nodes get an image with a pass for copies from other nodes, and that nobody can
// get the image that another member has imported.
func TestPullToNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, workspace := newTeamRig(t)
		agent := r.withAgent()
		newer := "sha256:" + strings.Repeat("2", 64)
		agent.images[0] = model.NodeImage{Reference: "ghcr.io/a/b:1", Digest: newer, Pulled: true}
		agent.resolve = func(model.ImageSource) (string, error) { return newer, nil }
		var got model.ImageSource
		agent.pull = func(_ context.Context, source model.ImageSource, progress func(oci.PullProgress)) (model.NodeImage, error) {
			got = source
			progress(oci.PullProgress{DoneBytes: 1})
			agent.imported()
			return agent.images[0], nil
		}
		const body = `{"reference":"ghcr.io/a/b:1"}`
		for who, answer := range map[string]func() testResponse{
			admin: func() testResponse { return r.request("POST", "images/pull", body) },
			"eve": func() testResponse { return r.requestAs(as("eve"), "POST", "images/pull", body) },
		} {
			answer := answer()
			var events []model.NodePullEvent
			for lines := json.NewDecoder(bytes.NewReader(answer.Body)); lines.More(); {
				var e model.NodePullEvent
				if err := lines.Decode(&e); err != nil {
					t.Fatal(err)
				}
				events = append(events, e)
			}
			if len(events) != 2 || events[0].Progress == nil || events[1].Image == nil || events[1].Node != "host1" {
				t.Errorf("%s: %d, events %s", who, answer.Status, answer.Body)
			}
			if isAdmin := who == admin; got.Digest != newer || got.Pass == nil || got.StaysUntilUsed != isAdmin || (got.Workspace == workspace) == isAdmin {
				t.Errorf("%s: the node gets %+v", who, got)
			}
		}
		wantProblem(t, r.requestAs(as("stranger"), "POST", "images/pull", `{"reference":"x"}`), 404, model.CodeNotFound)
		wantProblem(t, r.request("POST", "images/pull", `{"reference":"x","nodes":["host2"]}`), 404, model.CodeNotFound)
		agent.resolve = nil
		wantProblem(t, r.request("POST", "images/pull", `{"reference":"x"}`), 404, model.CodeNotFound, "no such image")
		lost := "sha256:" + strings.Repeat("3", 64)
		r.As(model.RoleClusterAdmin, admin, &state.SetImageNames{Images: []state.NamedImage{{Reference: "lost:1", Digest: lost}}})
		agent.resolve = func(model.ImageSource) (string, error) { return lost, nil }
		wantProblem(t, r.request("POST", "images/pull", `{"reference":"lost:1"}`), 409, model.CodeConflict, "isn't on any reachable node")
		r.request("POST", "nodes/host1/cordon", "")
		agent.resolve = func(model.ImageSource) (string, error) { return newer, nil }
		wantProblem(t, r.request("POST", "images/pull", body), 409, model.CodeConflict, "no schedulable nodes")
	})
}

// For an image on no node, the registry is asked for the digest.
func TestPinByRegistry(t *testing.T) {
	r := newRig(t)
	agent := r.withAgent()
	newer := "sha256:" + strings.Repeat("2", 64)
	var asked []model.ImageSource
	answer, failure := newer, error(nil)
	agent.resolve = func(source model.ImageSource) (string, error) {
		asked = append(asked, source)
		return answer, failure
	}
	r.request("PUT", "registries/registry.lab:5000", `{"username":"alice","password":"hunter2"}`)
	r.putTemplate(model.Template{Name: "far", Spec: model.Spec{Image: "registry.lab:5000/train:v1"}, Kind: model.KindInteractive})
	inst := decode[model.Instance](t, r.request("POST", "instances", `{"name":"far","template":{"name":"far"}}`), 201)
	if run := r.View().Run(inst.Run); run.Spec.ImageDigest != newer {
		t.Errorf("pinned %s", run.Spec.ImageDigest)
	}
	if len(asked) != 1 || asked[0].Reference != "registry.lab:5000/train:v1" || asked[0].Login == nil || asked[0].Login.Password.Reveal() != "hunter2" {
		t.Errorf("asked for %+v", asked)
	}
	r.instance("near") // a node has this image, so no registry is asked
	r.request("POST", "instances/far/stop", "")
	answer = "sha256:" + strings.Repeat("3", 64)
	again := decode[model.Instance](t, r.request("POST", "instances/far/start?pull=true", ""), 200)
	if run := r.View().Run(again.Run); run.Spec.ImageDigest != answer || len(asked) != 2 {
		t.Errorf("started with %s after %d questions", run.Spec.ImageDigest, len(asked))
	}
	// A start without pull doesn't ask the registry.
	r.request("POST", "instances/far/stop", "")
	decode[model.Instance](t, r.request("POST", "instances/far/start", ""), 200)
	if len(asked) != 2 {
		t.Errorf("%d questions", len(asked))
	}
	r.Report(model.Report{Images: &[]model.NodeImage{}})
	for _, err := range []error{model.Errorf(model.CodeUnavailable, "it can't be reached"), errors.New("it can't be reached"), nil} {
		answer, failure = "", err
		says := "it can't be reached"
		if err == nil {
			says = "no digest for image registry.lab:5000/train:v1"
		}
		p := wantProblem(t, r.request("POST", "instances", `{"name":"x","template":{"name":"far"}}`), 422, model.CodeInvalid, says)
		if p.Fields["template.image"] == "" {
			t.Errorf("fields %v", p.Fields)
		}
	}
}

func TestPullProgressShows(t *testing.T) {
	r := newRig(t)
	agent := r.withAgent()
	inst := r.instance("one")
	r.Place(inst.Run)
	r.SetPhase(inst.Run, model.PhasePulling, "pulling_image")
	index := r.View().Index()
	for _, c := range []struct {
		p       oci.PullProgress
		want    string
		percent int
	}{
		{oci.PullProgress{Reference: "demo", DoneBytes: 43 << 20, TotalBytes: 100 << 20, Layers: 5, LayersDone: 2},
			"43% of demo (43 MiB of 100 MiB, 2/5 layers)", 43},
		{oci.PullProgress{Reference: "demo"}, "0% of demo (size not known yet)", 0},
		{oci.PullProgress{Reference: "demo", DoneBytes: 5, TotalBytes: 5, Unpacking: true}, "100% of demo (unpacking)", 100},
	} {
		agent.pulling = map[string]oci.PullProgress{inst.Run: c.p}
		got := decode[model.Instance](t, r.request("GET", "instances/one", ""), 200)
		list := decode[api.Page[model.Instance]](t, r.request("GET", "instances", ""), 200)
		waited := decode[model.Instance](t, r.request("GET", "instances/one/wait?timeout=0s", ""), 200)
		why := decode[model.Explanation](t, r.request("GET", "instances/one/explain", ""), 200)
		if percent := list.Items[0].LatestRun.PullPercent; percent == nil || *percent != c.percent {
			t.Errorf("%s: %v %%, want %d", c.want, percent, c.percent)
		}
		for _, message := range []string{got.Message, list.Items[0].Message, waited.Message, why.Message} {
			if message != c.want || got.Reason != "pulling_image" {
				t.Errorf("%s: %q, want %q", got.Reason, message, c.want)
			}
		}
	}
	if r.View().Index() != index || r.View().Instance(inst.ID).Message != "said the node" {
		t.Error("progress is in the state")
	}
	r.SetPhase(inst.Run, model.PhaseRunning, "running")
	if got := decode[model.Instance](t, r.request("GET", "instances/one", ""), 200); got.Message != "said the node" {
		t.Errorf("a running one: %q", got.Message)
	}
}

// maxPullTime is the time after which a request asks no more nodes about image pulls.
const maxPullTime = 2 * time.Second

// hangingAgent answers questions about image pulls after a timeout.
type hangingAgent struct{ *testAgent }

func (hangingAgent) Pulling(string) (oci.PullProgress, bool) {
	time.Sleep(maxPullTime)
	return oci.PullProgress{}, false
}

// TestPullsOnAHangingNode checks that a list doesn't wait for each pull on a node that hangs.
func TestPullsOnAHangingNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.Agent = hangingAgent{r.withAgent()}
		for _, name := range []string{"one", "two", "three"} {
			inst := decode[model.Instance](t, r.request("POST", "instances", `{"name":"`+name+`","template":{"name":"demo"},"resources":{"gpu_count":0}}`), 201)
			r.Place(inst.Run)
			r.SetPhase(inst.Run, model.PhasePulling, "pulling_image")
		}
		start := time.Now()
		list := decode[api.Page[model.Instance]](t, r.request("GET", "instances", ""), 200)
		if elapsed := time.Since(start); len(list.Items) != 3 || elapsed != maxPullTime {
			t.Errorf("a list of %d instances took %s", len(list.Items), elapsed)
		}
	})
}

func TestRegistries(t *testing.T) {
	r := newRig(t)
	a := r.request("PUT", "registries/GHCR.io", `{"username":"alice","password":"hunter2"}`)
	if x := decode[model.Registry](t, a, 200); x.Host != "ghcr.io" || x.Username != "alice" {
		t.Errorf("%+v", x)
	}
	if got := string(r.View().Registry("ghcr.io").Password.Ciphertext); got != "HUNTER2" {
		t.Errorf("sealed as %q", got)
	}
	for _, path := range []string{"registries", "registries/ghcr.io"} {
		got := r.request("GET", path, "")
		if got.Status != 200 || strings.Contains(strings.ToLower(string(got.Body)+string(a.Body)), "hunter2") {
			t.Errorf("%s: %d %s", path, got.Status, got.Body)
		}
	}
	wantProblem(t, r.request("PUT", "registries/ghcr.io", `{"username":"alice"}`), 422, model.CodeInvalid, "password")
	wantProblem(t, r.request("PUT", "registries/ghcr.io", `{"username":"alice","password":""}`), 422, model.CodeInvalid, "password")
	wantProblem(t, r.request("PUT", "registries/no%20host", `{"username":"a","password":"b"}`), 422, model.CodeInvalid, "host")
	eve := access.Principal{User: "eve", Role: model.RoleMember}
	wantProblem(t, r.requestAs(eve, "GET", "registries", ""), 403, model.CodeDenied)
	wantProblem(t, r.requestAs(eve, "GET", "registries/ghcr.io", ""), 403, model.CodeDenied)
	wantProblem(t, r.requestAs(eve, "PUT", "registries/ghcr.io", `{"username":"a","password":"b"}`), 403, model.CodeDenied)
	if a := r.request("DELETE", "registries/ghcr.io", ""); a.Status != 204 {
		t.Errorf("%d %s", a.Status, a.Body)
	}
	wantProblem(t, r.request("GET", "registries/ghcr.io", ""), 404, model.CodeNotFound)
	wantProblem(t, r.request("DELETE", "registries/ghcr.io", ""), 404, model.CodeNotFound)
}

func TestMetrics(t *testing.T) {
	r := newRig(t)
	wantProblem(t, r.request("GET", "devices/metrics?node=host1", ""), 503, model.CodeUnavailable)
	if got := decode[api.Page[gpu.Sample]](t, r.request("GET", "devices/metrics", ""), 200); len(got.Items) != 0 {
		t.Errorf("%+v", got)
	}
	r.joinWorker()
	r.As(model.RoleNode, workerID, &state.Report{Report: model.Report{Node: workerID, Stamp: model.BootTimestamp{BootID: "b", BoottimeMS: 2},
		Devices: &gpu.Inventory{Source: "simulated", Devices: []gpu.Info{{UUID: "GPU-of-another-node", Type: "A100", NUMANode: -1}}}}})
	agent := r.withAgent()
	agent.samples = func(context.Context) ([]gpu.Sample, error) {
		return []gpu.Sample{{UUID: "GPU-of-another-node"}, {UUID: apitest.GPUUUID, Values: map[gpu.Quantity]float64{gpu.Temperature: 41}}}, nil
	}
	for _, query := range []string{"", "?node=host1"} {
		got := decode[api.Page[gpu.Sample]](t, r.request("GET", "devices/metrics"+query, ""), 200)
		if len(got.Items) != 1 || got.Items[0].UUID != apitest.GPUUUID || got.Items[0].Values[gpu.Temperature] != 41 {
			t.Errorf("%s: %+v", query, got.Items)
		}
	}
	wantProblem(t, r.request("GET", "devices/metrics?node=none", ""), 404, model.CodeNotFound)
}
