package score

import (
	"fmt"
	"math"
	"testing"

	"pgregory.net/rapid"

	"berth/gpu"
	"berth/model"
	"berth/state/fit"
)

// fakeNodes are nodes for one request.
type fakeNodes struct {
	nodes   []fakeNode
	request model.Resources
}

type fakeNode struct {
	Node
	closed, hasNoStorage bool
}

func (f *fakeNodes) Len() int           { return len(f.nodes) }
func (f *fakeNodes) Less(a, b int) bool { return a < b }
func (f *fakeNodes) Describe(node int) (Node, bool) {
	return f.nodes[node].Node, !f.nodes[node].closed
}

func (f *fakeNodes) Fits(node int) bool {
	n, r := &f.nodes[node], &f.request
	if n.closed || n.hasNoStorage || r.CPUMilli > n.CPUMilli || r.MemoryMiB > n.MemoryMiB || r.IsShared() && !n.AllowsSharing {
		return false
	}
	free := 0
	for _, d := range n.Devices {
		if d.HasRoom && d.HeldMilli+r.MilliPerGPU() <= gpu.MilliPerDevice && fit.CheckHardware(&d.Info.Info, r) == 0 {
			free++
		}
	}
	return free >= r.GPUCount
}

func drawNode(t *rapid.T) (n fakeNode) {
	n.CPUMilli, n.MemoryMiB = 1000*rapid.Int64Range(0, 8).Draw(t, "cores"), 1024*rapid.Int64Range(0, 8).Draw(t, "memory")
	n.AllowsSharing = rapid.IntRange(0, 4).Draw(t, "sharing") > 0
	kind := rapid.SampledFrom([]string{"A100", "T4"}).Draw(t, "type")
	for i := range rapid.IntRange(0, maxPartlyFree+1).Draw(t, "GPUs") {
		d := Device{Info: &gpu.Device{Info: gpu.Info{UUID: fmt.Sprint(i), Type: kind}}, IsUsable: true, HasRoom: true}
		switch rapid.IntRange(0, 9).Draw(t, "state") {
		case 0:
			d.IsUsable, d.HasRoom = false, false
		case 1:
			d.HeldMilli = gpu.MilliPerDevice
		case 2, 3:
			d.HeldMilli = 100 * rapid.IntRange(1, 9).Draw(t, "held")
		case 4:
			d.Info.Type = "T4"
		}
		n.Devices = append(n.Devices, d)
	}
	return n
}

func drawRequest(t *rapid.T) model.Resources {
	r := model.Resources{GPUCount: rapid.IntRange(0, 3).Draw(t, "count"), GPUType: rapid.SampledFrom([]string{"", "", "t4"}).Draw(t, "wanted type"),
		CPUMilli: 500 * rapid.Int64Range(0, 6).Draw(t, "wanted cores"), MemoryMiB: 512 * rapid.Int64Range(0, 6).Draw(t, "wanted memory")}
	if r.GPUCount == 1 && rapid.Bool().Draw(t, "shared") {
		r.GPUFraction = 100 * rapid.IntRange(1, 9).Draw(t, "share")
	}
	return r
}

// cheapestWithoutGroups computes the cost of each node by itself.
func cheapestWithoutGroups(s *Scorer, nodes *fakeNodes) int {
	wanted, best, lowest := s.shapeOf(&nodes.request), -1, math.Inf(1)
	for i := range nodes.nodes {
		if !nodes.Fits(i) {
			continue
		}
		alone := nodeGroup{nodeClass: nodeClass{summary: s.summarize(&nodes.nodes[i].Node)}}
		if cost := s.cost(&alone, &wanted); cost < lowest {
			best, lowest = i, cost
		}
	}
	return best
}

// TestGroupsDontChangeTheChoice compares the choice by groups with the choice among single
// nodes, while nodes change.
func TestGroupsDontChangeTheChoice(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		nodes := &fakeNodes{}
		for range rapid.IntRange(1, 4).Draw(t, "kinds of node") {
			n := drawNode(t)
			for range rapid.IntRange(1, 3).Draw(t, "equal hosts") {
				nodes.nodes = append(nodes.nodes, n)
			}
		}
		s := &Scorer{Mix: &Mix{}}
		for range 3 {
			r := drawRequest(t)
			for range MinRequests {
				s.Mix.Add(r)
			}
		}
		for range 12 {
			i := rapid.IntRange(0, len(nodes.nodes)-1).Draw(t, "changed host")
			nodes.nodes[i] = drawNode(t)
			nodes.nodes[i].closed, nodes.nodes[i].hasNoStorage = rapid.IntRange(0, 4).Draw(t, "closed") == 0, rapid.IntRange(0, 4).Draw(t, "full") == 0
			s.MarkChanged(i)
			nodes.request = drawRequest(t)
			if !s.Prepare(nodes) {
				return // a single node
			}
			if want, got := cheapestWithoutGroups(s, nodes), s.Cheapest(nodes, &nodes.request); got != want {
				t.Fatalf("%+v goes to host %d, want %d", nodes.request, got, want)
			}
		}
	})
}
