package server

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"berth/model"
)

// dryRun asks what creating an instance would do. fields has more JSON fields for the request, each after a comma.
func (r *rig) dryRun(fields string) testResponse {
	return r.request("POST", "instances", `{"name":"plan","template":{"name":"demo"},"dry_run":true`+fields+`}`)
}

// plannedPlacement returns the placement in the answer to dryRun.
func (r *rig) plannedPlacement(t *testing.T, fields string) model.Placement {
	t.Helper()
	return decode[model.Instance](t, r.dryRun(fields), 201).Plan.Placement
}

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
	if p := r.plannedPlacement(t, ""); !p.Fits {
		t.Errorf("demo: %+v", p)
	}
	if p := r.plannedPlacement(t, `,"resources":{"gpu_count":2}`); p.Fits || !p.Impossible || p.Reason != "gpu_count_impossible" {
		t.Errorf("2 GPUs: %+v", p)
	}
	place := model.Place{Node: nodeID, Devices: []model.DeviceAllocation{{UUID: gpuUUID, Milli: 1000}}}
	for fields, want := range map[string]model.Placement{
		`,"kind":"job","gang_size":2`: {Fits: true, Message: "all 2 fit now"},
		`,"kind":"job","gang_size":3`: {Reason: "waiting_for_gpu",
			Message: "2 of 3 fit now. The next one doesn't: host1 has no free GPU", Expected: &model.ExpectedPlace{Place: place}},
	} {
		if diff := cmp.Diff(want, r.plannedPlacement(t, fields)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", fields, diff)
		}
	}
	wantProblem(t, r.dryRun(`,"resources":{"cpu_milli":1}`), 422, model.CodeInvalid, "cpu_milli", "CPU: must be between 0.01 CPUs and ", "(got 0.001 CPUs)")
}
