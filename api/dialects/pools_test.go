package dialects_test

import (
	"strings"
	"testing"

	"berth/api/apitest"
	"berth/api/dialects/exalsius"
	"berth/model"
	"berth/state"
)

// TestExalsiusFollowsPools checks that a node in the pool of another workspace has nothing available, and gets no runs.
func TestExalsiusFollowsPools(t *testing.T) {
	r := newRig(t)
	available := func() exalsius.Hardware {
		answer := r.exalsius("GET", "/v1/cluster/"+r.View().Cluster().ID+"/resources", "")
		return decode[struct {
			Resources []exalsius.NodeResources
			Total     int
		}](t, answer, 200).Resources[0].Available
	}
	r.As(model.RoleClusterAdmin, "root", &state.UpdateNode{Node: apitest.NodeID, SetLabels: map[string]string{"pool": "teaching"}})
	if h := available(); *h.GPUCount != 1 || *h.CPUCores != 8 {
		t.Errorf("an open pool has %d GPUs and %d cores available", *h.GPUCount, *h.CPUCores)
	}
	r.As(model.RoleClusterAdmin, "root", &state.CreateWorkspace{Slug: "course", With: &state.UpdateWorkspace{Pools: &[]string{"teaching"}}})
	if h := available(); *h.GPUCount != 0 || *h.CPUCores != 0 {
		t.Errorf("a closed pool has %d GPUs and %d cores available", *h.GPUCount, *h.CPUCores)
	}
	inst := r.instance("one")
	r.As(model.RoleSystem, "system", &state.PlaceRuns{Placements: []state.Placement{{Run: inst.Run, Suggestion: state.Suggestion{Node: apitest.NodeID}}}})
	if answer := r.exalsius("GET", "/v1/workspace/"+inst.ID, ""); !strings.Contains(string(answer.Body), "restricted to other workspaces") {
		t.Errorf("a run on a closed pool: %s", answer.Body)
	}
}
