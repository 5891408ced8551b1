package server

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"berth/model"
)

func TestExplainAndDryRun(t *testing.T) {
	r := newRig(t)
	inst := r.instance("one")
	why := decode[model.Explanation](t, r.request("GET", "instances/one/explain", ""), 200)
	want := model.Explanation{
		Instance: inst.ID, Workspace: inst.Workspace, Name: "one", Owner: "root", Status: model.StatusPending, Reason: inst.Reason, Message: inst.Message, Since: inst.Since,
		Run: inst.Run, Phase: model.PhasePending, Placement: &model.Placement{Fits: true,
			Node: nodeID, Devices: []model.DeviceAllocation{{UUID: gpuUUID, Milli: 1000}}, Message: "it fits on host1"},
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
	if p := decode[model.Placements](t, dry(`{"template":"demo","resources":{"gpu_count":2}}`), 200); p.Fits ||
		!p.Impossible || p.Reason != "gpu_count_impossible" {
		t.Errorf("2 GPUs: %+v", p)
	}
	place := model.Place{Node: nodeID, Devices: []model.DeviceAllocation{{UUID: gpuUUID, Milli: 1000}}}
	for body, want := range map[string]model.Placements{
		`{"template":"demo","count":2}`: {Placement: model.Placement{Fits: true, Message: "all 2 fit now"}, Count: 2, Fitted: 2, Places: []model.Place{place, place}},
		`{"template":"demo","count":3}`: {Placement: model.Placement{Reason: "waiting_for_gpu",
			Message: "2 of 3 fit now. The next one doesn't: host1 has no free GPU", Expected: &model.ExpectedPlace{Place: place}},
			Count: 3, Fitted: 2, Places: []model.Place{place, place}},
		`{"template":"demo","excluded_nodes":["host1"]}`: {Placement: model.Placement{Reason: "waiting_for_gpu",
			Message: "host1 has no free GPU", Expected: &model.ExpectedPlace{Place: place}}, Count: 1, Places: []model.Place{}},
	} {
		if diff := cmp.Diff(want, decode[model.Placements](t, dry(body), 200)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", body, diff)
		}
	}
	wantProblem(t, dry(`{"excluded_nodes":["nowhere"]}`), 422, model.CodeInvalid, "excluded_nodes", "berth admin node ls")
	wantProblem(t, dry(`{"count":0}`), 422, model.CodeInvalid, "count")
	wantProblem(t, dry(`{"count":1001}`), 422, model.CodeInvalid, "count")
	wantProblem(t, dry(`{"template":"nope"}`), 422, model.CodeInvalid, "berth template ls")
	wantProblem(t, dry(`{"resources":{"cpu_milli":1}}`), 422, model.CodeInvalid, "cpu_milli", "CPU: must be between 0.01 CPUs and ", "(got 0.001 CPUs)")
}
