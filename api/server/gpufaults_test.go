package server

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"berth/api"
	"berth/gpu"
	"berth/gpu/gputest"
	"berth/internal/message"
	"berth/model"
	"berth/state"
	"berth/state/statetest"
	"berth/test/support/tier"
)

// From the moment of a fault on, the users of a GPU see the fault and what happens next, in each answer about their
// instance.
func TestGPUFaultIsShown(t *testing.T) {
	r := newRig(t)
	canMove := true
	r.api.CanMove = func(state.View, *model.Run) bool { return canMove }
	r.putTemplate(model.Template{Name: "plain", Spec: model.Spec{Image: "demo"}, Kind: model.KindInteractive})
	inst := decode[model.Instance](t, r.request("POST", "instances", `{"name":"nb","template":{"name":"plain"},"resources":{"gpu_count":1}}`), 201)
	r.Place(inst.Run)
	r.SetPhase(inst.Run, model.PhaseRunning, "running")
	answers := func() map[string]string {
		list := decode[api.Page[model.Instance]](t, r.request("GET", "instances", ""), 200)
		why := decode[model.Explanation](t, r.request("GET", "instances/nb/explain", ""), 200)
		one := decode[model.Instance](t, r.request("GET", "instances/nb", ""), 200)
		return map[string]string{"list": list.Items[0].Reason + list.Items[0].Message, "explain": why.Reason + why.Message, "get": one.Reason + one.Message}
	}
	check := func(want string) {
		t.Helper()
		for name, got := range answers() {
			if !strings.Contains(got, want) {
				t.Errorf("%s: %q lacks %q", name, got, want)
			}
		}
	}
	check("running")
	r.Report(model.Report{Health: []model.DeviceHealth{
		{Device: gpuUUID, Health: gpu.Unhealthy, Reason: gpu.ReasonLost, Severity: gpu.Broken, Text: message.New("reset it")}}})
	check(model.ReasonGPUFaulty + "GPU 0 on host1")
	check("was lost at ")
	check("UTC. To move to another GPU: berth restart nb")
	canMove = false
	check("won't be moved because no other GPU")
	r.Report(model.Report{Health: []model.DeviceHealth{{Device: gpuUUID, Health: gpu.Healthy}}})
	check("running")
}

// The operator sees how many runs stay on broken GPUs because of the limit on evictions.
func TestWaitingEvictionsAreShown(t *testing.T) {
	r := newRig(t)
	r.now = func() time.Time { return r.View().At() }
	var infos []gpu.Info
	var health []model.DeviceHealth
	var runs []string
	for _, uuid := range []string{"GPU-1", "GPU-2"} {
		infos = append(infos, gpu.Info{UUID: uuid, Type: "T4", MemoryMiB: 16000})
		health = append(health, model.DeviceHealth{Device: uuid, Health: gpu.Unhealthy, Reason: gpu.ReasonLost, Severity: gpu.Broken})
	}
	r.Report(model.Report{Devices: &gpu.Inventory{Source: "nvml", Devices: infos}})
	for i, info := range infos {
		run := r.As(model.RoleClusterAdmin, admin,
			&state.CreateInstance{Workspace: r.View().DefaultWorkspace().ID, Name: string(rune('a' + i)), Kind: model.KindJob, Start: true,
				Spec: model.RunSpec{Image: "demo"}, Resources: model.Resources{GPUCount: 1, CPUMilli: 100, MemoryMiB: 100},
				Policies: model.Policies{RestartPolicy: model.RestartPolicy{Mode: model.RestartOnFailure}}}).Run
		runs = append(runs, run)
		r.As(model.RoleSystem, "leader", statetest.PlaceRun(run, state.Suggestion{Node: nodeID, Devices: []model.DeviceAllocation{{UUID: info.UUID, Milli: 1000}}}))
	}
	r.Report(model.Report{Health: health})
	r.As(model.RoleSystem, "leader", &state.EvictRuns{Runs: runs})
	for _, w := range decode[model.Overview](t, r.request("GET", "status", ""), 200).Warnings {
		if strings.HasPrefix(w.Message, "1 run waiting to be evicted") {
			return
		}
	}
	t.Error("the status has no warning about the run that stays")
}

// The GPUs of a node that fail together share a warning. Their MIG slices aren't counted.
func TestGPUsWithTheSameFaultShareAWarning(t *testing.T) {
	r := newRig(t)
	inventory := gpu.Inventory{Source: "nvml", Devices: []gpu.Info{
		{UUID: "GPU-1", Index: 1, Type: "T4"}, {UUID: "MIG-1", Type: "T4", Parent: "GPU-1"},
		{UUID: "GPU-2", Index: 2, Type: "T4"}, {UUID: "GPU-3", Index: 3, Type: "T4"}}}
	var health []model.DeviceHealth
	for _, info := range inventory.Devices {
		fault := gputest.LostFault(info.Index).WithClearCommand(info.UUID)
		if info.UUID == "GPU-3" {
			fault = gpu.Fault{Reason: "xid_79", Text: message.New("fell off the bus"), Severity: gpu.Broken}
		}
		health = append(health, model.DeviceHealth{Device: info.UUID, Health: gpu.Unhealthy, Reason: fault.Reason, Severity: fault.Severity, Text: fault.Text})
	}
	r.Report(model.Report{Devices: &inventory, Health: health})
	var got []string
	for _, w := range decode[model.Overview](t, r.request("GET", "status", ""), 200).Warnings {
		if w.Kind == "device" && w.ID != gpuUUID {
			subject, _, _ := strings.Cut(w.Message, " since ")
			got = append(got, subject+" | "+w.More)
		}
	}
	want := []string{"GPU 1 on host1 (T4) and 1 other GPU unusable | berth admin device ls --node host1",
		"GPU 3 on host1 (T4) unusable | berth admin device get host1/3"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

// A monitoring program drains a GPU by any of its names, and can't end the drain of an operator.
func TestDrainByAProgram(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	r.Report(model.Report{Devices: &gpu.Inventory{Devices: []gpu.Info{{UUID: gpuUUID, Type: "T4", MemoryMiB: 16000, PCIBusID: "00000000:3B:00.0"}}}})
	r.putTemplate(model.Template{Name: "plain", Spec: model.Spec{Image: "demo"}, Kind: model.KindInteractive})
	inst := decode[model.Instance](t, r.request("POST", "instances", `{"name":"nb","template":{"name":"plain"},"resources":{"gpu_count":1}}`), 201)
	r.Place(inst.Run)
	key := r.key(`{"kind":"drain","user":"dcgm"}`).Secret
	post := func(path, body string) testResponse {
		return r.requestWithoutPrincipal("POST", api.BasePath+"/devices/"+path, body, "Authorization", "Bearer "+key)
	}
	for _, name := range []string{gpuUUID, "host1/0", "host1%2F0", "host1/0000:3b:00.0"} {
		if d := decode[gpu.Device](t, post(name+"/drain", `{"reason":"Xid 48"}`), 200); d.Name != "host1/0" || len(d.Drains) != 1 || d.Holders[0].Run != "" {
			t.Errorf("%s: %+v", name, d)
		}
	}
	wantProblem(t, post("host1/1/drain", `{}`), 404, model.CodeNotFound, "berth admin device ls --node host1")
	wantProblem(t, post("host1/0/drain", `{"reason":"two\nlines"}`), 422, model.CodeInvalid, "control character")
	wantProblem(t, post("host1/0/clear", ``), 403, model.CodeDenied, "can only list, drain and enable")
	if got := decode[model.Instance](t, r.request("GET", "instances/nb", ""), 200); got.Reason != model.ReasonGPUDrained ||
		!strings.Contains(got.Message, "will be stopped at") {
		t.Errorf("the user reads %s: %s", got.Reason, got.Message)
	}
	decode[gpu.Device](t, r.request("POST", "devices/host1/0/drain", `{"reason":"fan"}`), 200)
	wantProblem(t, post("host1/0/enable", `{"all":true}`), 403, model.CodeDenied, "cluster admin")
	if d := decode[gpu.Device](t, post("host1/0/enable", `{}`), 200); len(d.Drains) != 1 || d.Drains[0].Reason != "fan" {
		t.Errorf("the drains are %+v", d.Drains)
	}
}
