package server

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"berth/api"
	"berth/api/access"
	"berth/gpu"
	"berth/model"
)

func TestWorkspaces(t *testing.T) {
	r := newRig(t)
	w := decode[model.Workspace](t, r.request("POST", "workspaces", `{"name":"Team A","settings":{"x":1}}`), 201)
	if w.Slug != "team-a" || w.Plan != model.PlanScale || *w.Name != "Team A" || string(w.Settings) != `{"x":1}` {
		t.Fatalf("made %+v", w)
	}
	wantProblem(t, r.request("POST", "workspaces", `{"slug":"team-a"}`), 409, model.CodeExists)
	wantProblem(t, r.request("POST", "workspaces", `{"plan":"gold"}`), 422, model.CodeInvalid, "plan")
	wantProblem(t, r.request("POST", "workspaces", `{"data_retention":{"unit":"days","value":3651}}`), 422, model.CodeInvalid, "1 to 3650 days")

	patch := func(body string, header ...string) testResponse {
		return r.request("PATCH", "workspaces/team-a", body, header...)
	}
	got := decode[model.Workspace](t, patch(`{"description":"d","limits":{"max_concurrent_runs":4}}`), 200)
	if *got.Name != "Team A" || *got.Description != "d" || *got.Limits.MaxConcurrentRuns != 4 {
		t.Errorf("absent name: %+v", got)
	}
	if got = decode[model.Workspace](t, patch(`{"name":null}`), 200); got.Name != nil || *got.Description != "d" {
		t.Errorf("null name: %+v", got)
	}
	if got = decode[model.Workspace](t, patch(`{"name":"B"}`), 200); *got.Name != "B" || got.Slug != "team-a" {
		t.Errorf("name B: %+v", got)
	}
	p := wantProblem(t, patch(`{"name":7}`), 422, model.CodeInvalid)
	if p.Fields["name"] == "" {
		t.Errorf("fields %v", p.Fields)
	}
	wantProblem(t, patch(`{"id":"b"}`), 422, model.CodeInvalid, "id: can't be changed")
	wantProblem(t, patch(`{"slug":"default"}`), 409, model.CodeExists)
	if got = decode[model.Workspace](t, patch(`{"slug":"team-b"}`), 200); got.Slug != "team-b" {
		t.Errorf("slug %+v", got)
	}
	decode[model.Workspace](t, r.request("PATCH", "workspaces/team-b", `{"slug":"team-a"}`), 200)

	archived := decode[model.Workspace](t, r.request("POST", "workspaces/team-a/archive", ""), 200)
	if !archived.IsArchived() {
		t.Errorf("archived %+v", archived)
	}
	wantProblem(t, r.request("POST", "instances", `{"name":"a","workspace":"team-a","template":{"name":"demo"}}`), 409, model.CodeWorkspaceArchived)
	wantProblem(t, r.request("POST", "workspaces/default/archive", ""), 409, model.CodeConflict)
	if all := decode[api.Page[model.Workspace]](t, r.request("GET", "workspaces", ""), 200); len(all.Items) != 2 || all.Items[1].ID != w.ID {
		t.Errorf("all %+v", all)
	}
}

func TestIfMatch(t *testing.T) {
	r := newRig(t)
	tag := r.request("GET", "workspaces/default", "").Header.Get("ETag")
	patch := func(tag string) testResponse {
		return r.request("PATCH", "workspaces/default", `{"description":"d"}`, "If-Match", tag)
	}
	changed := patch(tag)
	decode[model.Workspace](t, changed, 200)
	wantProblem(t, patch(tag), 412, model.CodeVersionMismatch, "read it again")
	decode[model.Workspace](t, patch(changed.Header.Get("ETag")), 200)
	decode[model.Workspace](t, patch("*"), 200)
	for _, other := range []string{`"x"`, `"0"`, `""`, `"1", "2"`, `W/"1"`, `"1-gzip"`, strings.Repeat(`"1",`, 64)} {
		wantProblem(t, patch(other), 412, model.CodeVersionMismatch, "If-Match")
	}
	for _, bad := range []string{``, `x`, `"1`, `"1" "2"`, `*, "1"`, strings.Repeat(`"1",`, 65)} {
		wantProblem(t, patch(bad), 400, model.CodeMalformed, "If-Match")
	}
	// nginx makes the ETag of a compressed response weak; Apache and Caddy add a suffix.
	for _, form := range []string{`N`, `W/"N"`, `"N-gzip"`, `W/"N-zstd"`, `"1", "a,b" ,"N"`} {
		index := strings.Trim(r.request("GET", "workspaces/default", "").Header.Get("ETag"), `"`)
		decode[model.Workspace](t, patch(strings.ReplaceAll(form, "N", index)), 200)
	}
	wantProblem(t, r.request("GET", "workspaces/default", "", "If-Match", tag), 412, model.CodeVersionMismatch)

	put := func(header string) testResponse {
		return r.request("PUT", "templates/new", `{"name":"new","image":"demo"}`, header, "*")
	}
	wantProblem(t, put("If-Match"), 412, model.CodeVersionMismatch, "doesn't exist")
	decode[model.Template](t, put("If-None-Match"), 200)
	wantProblem(t, put("If-None-Match"), 412, model.CodeVersionMismatch, "exists")
	decode[model.Template](t, put("If-Match"), 200)
}

func TestTemplates(t *testing.T) {
	r := newRig(t)
	const body = `{"name":"mine","image":"demo","kind":"job","variables":[{"name":"x","type":"int"}],"command":["run","${x}"]}`
	made := decode[model.Template](t, r.request("POST", "templates", body), 201)
	if made.CreatedAt.IsZero() || made.BuiltIn {
		t.Errorf("made %+v", made)
	}
	decode[model.Template](t, r.request("POST", "templates", body), 201) // the same template again
	wantProblem(t, r.request("POST", "templates", strings.Replace(body, "job", "interactive", 1)), 409, model.CodeExists, "PUT")
	put := decode[model.Template](t, r.request("PUT", "templates/mine", `{"image":"demo","kind":"interactive"}`), 200)
	if put.Name != "mine" || put.Kind != model.KindInteractive || len(put.Variables) != 0 {
		t.Errorf("put %+v", put)
	}
	put = decode[model.Template](t, r.request("PUT", "templates/mine", `{"image":"demo"}`), 200)
	if put.Kind != model.KindInteractive || put.Stoppable != nil || put.StopGrace != nil {
		t.Errorf("what is absent: %+v", put)
	}
	put = decode[model.Template](t, r.request("PUT", "templates/mine", `{"image":"demo","stoppable":false,"stop_grace_seconds":0}`), 200)
	if put.Stoppable == nil || *put.Stoppable || put.StopGrace == nil || *put.StopGrace != 0 {
		t.Errorf("what is there: %+v", put)
	}
	wantProblem(t, r.request("PUT", "templates/mine", `{"image":"demo","kind":"service"}`), 422, model.CodeInvalid, "kind")
	wantProblem(t, r.request("PUT", "templates/mine", `{"image":"demo","imgae":"demo"}`), 422, model.CodeInvalid, "imgae: unexpected property")
	wantProblem(t, r.request("PUT", "templates/mine", body[:8]+`"other`+body[13:]), 422, model.CodeInvalid, "in the path")
	wantProblem(t, r.request("PUT", "templates/demo", `{"image":"demo","kind":"job"}`), 409, model.CodeConflict, "is built in")
	wantProblem(t, r.request("POST", "templates", `{"name":"x","image":"demo","kind":"job","command":["${y}"]}`), 422, model.CodeInvalid, "${y}")
	got := decode[model.Template](t, r.request("GET", "templates/mine", ""), 200)
	if diff := cmp.Diff(put, got); diff != "" {
		t.Error(diff)
	}
	if all := decode[api.Page[model.Template]](t, r.request("GET", "templates", ""), 200); len(all.Items) != 3 {
		t.Errorf("all %+v", all)
	}
	if a := r.request("DELETE", "templates/mine", ""); a.Status != 204 || len(a.Body) != 0 {
		t.Errorf("delete: %d %s", a.Status, a.Body)
	}
	wantProblem(t, r.request("DELETE", "templates/mine", ""), 404, model.CodeNotFound)
	wantProblem(t, r.request("GET", "templates/mine", ""), 404, model.CodeNotFound, "berth template ls")
}

func TestNodesAndDevices(t *testing.T) {
	r := newRig(t)
	nodes := decode[api.Page[model.Node]](t, r.request("GET", "nodes", ""), 200)
	if len(nodes.Items) != 1 || nodes.Items[0].Facts.Name != "host1" {
		t.Fatalf("nodes %+v", nodes)
	}
	for _, ref := range []string{nodeID, "host1"} {
		if n := decode[model.Node](t, r.request("GET", "nodes/"+ref, ""), 200); n.ID != nodeID {
			t.Errorf("%s: %+v", ref, n)
		}
	}
	wantProblem(t, r.request("GET", "nodes/host2", ""), 404, model.CodeNotFound, "berth node ls")
	inst := r.instance("one")
	r.Place(inst.Run)
	for query, want := range map[string]int{"": 1, "?state=held": 1, "?state=free": 0, "?node=host1": 1} {
		if got := decode[api.Page[gpu.Device]](t, r.request("GET", "devices"+query, ""), 200); len(got.Items) != want {
			t.Errorf("%s: %d, want %d", query, len(got.Items), want)
		}
	}
	d := decode[gpu.Device](t, r.request("GET", "devices/"+gpuUUID, ""), 200)
	if len(d.Holders) != 1 || d.Holders[0].Run != inst.Run {
		t.Errorf("device %+v", d)
	}
	wantProblem(t, r.request("GET", "devices/GPU-2", ""), 404, model.CodeNotFound)
}

func TestExplainAndDryRun(t *testing.T) {
	r := newRig(t)
	inst := r.instance("one")
	why := decode[model.Explanation](t, r.request("GET", "instances/one/explain", ""), 200)
	want := model.Explanation{
		Instance: inst.ID, Name: "one", Status: model.StatusPending, Reason: inst.Reason, Message: inst.Message, Since: inst.Since,
		Run: inst.Run, Phase: model.PhasePending, Placement: &model.Placement{Fits: true, Node: nodeID, Devices: []model.DeviceAllocation{{UUID: gpuUUID, Milli: 1000}}, Message: "it fits on host1"},
	}
	if diff := cmp.Diff(want, why); diff != "" {
		t.Error(diff)
	}
	r.Place(inst.Run)
	if why = decode[model.Explanation](t, r.request("GET", "instances/one/explain", ""), 200); why.Placement != nil || why.Phase != model.PhaseAssigned {
		t.Errorf("of a placed run: %+v", why)
	}
	dry := func(body string) testResponse { return r.request("POST", "placements:dry-run", body) }
	if p := decode[model.Placements](t, dry(`{"template":"demo"}`), 200); !p.Fits {
		t.Errorf("demo: %+v", p)
	}
	if p := decode[model.Placements](t, dry(`{"template":"demo","resources":{"gpu_count":2}}`), 200); p.Fits || !p.Impossible || p.Reason != "gpu_count_impossible" {
		t.Errorf("2 GPUs: %+v", p)
	}
	place := model.Place{Node: nodeID, Devices: []model.DeviceAllocation{{UUID: gpuUUID, Milli: 1000}}}
	for body, want := range map[string]model.Placements{
		`{"template":"demo","count":2}`: {Placement: model.Placement{Fits: true, Message: "all 2 fit now"}, Count: 2, Fitted: 2, Places: []model.Place{place, place}},
		`{"template":"demo","count":3}`: {Placement: model.Placement{Reason: "waiting_for_gpu", Message: "2 of 3 fit now; the next: host1 has no free GPU", Expected: &model.ExpectedPlace{Place: place}},
			Count: 3, Fitted: 2, Places: []model.Place{place, place}},
		`{"template":"demo","excluded_nodes":["host1"]}`: {Placement: model.Placement{Reason: "waiting_for_gpu", Message: "host1 has no free GPU", Expected: &model.ExpectedPlace{Place: place}}, Count: 1, Places: []model.Place{}},
	} {
		if diff := cmp.Diff(want, decode[model.Placements](t, dry(body), 200)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", body, diff)
		}
	}
	wantProblem(t, dry(`{"excluded_nodes":["nowhere"]}`), 422, model.CodeInvalid, "excluded_nodes", "berth node ls")
	wantProblem(t, dry(`{"count":0}`), 422, model.CodeInvalid, "count")
	wantProblem(t, dry(`{"count":1001}`), 422, model.CodeInvalid, "count")
	wantProblem(t, dry(`{"template":"nope"}`), 422, model.CodeInvalid, "berth template ls")
	wantProblem(t, dry(`{"resources":{"cpu_milli":1}}`), 422, model.CodeInvalid, "cpu_milli", "CPU: 0.001 cores is outside 0.01 cores to ")
}

func TestStatus(t *testing.T) {
	r := newRig(t)
	r.Agent, r.now = &testAgent{}, func() time.Time { return r.At }
	inst := r.instance("one")
	waiting := r.instance("two")
	r.instance("three")
	r.Place(inst.Run)
	r.Report(model.Report{Health: []model.DeviceHealth{{Device: gpuUUID, Health: gpu.Unhealthy, Reason: "xid_79", Message: "fell off the bus"}}})
	s := decode[model.Overview](t, r.request("GET", "status", ""), 200)
	since := r.View().Device(gpuUUID).FaultySince.Format("2006-01-02 15:04 UTC")
	want := model.Overview{
		Cluster: s.Cluster, User: "root", Server: nodeID, Version: "1.2.3", Leader: nodeID, Term: 3, Index: r.Store.Index,
		Nodes: model.NodeCounts{Total: 1, Ready: 1}, Devices: map[string]int{"held": 1, "unhealthy": 1},
		Runs: map[string]int{"pending": 2, "assigned": 1}, Instances: map[string]int{"PENDING": 3}, Workspaces: 1,
		Warnings: []model.StatusWarning{
			{Severity: model.SeverityError, Code: "device_unusable", Reason: "xid_79", Nodes: []string{"host1"},
				Kind: "device", ID: gpuUUID, Name: "GPU 0 of host1 (A100-SXM4-80GB)", Command: "berth device get " + gpuUUID,
				Message: "GPU 0 of host1 (A100-SXM4-80GB) can't be used since " + since + " (xid_79): fell off the bus"},
			{Severity: model.SeverityInfo, Code: "gpus_simulated", Nodes: []string{"host1"}, Kind: "node", ID: nodeID, Name: "host1", Command: "berth node get host1",
				Message: "node host1: its GPUs are SIMULATED, there is no hardware behind them"},
		},
		LongestWaiting: &model.WaitingRun{Run: waiting.Run, Instance: waiting.ID, Name: "two", Workspace: waiting.Workspace, User: admin,
			Since: waiting.CreatedAt, Reason: waiting.Reason, Message: waiting.Message},
	}
	if diff := cmp.Diff(want, s); diff != "" {
		t.Error(diff)
	}
	if s := decode[model.Overview](t, r.requestAs(access.Principal{User: "eve", Role: model.RoleMember}, "GET", "status", ""), 200); s.LongestWaiting != nil {
		t.Errorf("a stranger sees the waiting run %+v", s.LongestWaiting)
	}
	facts := r.View().Node(nodeID).Facts
	facts.GPUMessage, facts.DNSProblem = "[gpu] exclude names GPU-x", "no DNS server"
	r.Report(model.Report{Facts: &facts})
	s = decode[model.Overview](t, r.request("GET", "status", ""), 200)
	for i, want := range []string{"no DNS server", "[gpu] exclude names GPU-x", "its GPUs are SIMULATED, there is no hardware behind them"} {
		if got := s.Warnings[i+1].Message; got != "node host1: "+want {
			t.Errorf("warning %q, want %q", got, want)
		}
	}
	r.Report(model.Report{Ready: &model.Readiness{Reason: "runtime_unavailable", Message: "containerd is gone"}})
	s = decode[model.Overview](t, r.request("GET", "status", ""), 200)
	if s.Nodes.Ready != 0 || !strings.Contains(fmt.Sprint(s.Warnings), "host1 is not ready (runtime unavailable): containerd is gone") {
		t.Errorf("status %+v", s)
	}
}
