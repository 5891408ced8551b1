package scheduler

import (
	"fmt"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"berth/gpu"
	"berth/model"
	"berth/scheduler/score"
	"berth/state/fit"
)

// newTestNode returns a node with 64 cores, 512 GiB of memory, 1 TiB of storage and n free
// devices without links. Runs may share the devices.
func newTestNode(id, model string, n int) NodeInfo {
	node := NodeInfo{ID: id, Name: id, HasReportedDevices: true, AllowsSharing: true, Total: fit.Capacity{CPUMilli: 64000, MemoryMiB: 524288, StorageMiB: 1048576}}
	for i := range n {
		node.Devices = append(node.Devices, gpu.Device{
			Info: gpu.Info{
				UUID: fmt.Sprintf("GPU-%s-%02d", id, i), Index: i, Model: model, Type: gpu.TypeName(model),
				Vendor: "NVIDIA", MemoryMiB: 40960,
			},
			Node: id, State: gpu.Free, Health: gpu.Healthy,
		})
	}
	return node
}

// withLinks sets the link of each pair of devices.
func withLinks(n NodeInfo, link func(i, j int) gpu.Link) NodeInfo {
	for i := range n.Devices {
		for j := i + 1; j < len(n.Devices); j++ {
			l := link(i, j)
			l.A, l.B = n.Devices[i].UUID, n.Devices[j].UUID
			n.Links = append(n.Links, l)
		}
	}
	return n
}

// withHolder gives thousandths of some devices to another run.
func withHolder(n NodeInfo, milli int, devices ...int) NodeInfo {
	for _, i := range devices {
		n.Devices[i].Holders = append(n.Devices[i].Holders, gpu.Holder{Run: "other", Milli: milli})
	}
	return n
}

func withChange(n NodeInfo, change func(*NodeInfo)) NodeInfo {
	change(&n)
	return n
}

func gpus(count int, kind string) model.Resources {
	return model.Resources{GPUCount: count, GPUType: kind, CPUMilli: 1000, MemoryMiB: 1024, StorageMiB: 1024}
}

// clusterInfo has the nodes of a test, and the mix of its requests, which may be nil.
type clusterInfo struct {
	Nodes []NodeInfo
	Mix   *score.Mix
}

func newNodes(view clusterInfo) []nodeState {
	nodes := make([]nodeState, len(view.Nodes))
	for i := range view.Nodes {
		nodes[i] = newNode(&view.Nodes[i])
	}
	sortNodes(nodes)
	return nodes
}

// placeAll returns one decision for each request, in the same order, without the queue and the limits of a
// round. Each request gets what the earlier requests left. The order of the nodes doesn't matter.
func placeAll(view clusterInfo, requests []Request) []Decision {
	nodes, scores := newNodes(view), &score.Scorer{Mix: view.Mix}
	decisions := make([]Decision, len(requests))
	for i := range requests {
		d := newDemand(&requests[i])
		if n, chosen := findBest(nodes, scores, d); n != nil {
			n.allocate(d, chosen)
			scores.MarkChanged(n.index)
			decisions[i] = newDecision(d, n, chosen)
		} else {
			decisions[i] = Decision{Run: requests[i].Run, Reason: explain(nodes, d)}
		}
	}
	return decisions
}

func place(nodes []NodeInfo, resources ...model.Resources) []Decision {
	var requests []Request
	for i, r := range resources {
		requests = append(requests, Request{Run: fmt.Sprint(i), Resources: r})
	}
	return placeAll(clusterInfo{Nodes: nodes}, requests)
}

const a100, h100, t4 = "NVIDIA A100-SXM4-80GB", "NVIDIA H100 80GB HBM3", "Tesla T4"

func TestReasons(t *testing.T) {
	full := func(id, model string) NodeInfo {
		return withHolder(newTestNode(id, model, 8), 1000, 0, 1, 2, 3, 4, 5, 6)
	}
	closedNode := func(status fit.Problems) NodeInfo {
		return withChange(newTestNode("d", h100, 8), func(n *NodeInfo) { n.Status = status })
	}
	silent := NodeInfo{ID: "s", Name: "s", Total: fit.Capacity{CPUMilli: 64000, MemoryMiB: 524288, StorageMiB: 1048576}}
	for _, test := range []struct {
		name    string
		nodes   []NodeInfo
		request Request
		code    Code
		message string
	}{
		{"no nodes", nil, Request{}, CodeWaitingForNode, "waiting for a node: none has joined the cluster yet"},
		{"busy and draining", []NodeInfo{full("a", h100), full("b", h100), closedNode(fit.NodeDraining)},
			Request{Resources: gpus(4, "h100")}, CodeWaitingForGPU,
			"d is draining; 2 nodes have at most 1 free H100 (needs 4)"},
		{"all closed", []NodeInfo{closedNode(fit.NodeCordoned)}, Request{Resources: gpus(1, "h100")}, CodeWaitingForNode,
			"d is cordoned"},
		{"not ready", []NodeInfo{withChange(closedNode(fit.NodeNotReady), func(n *NodeInfo) { n.Reason = "containerd_down" })}, Request{Resources: gpus(1, "h100")},
			CodeWaitingForNode, "d is not ready (containerd down)"},
		{"kind on a busy node only", []NodeInfo{newTestNode("a", t4, 2), full("b", h100)}, Request{Resources: gpus(2, "h100")},
			CodeWaitingForGPU, "a has no H100; b has only 1 free H100 (needs 2)"},
		{"share", []NodeInfo{withHolder(newTestNode("a", t4, 1), 600, 0)}, Request{Resources: model.Resources{GPUFraction: 500}},
			CodeWaitingForGPU, "a has no GPU with 50% free"},
		{"kind absent", []NodeInfo{newTestNode("a", a100, 8), newTestNode("b", t4, 2), newTestNode("c", t4, 2)}, Request{Resources: gpus(1, "h100")},
			CodeKindAbsent, "no node has H100; the cluster has 8 × A100-SXM4-80GB on 1 node, 4 × T4 on 2 nodes"},
		{"no GPUs at all", []NodeInfo{newTestNode("a", "", 0)}, Request{Resources: gpus(1, "")},
			CodeKindAbsent, "the cluster has no GPUs"},
		{"memory of the device", []NodeInfo{newTestNode("a", a100, 1)},
			Request{Resources: model.Resources{GPUCount: 1, GPUType: "a100|h100", GPUMemoryMiB: 81920}},
			CodeKindAbsent, "no node has A100 or H100 with at least 80 GiB; the cluster has 1 × A100-SXM4-80GB on 1 node"},
		{"vendor", []NodeInfo{newTestNode("a", a100, 1)}, Request{Resources: model.Resources{GPUCount: 1, GPUVendor: "amd"}},
			CodeKindAbsent, "no node has AMD GPUs; the cluster has 1 × A100-SXM4-80GB on 1 node"},
		{"kind on a closed node waits", []NodeInfo{newTestNode("a", t4, 1), closedNode(fit.NodeUnreachable)}, Request{Resources: gpus(1, "h100")},
			CodeWaitingForNode, "d is unreachable; a has no H100"},
		{"kind unknown while a node is silent", []NodeInfo{newTestNode("a", t4, 1), silent}, Request{Resources: gpus(1, "h100")},
			CodeWaitingForGPU, "s has no GPU inventory yet; a has no H100"},
		{"missing devices may come back", []NodeInfo{withChange(newTestNode("a", t4, 1), func(n *NodeInfo) { n.Devices[0].Missing = true })},
			Request{Resources: gpus(1, "t4")}, CodeWaitingForGPU, "a has T4 that the driver no longer detects"},
		{"broken devices do", []NodeInfo{withChange(newTestNode("a", t4, 1), func(n *NodeInfo) { n.Devices[0].Health = gpu.Unhealthy })},
			Request{Resources: gpus(1, "t4")}, CodeWaitingForGPU, "a has no free T4"},
		{"a profile that no GPU was cut into", []NodeInfo{withChange(newTestNode("a", a100, 3), func(n *NodeInfo) {
			n.Devices[0].Unusable = "MIG is enabled"
			n.Devices[1].Parent, n.Devices[1].Type = n.Devices[0].UUID, "A100-SXM4-80GB-MIG-3G.40GB"
			n.Devices[2].Parent, n.Devices[2].Type = n.Devices[0].UUID, "A100-SXM4-80GB-MIG-3G.40GB"
		})}, Request{Resources: gpus(1, "a100-sxm4-80gb-mig-1g.10gb")}, CodeKindAbsent,
			"no node has A100-SXM4-80GB-MIG-1G.10GB; " +
				"the cluster has 2 × A100-SXM4-80GB-MIG-3G.40GB on 1 node, 1 × A100-SXM4-80GB (unusable: MIG is enabled). " +
				"Request another GPU type, or ask an admin to create a MIG slice with this profile"},
		{"a slice that is left out", []NodeInfo{withChange(newTestNode("a", a100, 2), func(n *NodeInfo) {
			n.Devices[0].Unusable = "MIG is enabled"
			n.Devices[1].Parent, n.Devices[1].Type, n.Devices[1].Unusable = n.Devices[0].UUID, "A100-MIG-3G.40GB", "left out by [gpu] exclude"
		})}, Request{Resources: gpus(1, "a100-mig-3g.40gb")}, CodeKindAbsent,
			"no node has A100-MIG-3G.40GB; the cluster has 1 × A100-MIG-3G.40GB (unusable: left out by [gpu] exclude), " +
				"1 × A100-SXM4-80GB (unusable: MIG is enabled)"},
		{"count over any node", []NodeInfo{newTestNode("a", a100, 8), newTestNode("b", a100, 4)}, Request{Resources: gpus(12, "a100")},
			CodeCountImpossible, "no node has 12 A100 (max 8 per node); the cluster has 12 × A100-SXM4-80GB on 2 nodes"},
		{"some nodes too small", []NodeInfo{full("a", a100), newTestNode("b", a100, 1)}, Request{Resources: gpus(2, "a100")},
			CodeWaitingForGPU, "b has only 1 A100; a has only 1 free A100 (needs 2)"},
		{"cores over any node", []NodeInfo{newTestNode("a", a100, 1)}, Request{Resources: model.Resources{CPUMilli: 64500}},
			CodeResourcesImpossible, "no node has 64.5 CPUs (max 64 CPUs). Request less (--cpus)"},
		{"cores of a node that has reported nothing yet", []NodeInfo{withChange(newTestNode("a", "", 0), func(n *NodeInfo) {
			n.HasReportedDevices, n.Total = false, fit.Capacity{}
		})}, Request{Resources: model.Resources{CPUMilli: 1000}}, CodeWaitingForCPU, "a has no CPUs free (needs 1 CPU)"},
		{"memory over the nodes with the GPU",
			[]NodeInfo{newTestNode("a", a100, 1), withChange(newTestNode("b", "", 0), func(n *NodeInfo) { n.Total.MemoryMiB *= 4 })},
			Request{Resources: model.Resources{GPUCount: 1, MemoryMiB: 600000}},
			CodeResourcesImpossible, "no node with 1 GPU has 585.9 GiB of memory (max 512 GiB). Request less (--memory)"},
		{"storage over any node", []NodeInfo{newTestNode("a", a100, 1)}, Request{Resources: model.Resources{StorageMiB: 2000000}},
			CodeResourcesImpossible, "no node has 1.9 TiB of storage (max 1 TiB). Request less (--storage)"},
		{"cores taken", []NodeInfo{withChange(newTestNode("a", a100, 1), func(n *NodeInfo) { n.Used.CPUMilli = 62500 })},
			Request{Resources: model.Resources{CPUMilli: 2000}}, CodeWaitingForCPU, "a has only 1.5 CPUs free (needs 2 CPUs)"},
		{"memory taken", []NodeInfo{withChange(newTestNode("a", a100, 1), func(n *NodeInfo) { n.Used.MemoryMiB = 524000 })},
			Request{Resources: model.Resources{MemoryMiB: 1024}}, CodeWaitingForMemory, "a has only 288 MiB of memory free (needs 1 GiB)"},
		{"storage taken", []NodeInfo{withChange(newTestNode("a", a100, 1), func(n *NodeInfo) { n.Used.StorageMiB = 1048000 })},
			Request{Resources: model.Resources{StorageMiB: 1024}}, CodeWaitingForStorage, "a has only 576 MiB of storage free (needs 1 GiB)"},
		{"detached volumes", []NodeInfo{withChange(newTestNode("a", a100, 1), func(n *NodeInfo) { n.Used.StorageMiB, n.DetachedVolumesMiB = 1048000, 4000 })},
			Request{Resources: model.Resources{StorageMiB: 1024}}, CodeWaitingForStorage,
			"a has only 576 MiB of storage free (needs 1 GiB); detached volumes use 3.9 GiB (delete them to free space)"},
		{"volume that grows too far", []NodeInfo{withChange(newTestNode("a", a100, 1), func(n *NodeInfo) { n.Used.StorageMiB = 1048000 })},
			Request{Resources: model.Resources{StorageMiB: 1025}, Node: "a", ExistingVolumeMiB: 448}, CodeWaitingForStorage,
			"a has only 1 GiB of storage free (needs 1.001 GiB)"},
		{"no sharing", []NodeInfo{withChange(newTestNode("a", t4, 1), func(n *NodeInfo) { n.AllowsSharing = false }), newTestNode("b", a100, 1)},
			Request{Resources: model.Resources{GPUCount: 1, GPUType: "t4", GPUFraction: 500}}, CodeSharingOff,
			"GPU sharing is disabled on all nodes with T4. Request whole GPUs, or enable [gpu] sharing on a node"},
		{"no sharing here", []NodeInfo{withChange(newTestNode("a", t4, 1), func(n *NodeInfo) { n.AllowsSharing = false }), full("b", t4)},
			Request{Resources: model.Resources{GPUCount: 4, GPUFraction: 500}}, CodeWaitingForGPU,
			"a has only 1 GPU; b has only 1 GPU with 50% free (needs 4)"},
		{"sharing unknown while a node is silent", []NodeInfo{silent}, Request{Resources: model.Resources{GPUCount: 1, GPUFraction: 500}},
			CodeWaitingForGPU, "s has no GPU inventory yet"},
		{"unusable", []NodeInfo{withChange(newTestNode("a", t4, 2), func(n *NodeInfo) { n.Devices[0].Unusable = "left out by [gpu] exclude" })},
			Request{Resources: gpus(2, "t4")}, CodeCountImpossible,
			"no node has 2 T4 (max 1 per node); the cluster has 1 × T4 on 1 node, 1 × T4 (unusable: left out by [gpu] exclude)"},
		{"all unusable", []NodeInfo{full("b", h100), withChange(newTestNode("a", h100, 1), func(n *NodeInfo) { n.Devices[0].Unusable = "MIG is on" })},
			Request{Resources: gpus(2, "h100")}, CodeWaitingForGPU,
			"a has only unusable H100 (MIG is on); b has only 1 free H100 (needs 2)"},
		{"volume on a busy node", []NodeInfo{full("a", h100), newTestNode("b", h100, 8)}, Request{Resources: gpus(2, "h100"), Node: "a"},
			CodeWaitingForGPU, "b has no access to the volume; a has only 1 free H100 (needs 2)"},
		{"volume on a node that is gone", []NodeInfo{newTestNode("b", h100, 8)}, Request{Node: "a"},
			CodeWaitingForVolume, "waiting for node a, which stores its volume but is no longer in the cluster. No other node can take the volume right now"},
		{"volume on a node that takes no runs",
			[]NodeInfo{withChange(newTestNode("a", h100, 8), func(n *NodeInfo) { n.Status = fit.NodeDraining }), newTestNode("b", h100, 8)},
			Request{Resources: gpus(2, "h100"), Node: "a"}, CodeWaitingForVolume,
			"waiting for node a, which stores its volume but is draining. No other node can take the volume right now"},
		{"volume where it can never run", []NodeInfo{newTestNode("a", t4, 8), newTestNode("b", h100, 8)}, Request{Resources: gpus(2, "h100"), Node: "a"},
			CodeWaitingForVolume,
			"waiting for node a, which stores its volume but has no H100. No other node can take the volume right now"},
	} {
		got := placeAll(clusterInfo{Nodes: test.nodes}, []Request{test.request})[0]
		if got.Reason == nil {
			t.Errorf("%s: placed on %s", test.name, got.Node)
			continue
		}
		if diff := cmp.Diff(Reason{Code: test.code, Message: test.message},
			Reason{Code: got.Reason.Code, Message: got.Reason.Message + got.Reason.AdviceFormat}); diff != "" {
			t.Errorf("%s (-want +got):\n%s", test.name, diff)
		}
	}
}

func TestLaterRunsSeeWhatEarlierOnesTook(t *testing.T) {
	got := place([]NodeInfo{newTestNode("a", a100, 4)}, gpus(2, ""), gpus(1, ""), gpus(2, ""), gpus(1, ""), gpus(0, ""))
	if got[0].Node != "a" || got[1].Node != "a" || got[3].Node != "a" || got[4].Node != "a" {
		t.Errorf("runs that fit weren't placed: %+v", got)
	}
	if got[2].Reason == nil || got[2].Reason.Code != CodeWaitingForGPU {
		t.Errorf("a third pair was placed on 4 devices: %+v", got[2])
	}
	seen := map[string]bool{}
	for _, d := range got {
		for _, a := range d.Devices {
			if seen[a.UUID] || a.Milli != 1000 {
				t.Errorf("%s given twice, or not whole: %d", a.UUID, a.Milli)
			}
			seen[a.UUID] = true
		}
	}
	if cpu := place([]NodeInfo{newTestNode("a", "", 0)}, model.Resources{CPUMilli: 64000}, model.Resources{CPUMilli: 1}); cpu[1].Reason == nil {
		t.Error("more cores placed than the node has")
	}
}

// Runs get only devices that are usable, healthy, present and released.
func TestUnfitDevicesAreNeverGiven(t *testing.T) {
	spoils := map[string]func(*gpu.Device){
		"held":      func(d *gpu.Device) { d.Holders = []gpu.Holder{{Run: "x", Milli: 1}} },
		"releasing": func(d *gpu.Device) { d.Holders = []gpu.Holder{{Run: "x", Milli: 1, Releasing: true}} },
		"stuck":     func(d *gpu.Device) { d.Holders = []gpu.Holder{{Run: "x", Milli: 1, Stuck: true}} },
		"missing":   func(d *gpu.Device) { d.Missing = true },
		"unhealthy": func(d *gpu.Device) { d.Health = gpu.Unhealthy },
		"unusable":  func(d *gpu.Device) { d.Unusable = "MIG is on without instances" },
		"unjudged":  func(d *gpu.Device) { d.Health = "" },
	}
	for name, spoil := range spoils {
		n := newTestNode("a", a100, 1)
		spoil(&n.Devices[0])
		if got := place([]NodeInfo{n}, gpus(1, ""))[0]; got.Node != "" {
			t.Errorf("a %s device was given whole", name)
		}
		got := place([]NodeInfo{n}, model.Resources{GPUFraction: 100})[0]
		if placed := got.Node != ""; placed != (name == "held") {
			t.Errorf("a share of a %s device: placed %v", name, placed)
		}
	}
}

func TestSlicesAndTheirDevice(t *testing.T) {
	sliced := func() NodeInfo {
		n := newTestNode("a", a100, 3)
		n.Devices[1].Parent, n.Devices[2].Parent = n.Devices[0].UUID, n.Devices[0].UUID
		n.Devices[1].MemoryMiB, n.Devices[2].MemoryMiB = 10240, 10240
		n.Devices[1].Type, n.Devices[2].Type = "A100-SXM4-80GB-MIG-1G.10GB", "A100-SXM4-80GB-MIG-1G.10GB"
		return n
	}
	const any = "a100|a100-sxm4-80gb-mig"
	big := model.Resources{GPUCount: 1, GPUMemoryMiB: 40960}
	for _, test := range []struct {
		name     string
		node     NodeInfo
		requests []model.Resources
		want     []bool
	}{
		{"slices stand for their device", sliced(), []model.Resources{gpus(2, any), gpus(1, any)}, []bool{true, false}},
		{"device, then no slice", sliced(), []model.Resources{big, gpus(1, any)}, []bool{true, false}},
		{"slice, then no device", sliced(), []model.Resources{gpus(1, any), big, gpus(1, any)}, []bool{true, false, true}},
		{"part of a slice keeps the device", sliced(), []model.Resources{{GPUFraction: 10, GPUType: any}, big}, []bool{true, false}},
		{"a held slice blocks", withHolder(sliced(), 1, 2), []model.Resources{big}, []bool{false}},
		{"a held device blocks", withHolder(sliced(), 1, 0), []model.Resources{gpus(1, any)}, []bool{false}},
		{"who doesn't name slices gets none", withHolder(sliced(), 1000, 0), []model.Resources{gpus(1, ""), gpus(1, "a100")}, []bool{false, false}},
		{"who names only slices gets no device", sliced(), []model.Resources{gpus(2, "a100-sxm4-80gb-mig"), gpus(1, "a100-sxm4-80gb-mig")}, []bool{true, false}},
	} {
		for i, d := range place([]NodeInfo{test.node}, test.requests...) {
			if placed := d.Node != ""; placed != test.want[i] {
				t.Errorf("%s: request %d placed %v, want %v", test.name, i, placed, test.want[i])
			}
		}
	}
	impossible := place([]NodeInfo{sliced()}, gpus(3, any))[0]
	if impossible.Reason == nil || impossible.Reason.Code != CodeCountImpossible {
		t.Errorf("three devices of a device and its two slices: %+v", impossible)
	}
}

func TestBestFit(t *testing.T) {
	nodes := []NodeInfo{newTestNode("a", a100, 8), withHolder(newTestNode("b", a100, 8), 1000, 0, 1, 2, 3, 4), newTestNode("c", "", 0)}
	for _, test := range []struct {
		name     string
		resource model.Resources
		want     string
	}{
		{"fills the fuller node", gpus(2, ""), "b"},
		{"keeps what only the empty node can take", gpus(4, ""), "a"},
		{"without GPUs off the GPU nodes", gpus(0, ""), "c"},
	} {
		if got := place(nodes, test.resource)[0]; got.Node != test.want {
			t.Errorf("%s: node %q, want %q", test.name, got.Node, test.want)
		}
	}
	equal := newTestNode("e", a100, 1)
	busier := withChange(newTestNode("g", a100, 1), func(n *NodeInfo) { n.Used.CPUMilli = 1 })
	gone := withChange(newTestNode("h", a100, 8), func(n *NodeInfo) {
		for i := range 6 {
			n.Devices[i].Missing = true
		}
	})
	for _, test := range []struct {
		name  string
		nodes []NodeInfo
		want  string
	}{
		{"of equal ones the first by id", []NodeInfo{newTestNode("f", a100, 1), equal}, "e"},
		{"fills cores", []NodeInfo{equal, busier}, "g"},
		{"devices that are gone aren't left", []NodeInfo{newTestNode("a", a100, 3), gone}, "h"},
	} {
		if got := place(test.nodes, gpus(1, ""))[0]; got.Node != test.want {
			t.Errorf("%s: node %q, want %q", test.name, got.Node, test.want)
		}
	}
	started := []NodeInfo{withHolder(newTestNode("a", t4, 2), 400, 1), withHolder(newTestNode("b", t4, 2), 1000, 0)}
	got := place(started, model.Resources{GPUCount: 1, GPUFraction: 500})[0]
	if len(got.Devices) != 1 || got.Devices[0] != (model.DeviceAllocation{UUID: started[0].Devices[1].UUID, Milli: 500}) {
		t.Errorf("a share broke an idle device beside a started one: %+v", got)
	}
}

// TestNodeWithImage checks that of equally good nodes, a node that has the image already is chosen, with and
// without knowledge about later requests, and never a worse node.
func TestNodeWithImage(t *testing.T) {
	withImage := func(n NodeInfo) NodeInfo {
		return withChange(n, func(n *NodeInfo) { n.Images = []model.NodeImage{{Digest: "d"}} })
	}
	nodes := []NodeInfo{newTestNode("a", "A100", 2), newTestNode("b", "A100", 2), withImage(newTestNode("c", "A100", 2)), withImage(newTestNode("d", "A100", 8))}
	for _, mix := range []*score.Mix{nil, mixOfRequests(gpus(1, ""), gpus(2, ""))} {
		for digest, want := range map[string]string{"d": "c", "other": "a", "": "a"} {
			got := placeAll(clusterInfo{Nodes: nodes, Mix: mix}, []Request{{Resources: gpus(2, ""), ImageDigest: digest}})[0]
			if got.Node != want {
				t.Errorf("image %q, mix %t: the run is on %s, want %s", digest, mix != nil, got.Node, want)
			}
		}
	}
}

func TestNodeOf(t *testing.T) {
	ready := model.Node{ID: "a", Name: "host", Ready: true, Reachable: true,
		Facts: model.NodeFacts{CPUMilli: 1, MemoryMiB: 2, StorageMiB: 3, GPUSource: "none", Sharing: "timeslice"}}
	want := NodeInfo{ID: "a", Name: "host", HasReportedDevices: true, AllowsSharing: true,
		Total: fit.Capacity{CPUMilli: 1, MemoryMiB: 2, StorageMiB: 3}, Used: fit.Capacity{CPUMilli: 1},
		Gang: fit.GangNode{ID: "a", Name: "host"}}
	if diff := cmp.Diff(want, newNodeInfo(&ready, nil, fit.Capacity{CPUMilli: 1}), cmp.AllowUnexported(NodeInfo{}, nodeCalendar{})); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	for why, change := range map[string]func(*model.Node){
		"":            func(*model.Node) {},
		"draining":    func(n *model.Node) { n.Draining, n.Cordoned = true, true },
		"cordoned":    func(n *model.Node) { n.Cordoned, n.Ready = true, false },
		"unreachable": func(n *model.Node) { n.Reachable, n.Ready = false, false },
		"not ready":   func(n *model.Node) { n.Ready = false },
	} {
		n := ready
		change(&n)
		if got := statusText(newNodeInfo(&n, nil, fit.Capacity{}).Status); got != why {
			t.Errorf("closed because %q, want %q", got, why)
		}
	}
}

func TestReasonIsFinal(t *testing.T) {
	final := []Code{CodeKindAbsent, CodeCountImpossible, CodeResourcesImpossible, CodeSharingOff, CodeShareAbsent, CodeNoMatchingNode}
	for _, code := range append(final, CodeWaitingForNode, CodeWaitingForVolume, CodeWaitingForGPU,
		CodeWaitingForCPU, CodeWaitingForMemory, CodeWaitingForStorage, CodeWaitingForShare) {
		if got := (&Reason{Code: code}).Final(); got != slices.Contains(final, code) {
			t.Errorf("%s: final %v", code, got)
		}
	}
}

func BenchmarkPlaceOneNode(b *testing.B) {
	view := clusterInfo{Nodes: []NodeInfo{nodeWithNVSwitch("a", 8)}}
	for _, count := range []int{0, 1, 4} {
		requests := []Request{{Run: "r", Resources: gpus(count, "a100")}}
		b.Run(fmt.Sprintf("gpus=%d", count), func(b *testing.B) {
			for b.Loop() {
				placeAll(view, requests)
			}
		})
	}
}

func BenchmarkPlaceThousandNodes(b *testing.B) {
	var view clusterInfo
	for i := range 1000 {
		view.Nodes = append(view.Nodes, nodeWithNVSwitch(fmt.Sprintf("n%04d", i), 8))
	}
	requests := []Request{{Run: "r", Resources: gpus(2, "a100")}}
	for b.Loop() {
		placeAll(view, requests)
	}
}

// TestMissingText checks that a waiting run names the resource that its reserved node lacks.
func TestMissingText(t *testing.T) {
	for _, c := range []struct {
		free freeResources
		code Code
		want string
	}{
		{freeResources{1, 1999, 1023}, CodeWaitingForGPU, "2 GPUs; 1 free now"},
		{freeResources{2, 1999, 1023}, CodeWaitingForCPU, "2 CPUs; 1.999 CPUs free now"},
		{freeResources{2, 2000, 1023}, CodeWaitingForMemory, "1 GiB of memory; 1023 MiB free now"},
		{freeResources{2, 2000, 1024}, CodeWaitingForStorage, "512 MiB of storage"},
	} {
		d := demand{request: &Request{Resources: model.Resources{GPUCount: 2, CPUMilli: 2000, MemoryMiB: 1024, StorageMiB: 512}}, count: 2, milli: 1000}
		if code, needed, now := d.missing(fit.CapacityOf(&d.request.Resources), &c.free); code != c.code || needed+now != c.want {
			t.Errorf("%+v: %s %q, want %s %q", c.free, code, needed+now, c.code, c.want)
		}
	}
}
