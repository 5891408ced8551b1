package scheduler

import (
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"

	"berth/model"
	"berth/scheduler/score"
)

// mixOfRequests returns a mix in which all requests are equally frequent.
func mixOfRequests(resources ...model.Resources) *score.Mix {
	m := &score.Mix{}
	for range 100 {
		for _, r := range resources {
			m.Add(r)
		}
	}
	return m
}

func TestPlacesAreKeptForOthers(t *testing.T) {
	one, fraction := gpus(1, ""), model.Resources{GPUCount: 1, GPUFraction: 600, CPUMilli: 1000}
	heavy := model.Resources{GPUCount: 1, CPUMilli: 16000}
	for _, test := range []struct {
		name  string
		nodes []NodeInfo
		mix   *score.Mix
		asks  model.Resources
		want  string
	}{
		{"the type that others insist on", []NodeInfo{newTestNode("a", t4, 4), newTestNode("b", a100, 4)}, mixOfRequests(one, gpus(1, "t4")), one, "b"},
		{"unless it is the one asked for", []NodeInfo{newTestNode("a", t4, 4), newTestNode("b", a100, 4)}, mixOfRequests(one, gpus(1, "t4")), gpus(1, "t4"), "a"},
		{"the node that is all free", []NodeInfo{newTestNode("a", a100, 8), withHolder(newTestNode("b", a100, 8), 1000, 0)},
			mixOfRequests(one, gpus(8, "")), one, "b"},
		{"the node that is free first", []NodeInfo{withHolder(newTestNode("a", a100, 8), 1000, 0),
			withHolder(newTestNode("b", a100, 8), 1000, 0, 1, 2)}, mixOfRequests(one, gpus(8, "")), one, "b"},
		{"the part of a GPU that a common share fits", []NodeInfo{withHolder(newTestNode("a", a100, 1), 400, 0), withHolder(newTestNode("b", a100, 1), 300, 0)},
			mixOfRequests(fraction), model.Resources{GPUCount: 1, GPUFraction: 100}, "b"},
		{"cores without which GPUs stay idle",
			[]NodeInfo{newTestNode("a", a100, 4), withChange(newTestNode("b", a100, 4), func(n *NodeInfo) { n.Total.CPUMilli *= 2 })},
			mixOfRequests(heavy), model.Resources{CPUMilli: 16000}, "b"},
	} {
		got := placeAll(clusterInfo{Nodes: test.nodes, Mix: test.mix}, []Request{{Resources: test.asks}})[0]
		if got.Node != test.want {
			t.Errorf("%s: placed on %q, want %q", test.name, got.Node, test.want)
		}
	}
}

// A Fleet, which keeps its state, refuses the same requests as placeAll, which reads all nodes.
func TestFleetRefusesAsPlaceDoes(t *testing.T) {
	var nodes []*NodeInfo
	for i := range 6 {
		n := newTestNode(fmt.Sprint(i), []string{a100, t4}[i%2], 4)
		nodes = append(nodes, &n)
	}
	f := NewFleet(nodes)
	asks := []model.Resources{gpus(1, ""), gpus(4, ""), {GPUCount: 1, GPUFraction: 300, CPUMilli: 500}, gpus(1, "t4"), gpus(2, "")}
	for i := range 30 {
		r := Request{Run: fmt.Sprint(i), Resources: asks[i%len(asks)]}
		var view clusterInfo
		for _, n := range nodes {
			view.Nodes = append(view.Nodes, *n)
		}
		on, devices := f.Place(&r)
		want := placeAll(view, []Request{r})[0]
		if (on == nil) != (want.Node == "") {
			t.Fatalf("request %d: the fleet %v, placeAll %+v", i, on, want)
		}
		if on == nil {
			continue
		}
		withHolder(*on, want.Devices[0].Milli, devices...)
		on.Used.CPUMilli += r.Resources.CPUMilli
		if i%3 == 0 { // reading the node again gives the same state
			at, _ := findNode(f.nodes, on.ID)
			before := f.nodes[at].free.CPUMilli
			f.Refresh(on.ID)
			if diff := cmp.Diff(before, f.nodes[at].free.CPUMilli); diff != "" {
				t.Fatal(diff)
			}
		}
	}
}
