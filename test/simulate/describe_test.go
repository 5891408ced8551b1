package simulate

import (
	"bytes"
	"testing"

	"github.com/google/go-cmp/cmp"

	"berth/gpu"
	"berth/model"
)

// The written files can be read again, and the requests accept the same GPUs as in the cluster.
func TestDescribe(t *testing.T) {
	nodes := []model.Node{
		{ID: "1", Name: "gpu-1", Facts: model.NodeFacts{CPUMilli: 4000, MemoryMiB: 400}},
		{ID: "2", Name: "mixed", Facts: model.NodeFacts{CPUMilli: 9000, MemoryMiB: 900}},
		{ID: "3", Name: "gpu-1", Facts: model.NodeFacts{CPUMilli: 1000, MemoryMiB: 100}},
	}
	device := func(node, uuid, kind string, memory int64) gpu.Device {
		return gpu.Device{Node: node, Info: gpu.Info{UUID: uuid, Type: kind, Vendor: "NVIDIA", MemoryMiB: memory}}
	}
	slice := device("2", "m1", "A100-SXM4-80GB-MIG-3G.40GB", 40000)
	slice.Parent = "b3"
	gone, broken := device("1", "a3", "T4", 16000), device("1", "a4", "T4", 16000)
	gone.Missing, broken.Unusable = true, "MIG is enabled"
	devices := []gpu.Device{
		device("1", "a1", "T4", 16000), device("1", "a2", "T4", 16000), gone, broken,
		device("2", "b1", "A100-PCIE-40GB", 40000), device("2", "b2", "A100-PCIE-40GB", 40000), device("2", "b3", "A100-SXM4-80GB", 80000), slice,
	}
	ask := func(phase model.Phase, r model.Resources) model.Run {
		r.CPUMilli, r.MemoryMiB = 100, 10
		return model.Run{Phase: phase, Resources: r}
	}
	external := ask(model.PhaseRunning, model.Resources{})
	external.Kind = model.KindExternal
	runs := []model.Run{
		ask(model.PhaseRunning, model.Resources{GPUCount: 2}),
		ask(model.PhasePending, model.Resources{GPUCount: 1, GPUFraction: 250, GPUType: "a100"}),
		ask(model.PhaseStopped, model.Resources{GPUCount: 1}),
		ask(model.PhaseRunning, model.Resources{GPUCount: 1, GPUType: "A100-SXM4-80GB-MIG-3g.40gb"}),
		ask(model.PhaseRunning, model.Resources{GPUCount: 1, GPUMemoryMiB: 100_000}),
		ask(model.PhaseRunning, model.Resources{}),
		external,
	}
	var nodeFile, podFile bytes.Buffer
	if err := WriteNodes(&nodeFile, DescribeNodes(nodes, devices)); err != nil {
		t.Fatal(err)
	}
	if err := WriteRequests(&podFile, DescribeRuns(runs, devices)); err != nil {
		t.Fatal(err)
	}
	const wantNodes = `node,cpu_milli,memory_mib,gpus,model
gpu-1,4000,400,2,T4
mixed,6000,600,2,A100-PCIE-40GB
mixed/A100-SXM4-80GB-SLICE-3G.40GB,3000,300,1,A100-SXM4-80GB-SLICE-3G.40GB
3,1000,100,0,
`
	const wantPods = `cpu_milli,memory_mib,num_gpu,gpu_milli,gpu_spec
100,10,2,1000,A100-PCIE-40GB|T4
100,10,1,250,A100-PCIE-40GB
100,10,1,1000,A100-SXM4-80GB-SLICE-3G.40GB
100,10,1,1000,none
100,10,0,0,
`
	if diff := cmp.Diff(wantNodes, nodeFile.String()); diff != "" {
		t.Errorf("nodes (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff(wantPods, podFile.String()); diff != "" {
		t.Errorf("requests (-want +got):\n%s", diff)
	}
	read, err := ReadNodes("nodes", &nodeFile)
	if err != nil {
		t.Fatal(err)
	}
	requests, err := ReadRequests("pods", &podFile)
	if err != nil {
		t.Fatal(err)
	}
	c, err := NewCluster(read)
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []bool{true, true, true, false, true} {
		p, err := c.Place(string(rune('a'+i)), requests[i])
		if err != nil || (p.Node != "") != want {
			t.Errorf("request %d gets %+v (%v), a place: want %v", i, p, err, want)
		}
	}
}
