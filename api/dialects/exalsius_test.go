package dialects_test

import (
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"berth/api/access"
	"berth/api/apitest"
	"berth/api/dialects/exalsius"
	"berth/gpu"
	"berth/internal/message"
	"berth/model"
	"berth/state"
)

const (
	exalsiusBody = `{"name":"one","cluster_id":"CLUSTER","template":{"name":"demo","variables":{}},"resources":{}}`
	unknownID    = "123e4567-e89b-12d3-a456-426614174000" // id of no object
)

// made returns the id of the instance "one", or unknownID.
func (r *rig) made() string {
	v := r.Store.View() // the real state, even when Behind is set
	if inst := v.InstanceByName(v.DefaultWorkspace().ID, "one"); inst != nil {
		return inst.ID
	}
	return unknownID
}

var (
	nothingMade = func(*rig) {}
	oneMade     = func(r *rig) { r.instance("one") }
	noAnswer    = func(r *rig) { r.instance("one"); r.Down = io.ErrUnexpectedEOF }
	broken      = func(r *rig) { r.instance("one"); r.Behind = &state.View{} } // reading an empty state panics
	switchedOff = func(r *rig) {
		r.instance("one")
		r.request("POST", "instances/one/stop", "")
		if a := r.request("POST", "workspaces/default/kill-switch", `{"active":true}`); a.Status != 200 {
			r.T.Fatalf("kill switch: %d %s", a.Status, a.Body)
		}
	}
)

// exalsiusCases cover every status in the published documents.
var exalsiusCases = []struct {
	given  func(*rig)
	ask    [3]string // method, path, body
	status int
}{
	{nothingMade, [3]string{"POST", "/v1/workspaces", exalsiusBody}, 201},
	{nothingMade, [3]string{"POST", "/v1/workspaces", `{"name":"one"}`}, 400},
	{nothingMade, [3]string{"POST", "/v1/workspaces", `{`}, 400},
	{oneMade, [3]string{"POST", "/v1/workspaces", exalsiusBody}, 409},
	{switchedOff, [3]string{"POST", "/v1/workspaces", strings.Replace(exalsiusBody, "one", "two", 1)}, 409},
	{noAnswer, [3]string{"POST", "/v1/workspaces", strings.Replace(exalsiusBody, "one", "two", 1)}, 500},
	{oneMade, [3]string{"GET", "/v1/workspaces", ""}, 200},
	{oneMade, [3]string{"GET", "/v1/workspaces?cluster_id=1", ""}, 404},
	{broken, [3]string{"GET", "/v1/workspaces", ""}, 500},
	{oneMade, [3]string{"GET", "/v1/workspace/ID", ""}, 200},
	{nothingMade, [3]string{"GET", "/v1/workspace/ID", ""}, 404},
	{broken, [3]string{"GET", "/v1/workspace/" + unknownID, ""}, 500},
	{oneMade, [3]string{"POST", "/v1/workspace/ID/start", ""}, 200},
	{nothingMade, [3]string{"POST", "/v1/workspace/ID/start", ""}, 404},
	{switchedOff, [3]string{"POST", "/v1/workspace/ID/start", ""}, 409},
	{noAnswer, [3]string{"POST", "/v1/workspace/ID/start", ""}, 500},
	{oneMade, [3]string{"POST", "/v1/workspace/ID/stop", ""}, 200},
	{nothingMade, [3]string{"POST", "/v1/workspace/ID/stop", ""}, 404},
	{noAnswer, [3]string{"POST", "/v1/workspace/ID/stop", ""}, 500},
	{oneMade, [3]string{"DELETE", "/v1/workspace/ID", ""}, 200},
	{nothingMade, [3]string{"DELETE", "/v1/workspace/ID", ""}, 404},
	{noAnswer, [3]string{"DELETE", "/v1/workspace/ID", ""}, 500},
	{writes("a\nb\n"), [3]string{"GET", "/v1/workspace/ID/logs", ""}, 200},
	{oneMade, [3]string{"GET", "/v1/workspace/ID/logs", ""}, 404}, // the instance has no container yet
	{broken, [3]string{"GET", "/v1/workspace/" + unknownID + "/logs", ""}, 500},
	{nothingMade, [3]string{"GET", "/v1/management/workspace-templates", ""}, 200},
	{broken, [3]string{"GET", "/v1/management/workspace-templates", ""}, 500},
	{keyStored, [3]string{"GET", "/v1/management/ssh-keys", ""}, 200},
	{broken, [3]string{"GET", "/v1/management/ssh-keys", ""}, 500},
	{nothingMade, [3]string{"POST", "/v1/management/ssh-keys", sshKeyBody(testPublicKey)}, 201},
	{nothingMade, [3]string{"POST", "/v1/management/ssh-keys", sshKeyBody("nonsense")}, 422},
	{noAnswer, [3]string{"POST", "/v1/management/ssh-keys", sshKeyBody(testPublicKey)}, 500},
	{keyStored, [3]string{"DELETE", "/v1/management/ssh-key/KEY", ""}, 204},
	{nothingMade, [3]string{"DELETE", "/v1/management/ssh-key/" + unknownID, ""}, 404},
	{noAnswer, [3]string{"DELETE", "/v1/management/ssh-key/" + unknownID, ""}, 500},
	{nothingMade, [3]string{"GET", "/v1/clusters?cluster_status=READY", ""}, 200},
	{broken, [3]string{"GET", "/v1/clusters", ""}, 500},
	{nothingMade, [3]string{"GET", "/v1/cluster/CLUSTER", ""}, 200},
	{nothingMade, [3]string{"GET", "/v1/cluster/" + unknownID, ""}, 404},
	{broken, [3]string{"GET", "/v1/cluster/" + unknownID, ""}, 500},
	{nothingMade, [3]string{"GET", "/v1/cluster/CLUSTER/nodes", ""}, 200},
	{nothingMade, [3]string{"GET", "/v1/cluster/" + unknownID + "/nodes", ""}, 404},
	{broken, [3]string{"GET", "/v1/cluster/" + unknownID + "/nodes", ""}, 500},
	{nothingMade, [3]string{"GET", "/v1/cluster/CLUSTER/resources", ""}, 200},
	{nothingMade, [3]string{"GET", "/v1/cluster/" + unknownID + "/resources", ""}, 404},
	{broken, [3]string{"GET", "/v1/cluster/" + unknownID + "/resources", ""}, 500},
	{nothingMade, [3]string{"GET", "/v1/nodes?node_type=SELF_MANAGED&sort_field=HOSTNAME&order_by=DESC", ""}, 200},
	{nothingMade, [3]string{"GET", "/v1/nodes?node_type=MAINFRAME", ""}, 422},
	{broken, [3]string{"GET", "/v1/nodes", ""}, 500},
	{nothingMade, [3]string{"GET", "/v1/node/" + apitest.NodeID, ""}, 200},
	{nothingMade, [3]string{"GET", "/v1/node/" + unknownID, ""}, 404},
	{broken, [3]string{"GET", "/v1/node/" + unknownID, ""}, 500},
}

// writes creates a running instance with this output.
func writes(text string) func(*rig) {
	return func(r *rig) {
		r.running("one")
		r.Agent = agentWithLogs{text: text}
	}
}

// exalsiusRefused checks an error and returns its text.
func exalsiusRefused(t testing.TB, a testResponse, status int, kind string) string {
	t.Helper()
	p := decode[exalsius.Problem](t, a, status).Detail
	if a.Header.Get("Content-Type") != problemType || p.Status != status ||
		p.Title != http.StatusText(status) || p.Type != "/errors/"+kind || !strings.HasPrefix(p.Instance, "/v1/") {
		t.Errorf("%s %+v, want %d %s", a.Header.Get("Content-Type"), p, status, kind)
	}
	return p.Detail
}

func (r *rig) exalsiusGet(id string, header ...string) exalsius.Workspace {
	r.T.Helper()
	a := r.exalsius("GET", "/v1/workspace/"+id, "", header...)
	return decode[struct{ Workspace exalsius.Workspace }](r.T, a, 200).Workspace
}

// Instances are the same in the native API and in the dialect.
func TestExalsiusAndNative(t *testing.T) {
	r := newRig(t)
	cluster := r.View().Cluster().ID
	body := `{"name":"mine","cluster_id":"` + strings.ToUpper(cluster) +
		`","namespace":"default","description":"d","to_be_deleted_at":"2026-02-01T01:00:00+01:00","storage_policy":"retain:3",
		"template":{"name":"demo","description":"","variables":{"port":9000}},
		"resources":{"gpu_count":1,"gpu_type":"a100","gpu_vendor":"nvidia","gpu_memory":80,"cpu_cores":4,"memory_gb":16,"storage_gb":100}}`
	id := decode[struct {
		ID string `json:"workspace_id"`
	}](t, r.exalsius("POST", "/v1/workspaces", body), 201).ID
	native := decode[model.Instance](t, r.request("GET", "instances/mine", ""), 200)
	want := model.Resources{GPUCount: 1, GPUType: "a100", GPUVendor: "nvidia", GPUMemoryMiB: 81920, CPUMilli: 4000, MemoryMiB: 16384, StorageMiB: 102400}
	if native.ID != id || native.Resources != want || native.Template.Variables["port"] != "9000" ||
		native.StoragePolicy != "retain:3" || native.Description != "d" ||
		!native.ToBeDeletedAt.Equal(time.Date(2026, 2, 1, 0, 0, 0, 0, time.UTC)) || native.Status != model.StatusPending {
		t.Errorf("the native API has %+v", native)
	}

	made := r.instance("theirs")
	got := r.exalsiusGet(made.ID)
	if got.Name != "theirs" || got.ClusterID != cluster || got.Status != model.StatusPending || got.Owner != apitest.Admin || got.Access != nil ||
		*got.Resources.GPUCount != 1 || *got.Resources.CPUCores != 1 || *got.Resources.MemoryGB != 1 || *got.Resources.StorageGB != 1 ||
		got.Template.Variables["port"] != "8888" || got.StoragePolicy != model.DefaultStoragePolicy {
		t.Errorf("the exalsius face has %+v", got)
	}
	for query, n := range map[string]int{"": 2, "?cluster_id=" + cluster: 2, "?cluster_id=" + unknownID: 0} {
		a := r.exalsius("GET", "/v1/workspaces"+query, "")
		all := decode[struct {
			Workspaces []exalsius.Workspace
			Total      int
		}](t, a, 200)
		if len(all.Workspaces) != n || all.Total != n || a.Header.Get("X-Total-Count") != string(rune('0'+n)) {
			t.Errorf("%q: %d of %d, header %s; want %d", query, len(all.Workspaces), all.Total, a.Header.Get("X-Total-Count"), n)
		}
	}
}

func TestExalsiusRefusals(t *testing.T) {
	r := newRig(t)
	cluster := r.View().Cluster().ID
	body := func(from, to string) string {
		return strings.ReplaceAll(strings.Replace(exalsiusBody, from, to, 1), "CLUSTER", cluster)
	}
	for _, c := range []struct{ body, says string }{
		{body("CLUSTER", unknownID), "GET /v1/clusters"},
		{body("demo", "nope"), `template "nope" not found`},
		{body(`{}`, `{"prot":"1"}`), "not defined by template"},
		{body(`{}`, `{"port":[1]}`), "template.variables.port"},
		{body("one", "Not A Label"), "name"},
		{body(`"resources":{}`, `"resources":{"cpu_cores":-1}`), "resources.cpu_cores"},
		{body(`"resources":{}`, `"resources":{"cpu_cores":1e300}`), "resources.cpu_cores"},
		{body(`"resources":{}`, `"resources":{"memory_gb":0}`), "resources.memory_gb"},
		{body(`"resources":{}`, `"resources":{},"to_be_deleted_at":"tomorrow"`), "to_be_deleted_at"},
		{body(`"resources":{}`, `"resources":{},"to_be_deleted_at":"2020-01-01T00:00:00Z"`), "is in the past"},
		{body(`"resources":{}`, `"resources":{},"to_be_deleted_at":"2030-01-01T00:00:00.500000"`), "must have a time zone"},
		{body(`"resources":{}`, `"resources":{},"storage_policy":"burn"`), "storage_policy"},
	} {
		if text := exalsiusRefused(t, r.exalsius("POST", "/v1/workspaces", c.body), 400, "bad-request"); !strings.Contains(text, c.says) {
			t.Errorf("%s: %q, want something with %q", c.body, text, c.says)
		}
	}
	one := r.instance("one")
	exalsiusRefused(t, r.exalsius("POST", "/v1/workspaces", body("", "")), 409, "conflict")
	for _, id := range []string{"one", "1", unknownID, "%20", strings.Repeat("a", 5000)} {
		for _, ask := range [][2]string{{"GET", ""}, {"DELETE", ""}, {"POST", "/start"}, {"POST", "/stop"}, {"GET", "/logs"}} {
			exalsiusRefused(t, r.exalsius(ask[0], "/v1/workspace/"+id+ask[1], ""), 404, "not-found")
		}
	}
	nobody := r.requestAs(access.Principal{}, "GET", "/v1/workspace/"+one.ID, "")
	r.published("GET", "/v1/workspace/"+one.ID, nobody)
	exalsiusRefused(t, nobody, 401, "unauthorized")
	bob := access.Principal{User: "bob", Role: model.RoleMember} // member of no workspace
	exalsiusRefused(t, r.requestAs(bob, "GET", "/v1/workspace/"+one.ID, ""), 404, "not-found")
	exalsiusRefused(t, r.requestAs(bob, "POST", "/v1/workspaces", body("one", "two")), 400, "bad-request")
	exalsiusRefused(t, r.exalsius("PUT", "/v1/workspaces", `{}`), 405, "bad-request")
	exalsiusRefused(t, r.exalsius("GET", "/v1/nodes/x/y", ""), 404, "not-found")
	r.Down = model.Errorf(model.CodeUnavailable, "no leader is known")
	if a := r.exalsius("DELETE", "/v1/workspace/"+one.ID, ""); exalsiusRefused(t, a, 503, "unavailable") == "" || a.Header.Get("Retry-After") != "1" {
		t.Errorf("without a leader: %v", a.Header)
	}
}

// The error of a refused start contains the code of the rule, and no instance is stored.
func TestExalsiusDenial(t *testing.T) {
	r := newRig(t)
	switchedOff(r)
	ask := strings.NewReplacer("CLUSTER", r.View().Cluster().ID, "one", "two").Replace(exalsiusBody)
	text := exalsiusRefused(t, r.exalsius("POST", "/v1/workspaces", ask), 409, "KILL_SWITCH_ACTIVE")
	if !strings.HasPrefix(text, "KILL_SWITCH_ACTIVE: ") || r.View().InstanceByName(r.View().DefaultWorkspace().ID, "two") != nil {
		t.Errorf("denied with %q", text)
	}
	exalsiusRefused(t, r.exalsius("POST", "/v1/workspace/"+r.made()+"/start", ""), 409, "KILL_SWITCH_ACTIVE")
}

// The limits on GPUs hold for exalsius too.
func TestExalsiusGPULimit(t *testing.T) {
	r := newRig(t)
	r.request("PATCH", "/berth/v1/workspaces/default", `{"limits":{"user_gpus":0}}`)
	ask := strings.NewReplacer("CLUSTER", r.View().Cluster().ID, "one", "two", `"resources":{}`, `"resources":{"gpu_count":1}`).Replace(exalsiusBody)
	if text := exalsiusRefused(t, r.exalsius("POST", "/v1/workspaces", ask), 409,
		"MAX_CONCURRENT_RUNS_EXCEEDED"); !strings.Contains(text, "limited to 0 at a time") {
		t.Errorf("denied with %q", text)
	}
}

// TestExalsiusPages checks that berth publishes only pages whose programs ask for a secret themselves, because clients
// of exalsius open pages without a login at berth.
func TestExalsiusPages(t *testing.T) {
	r := newRig(t)
	r.putTemplate(model.Template{Name: "pages", Spec: model.Spec{Image: "demo", StopGrace: new(int64(30)),
		Ports: []model.Port{{Name: "notebook", Number: "8888", Protocol: "HTTP", Path: "/?token=${token}"},
			{Name: "board", Number: "6006", Protocol: "HTTP", Path: "/?theme=${theme}"}, {Name: "db", Number: "5432", Protocol: "TCP"}}}, Kind: model.KindInteractive,
		Variables: []model.Variable{{Name: "token", Type: model.VarSecret, Generate: true}, {Name: "theme", Type: model.VarString, Default: "dark"}}})
	decode[any](t, r.exalsius("POST", "/v1/workspaces", strings.NewReplacer("demo", "pages", "CLUSTER", r.View().Cluster().ID).Replace(exalsiusBody)), 201)
	var published []string
	for _, port := range r.View().Run(r.View().Instance(r.made()).Run).Spec.Ports {
		if port.IsPublished() {
			published = append(published, port.Name)
		}
	}
	if !slices.Equal(published, []string{"notebook"}) {
		t.Errorf("published are %v", published)
	}
}

func TestExalsiusLife(t *testing.T) {
	r := newRig(t)
	one := r.instance("one")
	at := "/v1/workspace/" + one.ID
	r.Place(one.Run)
	published := []model.AccessInfo{
		{Type: "NODE_PORT", Protocol: "HTTP", Host: "10.0.0.1", Port: 30001, Name: "page", Path: "/lab"},
		{Type: "NODE_PORT", Protocol: "SSH", Host: "10.0.0.1", Port: 30002, Name: "ssh"},
	}
	run := r.View().Run(one.Run)
	r.Report(model.Report{Runs: []model.RunReport{{Run: run.ID, Epoch: run.Epoch,
		Phase: model.PhaseRunning, Reason: "running", Message: "it runs", Access: published}}})

	page := exalsius.Access{Type: "NODE_PORT", Protocol: "HTTP", PortName: "page", PortNumber: 30001,
		ExternalIP: "10.0.0.1", ExternalIPs: []string{"10.0.0.1"}, Description: "http://10.0.0.1:30001/lab"}
	ssh := exalsius.Access{Type: "NODE_PORT", Protocol: "SSH", PortName: "ssh", PortNumber: 30002,
		ExternalIP: "10.0.0.1", ExternalIPs: []string{"10.0.0.1"}, Description: "ssh -p 30002 10.0.0.1"}
	if diff := cmp.Diff([]exalsius.Access{page}, r.exalsiusGet(one.ID).Access); diff != "" {
		t.Errorf("for 1.23: %s", diff)
	}
	for _, header := range [][]string{{"X-Exalsius-Api", "1.46"}, {"User-Agent", "OpenAPI-Generator/1.46.0/python"}, {"X-Exalsius-Api", "2"}} {
		// r.exalsius would check version 1.23, which forbids fields of version 1.46.
		a := r.request("GET", at, "", header...)
		got := decode[struct{ Workspace exalsius.Workspace }](t, a, 200).Workspace.Access
		if diff := cmp.Diff([]exalsius.Access{page, ssh}, got); diff != "" {
			t.Errorf("%v: %s", header, diff)
		}
	}
	if got := r.exalsiusGet(one.ID, "User-Agent", "OpenAPI-Generator/1.20.0/python"); len(got.Access) != 1 || got.Status != model.StatusRunning {
		t.Errorf("for an old client: %+v", got)
	}

	for range 2 { // the second request changes nothing
		decode[any](t, r.exalsius("POST", at+"/stop", ""), 200)
	}
	r.SetPhase(one.Run, model.PhaseStopped, "stopped")
	r.Report(model.Report{Released: []model.DeviceRelease{{Run: one.Run, Epoch: run.Epoch, Device: apitest.GPUUUID}}})
	if got := r.exalsiusGet(strings.ToUpper(one.ID)); got.Status != model.StatusStopped || got.Access != nil {
		t.Errorf("stopped: %+v", got)
	}
	for range 2 {
		decode[any](t, r.exalsius("POST", at+"/start", ""), 200)
	}
	again := r.View().Instance(one.ID).Run
	r.Place(again)
	r.SetPhase(again, model.PhaseRunning, "running")
	decode[any](t, r.exalsius("DELETE", at, ""), 200)
	if got := r.exalsiusGet(one.ID); got.Status != model.StatusDeleted {
		t.Errorf("while its container goes: %+v", got)
	}
	r.SetPhase(again, model.PhaseStopped, "stopped")
	exalsiusRefused(t, r.exalsius("GET", at, ""), 404, "not-found")
}

func TestExalsiusDeletesBackups(t *testing.T) {
	for path, wantsBackup := range map[string]bool{"/v1/workspace/": false, "instances/": true} {
		r := newRig(t)
		r.As(model.RoleClusterAdmin, apitest.Admin, &state.UpdateCluster{Bucket: &model.Bucket{URL: "https://s3.example/b"}})
		kept := apitest.DemoTemplate()
		kept.Name, kept.VolumePath, kept.Resources.StorageMiB = "kept", "/data", 100
		r.putTemplate(kept)
		nb := decode[model.Instance](t, r.request("POST", "instances", `{"name":"nb","template":{"name":"kept"},"storage_policy":"delete"}`), 201)
		r.Place(nb.Run)
		r.Report(model.Report{Volumes: []model.VolumeReport{{ID: nb.Run, OnDisk: true}}})
		backup := decode[model.Backup](t, r.request("POST", "volumes/"+nb.Run+"/backups", ""), 201)
		r.As(model.RoleSystem, "leader", &state.EndBackup{ID: backup.ID, Head: "h"})
		decode[any](t, r.request("DELETE", path+nb.ID, ""), 200)
		if a := r.request("GET", "volumes/"+nb.Run+"/backups/latest", ""); (a.Status == 200) != wantsBackup {
			t.Errorf("after DELETE %s: %d %s", path, a.Status, a.Body)
		}
	}
}

func TestExalsiusStopOfAJob(t *testing.T) {
	r := newRig(t)
	job := apitest.DemoTemplate()
	job.Name, job.Stoppable = "job", new(false)
	r.putTemplate(job)
	id := decode[model.Instance](t, r.request("POST", "instances", `{"name":"one","template":{"name":"job"}}`), 201).ID
	if text := exalsiusRefused(t, r.exalsius("POST", "/v1/workspace/"+id+"/stop", ""), 409, "conflict"); !strings.Contains(text, "berth rm one") {
		t.Error(text)
	}
}

// TestExalsiusGang checks that a gang is one workspace of exalsius.
func TestExalsiusGang(t *testing.T) {
	r := newRig(t)
	gang := decode[model.Instance](t, r.request("POST", "instances", `{"name":"train","kind":"job","gang_size":2,"template":{"name":"demo"}}`), 201)
	if list := string(r.exalsius("GET", "/v1/workspaces", "").Body); !strings.Contains(list, gang.ID) || strings.Contains(list, "train-0") {
		t.Errorf("the list is %s", list)
	}
	exalsiusRefused(t, r.exalsius("DELETE", "/v1/workspace/"+gang.GangRanks[0].ID, ""), 409, "conflict")
	if r.exalsius("DELETE", "/v1/workspace/"+gang.ID, ""); r.View().Instance(gang.GangRanks[1].ID) != nil {
		t.Error("a rank outlives its gang")
	}
}

func TestExalsiusLogs(t *testing.T) {
	r := newRig(t)
	writes("2026-01-02T03:04:05.678Z one\r\n2026-01-02T03:04:06.000Z \n2026-01-02T03:04:07.000Z two " + strings.Repeat("x", 64<<10) + "\nend")(r)
	a := r.exalsius("GET", "/v1/workspace/"+r.made()+"/logs?follow=false&tail=3", "")
	var got []string
	var last time.Time
	for line := range strings.Lines(string(a.Body)) {
		var l exalsius.Line
		if err := json.Unmarshal([]byte(line), &l); err != nil || l.Pod != "one" || l.Namespace != "default" || l.Timestamp.IsZero() {
			t.Errorf("%v: %s", err, line)
		}
		got, last = append(got, l.Message), l.Timestamp
	}
	if last.Format(time.DateTime) != "2026-01-02 03:04:07" {
		t.Errorf("the end of a long line has the time %s", last)
	}
	if len(got) < 4 || got[0] != "one" || got[1] != "" || got[len(got)-1] != "end" || a.Header.Get("Content-Type") != ndjson {
		t.Errorf("%d lines as %s: %.200q", len(got), a.Header.Get("Content-Type"), got)
	}
}

func TestExalsiusClusters(t *testing.T) {
	r := newRig(t)
	id := r.View().Cluster().ID
	inst := r.instance("one")
	r.Place(inst.Run)
	clusters := decode[struct {
		Clusters []exalsius.Cluster
		Total    int
	}](t, r.exalsius("GET", "/v1/clusters?cluster_status=READY", ""), 200)
	one := decode[struct{ Cluster exalsius.Cluster }](t, r.exalsius("GET", "/v1/cluster/"+id, ""), 200).Cluster
	if clusters.Total != 1 || clusters.Clusters[0].ID != id || one.ID != id || one.Status != "READY" || len(one.Servers)+len(one.Workers) != 1 {
		t.Errorf("clusters %+v, %+v", clusters, one)
	}
	if none := r.exalsius("GET", "/v1/clusters?cluster_status=FAILED", ""); !strings.Contains(string(none.Body), `"clusters":[]`) {
		t.Errorf("failed ones: %s", none.Body)
	}
	for _, below := range []string{"", "/nodes", "/resources"} {
		exalsiusRefused(t, r.exalsius("GET", "/v1/cluster/"+unknownID+below, ""), 404, "not-found")
	}
	share := decode[struct {
		Resources []exalsius.NodeResources
		Total     int
	}](t, r.exalsius("GET", "/v1/cluster/"+id+"/resources", ""), 200).Resources[0]
	if *share.Available.GPUCount != 0 || *share.Occupied.GPUCount != 1 || *share.Occupied.GPUType != "A100-SXM4-80GB" || *share.Occupied.GPUMemory != 80 ||
		*share.Available.CPUCores != 7 || *share.Occupied.CPUCores != 1 || *share.Available.MemoryGB != 15 || *share.Available.StorageGB != 99 {
		t.Errorf("resources %+v", share)
	}
	type nodes struct {
		ClusterID  string   `json:"cluster_id"`
		Servers    []string `json:"control_plane_node_ids"`
		Workers    []string `json:"worker_node_ids"`
		Nodes      []exalsius.Node
		Total      int
		TotalNodes int `json:"total_nodes"`
	}
	of := decode[nodes](t, r.exalsius("GET", "/v1/cluster/"+id+"/nodes", ""), 200)
	all := decode[nodes](t, r.exalsius("GET", "/v1/nodes?node_type=SELF_MANAGED", ""), 200)
	if diff := cmp.Diff(of.Nodes, all.Nodes); diff != "" || of.TotalNodes != 1 || all.Total != 1 ||
		all.Nodes[0].Status != "DEPLOYED" || *all.Nodes[0].GPUCount != 1 || *all.Nodes[0].CPUCores != 8 {
		t.Errorf("nodes %+v, %s", all, diff)
	}
	if clouds := decode[nodes](t, r.exalsius("GET", "/v1/nodes?node_type=CLOUD", ""), 200); clouds.Total != 0 {
		t.Errorf("clouds %+v", clouds)
	}
	r.Report(model.Report{Ready: &model.Readiness{Reason: "runtime_unavailable", Text: message.New("containerd is gone")},
		Health: []model.DeviceHealth{{Device: apitest.GPUUUID, Health: gpu.Unhealthy, Reason: "xid_79", Text: message.New("fell off the bus")}}})
	if n := decode[nodes](t, r.exalsius("GET", "/v1/nodes", ""), 200).Nodes[0]; n.Status != "FAILED" || n.Warning != "containerd is gone" || *n.GPUCount != 0 {
		t.Errorf("a node that takes no work: %+v", n)
	}
}

// The price of a node is the price of a run that uses the whole node.
func TestExalsiusNode(t *testing.T) {
	r := newRig(t)
	for _, price := range []string{
		`{"resource":"gpu","gpu_type":"*","amount_micro_usd_per_hour":1500000}`,
		`{"resource":"cpu","amount_micro_usd_per_hour":1}`,
		`{"resource":"memory","amount_micro_usd_per_hour":100000}`,
	} {
		decode[any](t, r.request("PUT", "prices", price), 200)
	}
	n := decode[exalsius.Node](t, r.exalsius("GET", "/v1/node/"+strings.ToUpper(apitest.NodeID), ""), 200)
	if n.ID != apitest.NodeID || n.Price != "3.100008" || *n.Nested.CPUCores != 8 || *n.MemoryGB != 16 {
		t.Errorf("%+v", n)
	}
	if clouds := r.exalsius("GET", "/v1/nodes?provider=aws", ""); !strings.Contains(string(clouds.Body), `"nodes":[]`) {
		t.Errorf("nodes of a provider: %s", clouds.Body)
	}
}
