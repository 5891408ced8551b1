package scheduler

import (
	"testing"

	"berth/gpu"
	"berth/model"
)

func TestFaultyGPUNeedsTheConsentOfNodeAndRun(t *testing.T) {
	for _, c := range []struct {
		node, run model.FaultPolicy
		severity  gpu.Severity // empty: the GPU is healthy
		fits      bool
	}{
		{model.FaultObserve, "", gpu.Worn, true},
		{model.FaultObserve, model.FaultExclude, gpu.Worn, false},
		{model.FaultObserve, model.FaultExclude, "", true},
		{model.FaultExclude, model.FaultObserve, gpu.Worn, false},
	} {
		n := newTestNode("a", t4, 1)
		if n.OnFault = c.node; c.severity != "" {
			n.Devices[0].Health, n.Devices[0].Severity = gpu.Unhealthy, c.severity
		}
		if got := newDemand(&Request{Resources: gpus(1, ""), OnFault: c.run}).fitsOn(&nodesOf(n)[0]); got != c.fits {
			t.Errorf("%+v: fits %v", c, got)
		}
	}
}

func TestExclusiveGPUIsNotShared(t *testing.T) {
	for _, c := range []struct {
		notice string
		held   int
		fits   bool
	}{{gpu.ReasonExclusiveProcess, 0, true}, {gpu.ReasonExclusiveProcess, 250, false}, {gpu.ReasonPCIeNarrow, 250, true}} {
		n, fraction := newTestNode("a", t4, 1), gpus(1, "")
		n.Devices[0].Notices, fraction.GPUFraction = []gpu.Notice{{Reason: c.notice}}, 250
		if c.held > 0 {
			n.Devices[0].Holders = []gpu.Holder{{Run: "other", Milli: c.held}}
		}
		if got := newDemand(&Request{Resources: fraction}).fitsOn(&nodesOf(n)[0]); got != c.fits {
			t.Errorf("%+v: fits %v", c, got)
		}
	}
}
