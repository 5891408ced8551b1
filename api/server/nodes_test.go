package server

import (
	"testing"

	"berth/api"
	"berth/gpu"
	"berth/model"
)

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
	wantProblem(t, r.request("GET", "nodes/host2", ""), 404, model.CodeNotFound, "berth admin node ls")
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
