package devices

import (
	"testing"

	"berth/agent/samples"
	"berth/gpu"
)

func TestGPUsThatAreSlowerForAReason(t *testing.T) {
	computes, copies := gpu.HealthCheck{Compute: 50, ToDevice: 100}, gpu.HealthCheck{Compute: 100, ToDevice: 50}
	for i, c := range []struct {
		gpuType string
		values  values
		result  gpu.HealthCheck
		slow    bool
	}{
		{"T4", nil, copies, true},
		{"T4", values{gpu.PCIeMaxWidth: 8}, copies, false},
		{"T4", values{gpu.PCIeMaxWidth: 8}, computes, true},
		{"T4", values{gpu.PowerLimit: 200, gpu.RequestedPowerLimit: 200}, computes, false},
		{"GEFORCE-RTX-3090", nil, copies, false},
		{"GEFORCE-RTX-3090", nil, computes, true},
	} {
		h, usual := newLearningHost(t, 0, 0, 0, 0), gpu.HealthCheck{Compute: 100, ToDevice: 100}
		for i := range h.inventory.Devices {
			h.inventory.Devices[i].Type = c.gpuType
		}
		h.m.inventory.Store(&h.inventory)
		h.m.host.Samples = samples.New()
		h.m.host.Samples.Add("0", c.values)
		text := h.m.tester.describeSlowness("0", map[string]gpu.HealthCheck{"0": c.result, "1": usual, "2": usual})
		if (text.Message != "") != c.slow {
			t.Errorf("case %d: %q", i, text.Message)
		}
	}
}
