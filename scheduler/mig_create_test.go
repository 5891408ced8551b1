package scheduler

import (
	"strings"
	"testing"

	"berth/gpu"
	"berth/gpu/gputest"
)

// A node makes one slice for a run. So a run that needs more is refused if the slices don't exist, and a gang too.
func TestOnlySingleRunsWaitForANewSlice(t *testing.T) {
	host := withChange(newTestNode("a", "A100-SXM4-80GB", 1), func(n *NodeInfo) {
		n.Devices[0].Unusable = "MIG is enabled"
		n.Devices[0].MIGProfiles = []gpu.MIGProfile{{Name: "3g.40gb", MemoryMiB: 40192, Compute: 3, Instances: 2, Size: 4, Starts: []int{0, 4}}}
	})
	for _, test := range []struct {
		request Request
		runs    int
		isFinal bool
	}{
		{Request{Resources: gpus(1, "mig-3g.40gb")}, 1, false},
		{Request{Resources: gpus(1, "mig-1g.10gb")}, 1, true},
		{Request{Resources: gpus(2, "mig-3g.40gb")}, 1, true},
		{Request{Resources: gpus(1, "mig-3g.40gb")}, 2, true},
		{Request{Resources: gpus(1, "a100")}, 1, true},
	} {
		reason := explainImpossibleRuns(newHosts(clusterInfo{Nodes: []NodeInfo{host}}), newDemand(&test.request), test.runs)
		if isFinal := reason != nil && reason.Final(); isFinal != test.isFinal {
			t.Errorf("%d × %+v: %+v", test.runs, test.request.Resources, reason)
		}
	}
}

// A run waits for a new slice while the GPU can't be used.
func TestRunsWaitForTheGPUOfANewSlice(t *testing.T) {
	for _, test := range []struct {
		change func(*gpu.Device)
		want   string // part of the description
	}{
		{func(d *gpu.Device) { d.Health, d.Severity = gpu.Unhealthy, gpu.Broken }, "the GPUs on a are unavailable (see berth admin device ls)"},
		{func(d *gpu.Device) { d.Missing = true }, ""},
	} {
		host := withChange(newTestNode("a", "A100-SXM4-80GB", 1), func(n *NodeInfo) {
			n.Devices[0].Unusable, n.Devices[0].MIGProfiles = "MIG is enabled", gputest.A100Profiles()
			test.change(&n.Devices[0])
		})
		hosts, d := newHosts(clusterInfo{Nodes: []NodeInfo{host}}), newDemand(&Request{Resources: gpus(1, "mig-3g.40gb")})
		if reason := explainImpossibleRuns(hosts, d, 1); reason != nil {
			t.Errorf("the run can't wait: %+v", reason)
		}
		if text := d.candidateOn(&hosts[0]).describeGPUs(); !strings.Contains(text, test.want) {
			t.Errorf("%q lacks %q", text, test.want)
		}
	}
}
