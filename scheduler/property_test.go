package scheduler

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"berth/gpu"
	"berth/model"
	"berth/scheduler/score"
	"berth/state/fit"
)

// These functions implement the rules of placement a second time, in the simplest way: they try
// each set of devices for one request at a time.

// fitsNaively reports whether a node can run a request on exactly these devices.
func fitsNaively(n *NodeInfo, r *Request, milli int, chosen []int) bool {
	if n.Status != 0 || r.Node != "" && r.Node != n.ID || milli < 1000 && !n.AllowsSharing {
		return false
	}
	if n.Used.CPUMilli+r.Resources.CPUMilli > n.Total.CPUMilli ||
		n.Used.MemoryMiB+r.Resources.MemoryMiB > n.Total.MemoryMiB ||
		addsNaively(n, r) > 0 && n.Used.StorageMiB+addsNaively(n, r) > n.Total.StorageMiB {
		return false
	}
	for _, i := range chosen {
		d := &n.Devices[i]
		if d.Missing || d.Unusable != "" || d.Health != gpu.Healthy || d.HeldMilli()+milli > 1000 ||
			!d.HasMemory(r.Resources.GPUMemoryMiB) || !gpu.Matches(r.Resources.GPUType, &d.Info) {
			return false
		}
		for _, n := range d.Holders {
			if n.Releasing || n.Stuck {
				return false
			}
		}
		for j := range n.Devices {
			related := n.Devices[j].Parent == d.UUID || d.Parent == n.Devices[j].UUID
			if related && (n.Devices[j].HeldMilli() > 0 || slices.Contains(chosen, j)) {
				return false
			}
		}
	}
	return true
}

// addsNaively returns by how much a request raises the used storage of a node.
func addsNaively(n *NodeInfo, r *Request) int64 {
	if r.Node == n.ID {
		return max(0, r.Resources.StorageMiB-r.ExistingVolumeMiB)
	}
	return r.Resources.StorageMiB
}

func countAndMilli(r *Request) (count, milli int) {
	if fraction := r.Resources.GPUFraction; fraction > 0 && fraction < 1000 {
		return max(1, r.Resources.GPUCount), fraction
	}
	return r.Resources.GPUCount, 1000
}

// possibleNaively reports whether a request fits on any set of the node's devices.
func possibleNaively(n *NodeInfo, r *Request) bool {
	count, milli := countAndMilli(r)
	for set := range uint(1) << len(n.Devices) {
		if popcount(set) != count {
			continue
		}
		var chosen []int
		for i := range n.Devices {
			if set>>i&1 == 1 {
				chosen = append(chosen, i)
			}
		}
		if fitsNaively(n, r, milli, chosen) {
			return true
		}
	}
	return false
}

// withoutUsage returns the node as it would be without runs and without problems. The driver may list a
// missing GPU again, but not a missing MIG slice.
func withoutUsage(n NodeInfo) NodeInfo {
	n.Status, n.Used = 0, fit.Capacity{}
	n.Devices = slices.Clone(n.Devices)
	for i := range n.Devices {
		d := &n.Devices[i]
		d.Holders, d.Health, d.Missing = nil, gpu.Healthy, d.Missing && d.Parent != ""
	}
	return n
}

func drawDevice(t *rapid.T, node, i int) gpu.Device {
	model := rapid.SampledFrom([]string{a100, a100, t4}).Draw(t, "model")
	d := gpu.Device{Health: gpu.Healthy, Info: gpu.Info{
		UUID: fmt.Sprintf("GPU-%d-%d", node, i), Model: model, Type: gpu.TypeName(model), Vendor: "NVIDIA",
		MemoryMiB: rapid.SampledFrom([]int64{16384, 40960}).Draw(t, "device memory"),
	}}
	switch rapid.IntRange(0, 10).Draw(t, "condition") {
	case 10:
		d.Unusable = "left out"
	case 0:
		d.Missing = true
	case 1:
		d.Health = gpu.Unhealthy
	case 2:
		d.Holders = []gpu.Holder{{Run: "x", Milli: 300, Releasing: true}}
	case 3:
		d.Holders = []gpu.Holder{{Run: "x", Milli: 1000, Stuck: true}}
	case 4:
		d.Holders = []gpu.Holder{{Run: "x", Milli: 1000}}
	case 5:
		d.Holders = []gpu.Holder{{Run: "x", Milli: rapid.IntRange(1, 999).Draw(t, "held")}}
	}
	return d
}

func drawNode(t *rapid.T, id int) NodeInfo {
	n := NodeInfo{
		ID: fmt.Sprint(id), Name: fmt.Sprint(id), HasReportedDevices: true,
		Status:        rapid.SampledFrom([]fit.Problems{0, 0, 0, fit.NodeDraining}).Draw(t, "closed"),
		AllowsSharing: rapid.IntRange(0, 4).Draw(t, "shares") > 0,
		Total:         fit.Capacity{CPUMilli: 8000, MemoryMiB: 8192, StorageMiB: 8192},
		Used: fit.Capacity{CPUMilli: 1000 * rapid.Int64Range(0, 8).Draw(t, "used cores"),
			StorageMiB: rapid.SampledFrom([]int64{0, 0, 5000, 9000}).Draw(t, "used storage")},
	}
	for i := range rapid.IntRange(0, 6).Draw(t, "devices") {
		n.Devices = append(n.Devices, drawDevice(t, id, i))
		if i > 0 && rapid.IntRange(0, 3).Draw(t, "slice") == 0 {
			n.Devices[i].Parent = n.Devices[0].UUID
			n.Devices[i].Type += "-MIG-1G"
		}
	}
	if len(n.Devices) == 0 {
		n.HasReportedDevices = rapid.Bool().Draw(t, "reported")
	}
	return n
}

func drawRequest(t *rapid.T, i, nodes int) Request {
	r := Request{Run: fmt.Sprint("run-", i), Resources: model.Resources{
		GPUCount:     rapid.IntRange(0, 4).Draw(t, "count"),
		GPUType:      rapid.SampledFrom([]string{"", "", "a100", "t4", "t4|a100", "h100", "t4|t4-mig|a100|a100-sxm4-80gb-mig", "a100-sxm4-80gb-mig"}).Draw(t, "type"),
		GPUMemoryMiB: rapid.SampledFrom([]int64{0, 0, 40960}).Draw(t, "memory of the device"),
		GPUFraction:  rapid.SampledFrom([]int{0, 0, 1, 300, 700, 999, 1000}).Draw(t, "share"),
		CPUMilli:     1000 * rapid.Int64Range(0, 9).Draw(t, "cores"),
		MemoryMiB:    rapid.SampledFrom([]int64{0, 3000, 8192, 9000}).Draw(t, "memory"),
		StorageMiB:   rapid.SampledFrom([]int64{0, 3000, 8192}).Draw(t, "storage"),
	}}
	if rapid.IntRange(0, 4).Draw(t, "pin") == 0 {
		r.Node = fmt.Sprint(rapid.IntRange(0, nodes).Draw(t, "pinned to")) // the last number is a node that is gone
		r.ExistingVolumeMiB = rapid.SampledFrom([]int64{1000, 3000, 9000}).Draw(t, "has")
	}
	return r
}

// Each placement is valid by the simple rules. Each refused request fits on no set of devices
// of any node, and the reason is final exactly if no idle node could run the request.
func TestPlaceAgainstNaiveRules(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var nodes []NodeInfo
		for i := range rapid.IntRange(1, 3).Draw(t, "nodes") {
			nodes = append(nodes, drawNode(t, i))
		}
		var requests []Request
		for i := range rapid.IntRange(1, 5).Draw(t, "requests") {
			requests = append(requests, drawRequest(t, i, len(nodes)))
		}
		mix := drawMix(t, requests)
		before := clone(nodes)
		decisions := placeAll(clusterInfo{Nodes: nodes, Mix: mix}, requests)
		if diff := cmp.Diff(before, nodes, cmp.AllowUnexported(NodeInfo{}, nodeCalendar{})); diff != "" {
			t.Fatalf("placeAll changed its view (-before +after):\n%s", diff)
		}
		if shuffled := placeAll(clusterInfo{Nodes: shuffle(t, nodes), Mix: mix}, requests); !cmp.Equal(decisions, shuffled) {
			t.Fatalf("the order of nodes matters:\n%s", cmp.Diff(decisions, shuffled))
		}
		for i := range requests {
			d, r := &decisions[i], &requests[i]
			if d.Run != r.Run || (d.Reason == nil) != (d.Node != "") {
				t.Fatalf("decision %+v for %+v", d, r)
			}
			if r.Resources.CPUMilli == 0 {
				r.Resources.CPUMilli = model.DefaultCPUMilli
			}
			if r.Resources.MemoryMiB == 0 {
				r.Resources.MemoryMiB = model.DefaultMemoryMiB
			}
			if d.Reason == nil {
				takeNaively(t, nodes, r, d)
				continue
			}
			mustRefuse(t, nodes, r, d.Reason)
		}
	})
}

// A missing GPU and the MIG slice of this GPU count as a single device.
func TestMissingGPUWithASlice(t *testing.T) {
	info := gpu.Info{UUID: "GPU-0", Model: a100, Type: gpu.TypeName(a100), MemoryMiB: 40960}
	slice := info
	slice.UUID, slice.Parent, slice.Type = "MIG-0", info.UUID, info.Type+"-MIG-1G"
	n := NodeInfo{ID: "0", Name: "0", HasReportedDevices: true, Devices: []gpu.Device{
		{Info: info, Health: gpu.Healthy, Missing: true}, {Info: slice, Health: gpu.Unhealthy},
	}}
	request := Request{Run: "run-0", Resources: model.Resources{GPUCount: 2, GPUType: "a100|a100-sxm4-80gb-mig"}}
	if d := placeAll(clusterInfo{Nodes: []NodeInfo{n}}, []Request{request}); d[0].Reason == nil || !d[0].Reason.Final() {
		t.Errorf("a run that needs both: %+v", d[0].Reason)
	}
}

// drawMix returns a mix of these requests, or an empty mix.
func drawMix(t *rapid.T, requests []Request) *score.Mix {
	mix := &score.Mix{}
	for range rapid.SampledFrom([]int{0, score.MinRequests}).Draw(t, "seen before") {
		for i := range requests {
			mix.Add(requests[i].Resources)
		}
	}
	return mix
}

func mustRefuse(t *rapid.T, nodes []NodeInfo, r *Request, reason *Reason) {
	ever := false
	anywhere := *r
	anywhere.Node = ""
	for i := range nodes {
		if possibleNaively(&nodes[i], r) {
			t.Fatalf("%+v refused (%+v), but node %s could", r, reason, nodes[i].ID)
		}
		empty, want := withoutUsage(nodes[i]), anywhere
		if !empty.HasReportedDevices { // its resources are unknown
			ever = true
			continue
		}
		if empty.ID == r.Node {
			want.Resources.StorageMiB = min(addsNaively(&empty, r), want.Resources.StorageMiB)
		}
		ever = ever || possibleNaively(&empty, &want)
	}
	if reason.Final() == ever {
		t.Fatalf("%+v: final %v (%+v), an idle node could: %v", r, reason.Final(), reason, ever)
	}
}

// takeNaively checks a placement and adds it to the nodes.
func takeNaively(t *rapid.T, nodes []NodeInfo, r *Request, d *Decision) {
	n := &nodes[slices.IndexFunc(nodes, func(n NodeInfo) bool { return n.ID == d.Node })]
	count, milli := countAndMilli(r)
	var chosen []int
	for _, a := range d.Devices {
		i := slices.IndexFunc(n.Devices, func(x gpu.Device) bool { return x.UUID == a.UUID })
		if i < 0 || a.Milli != milli || slices.Contains(chosen, i) {
			t.Fatalf("%+v got %+v", r, d)
		}
		chosen = append(chosen, i)
	}
	if len(chosen) != count || !fitsNaively(n, r, milli, chosen) {
		t.Fatalf("%+v got %+v, which breaks a rule", r, d)
	}
	n.Used.CPUMilli += r.Resources.CPUMilli
	n.Used.MemoryMiB += r.Resources.MemoryMiB
	n.Used.StorageMiB += addsNaively(n, r)
	for _, i := range chosen {
		n.Devices[i].Holders = append(n.Devices[i].Holders, gpu.Holder{Run: r.Run, Milli: milli})
		if n.Devices[i].HeldMilli() > 1000 {
			t.Fatalf("%s is held %d milli", n.Devices[i].UUID, n.Devices[i].HeldMilli())
		}
	}
}

func clone(nodes []NodeInfo) []NodeInfo {
	copied := slices.Clone(nodes)
	for i := range copied {
		copied[i].Devices = slices.Clone(copied[i].Devices)
	}
	return copied
}

func shuffle[T any](t *rapid.T, list []T) []T {
	shuffled := slices.Clone(list)
	random := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "order"), 0))
	random.Shuffle(len(shuffled), func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
	return shuffled
}
