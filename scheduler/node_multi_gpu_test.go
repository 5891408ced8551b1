package scheduler

import (
	"fmt"
	"strings"
	"testing"

	"berth/gpu"
	"berth/model"
)

func TestGPUsThatWorkOnlyAlone(t *testing.T) {
	node := func(size, faulty int, onFault model.FaultPolicy) NodeInfo {
		return withChange(newTestNode("a", t4, size), func(n *NodeInfo) {
			n.OnFault = onFault
			for i := range faulty {
				n.Devices[i].Health, n.Devices[i].Severity = gpu.Unhealthy, gpu.SingleGPUOnly
			}
		})
	}
	for name, c := range map[string]struct {
		node    NodeInfo
		request Request
		want    string // the GPUs, or a part of the reason
	}{
		"one GPU":      {node(1, 1, ""), Request{Resources: gpus(1, "")}, "GPU-a-00"},
		"another pair": {node(4, 2, ""), Request{Resources: gpus(2, "")}, "GPU-a-02 GPU-a-03"},
		"no pair":      {node(2, 1, ""), Request{Resources: gpus(2, "")}, "waiting_for_gpu a has 1 of 2 GPUs with a fault that prevents multi-GPU runs"},
		"busy pair":    {withHolder(node(3, 1, ""), 1000, 2), Request{Resources: gpus(2, "")}, "waiting_for_gpu a has only 1 free GPU"},
		"gang member":  {node(1, 1, ""), Request{Resources: gpus(1, ""), IsGangRank: true}, "waiting for a GPU repair"},
		"observe":      {node(2, 2, model.FaultObserve), Request{Resources: gpus(2, "")}, "GPU-a-00 GPU-a-01"},
	} {
		decision, got := placeAll(clusterInfo{Nodes: []NodeInfo{c.node}}, []Request{c.request})[0], ""
		for _, d := range decision.Devices {
			got += d.UUID + " "
		}
		if r := decision.Reason; r != nil {
			got = fmt.Sprintln(r.Code, r.Message, r.Summary)
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

func TestRunWaitsForATestedGPU(t *testing.T) {
	node := withChange(newTestNode("a", t4, 2), func(n *NodeInfo) { n.Devices[0].Reason = gpu.ReasonChecking })
	n, d := newNode(&node), newDemand(&Request{Resources: gpus(2, "")})
	if text := d.candidateOn(&n).describeGPUs(); d.fitsOn(&n) || !strings.HasSuffix(text, "has 1 of 2 free (1 in a health check)") {
		t.Errorf("the run fits, or waits because %s", text)
	}
	if idle := n.withoutRuns(d); !d.fitsOn(&idle) {
		t.Error("the run never fits")
	}
}
