package devices

import (
	"testing"

	"berth/agent/checkpoint"
	"berth/gpu"
)

func TestGPUsThatAreSlowerForAReason(t *testing.T) {
	computes, copies := gpu.Verification{Compute: 50, ToDevice: 100}, gpu.Verification{Compute: 100, ToDevice: 50}
	for i, c := range []struct {
		gpuType            string
		values             values
		result             gpu.Verification
		hasDesktop, isSlow bool
	}{
		{"T4", nil, copies, false, true},
		{"T4", values{gpu.PCIeMaxWidth: 8}, copies, false, false},
		{"T4", values{gpu.PCIeMaxWidth: 8}, computes, false, true},
		{"T4", values{gpu.PowerLimit: 200, gpu.RequestedPowerLimit: 200}, computes, false, false},
		{"GEFORCE-RTX-3090", nil, copies, false, false},
		{"GEFORCE-RTX-3090", nil, computes, false, true},
		{"GEFORCE-RTX-3090", nil, computes, true, false},
	} {
		h := newLearningHost(t, 0, 0, 0)
		h.inventory.Devices[0].Type, h.inventory.Devices[1].Type = c.gpuType, c.gpuType
		for q, value := range c.values {
			h.set(q, value)
		}
		h.sample(2)
		h.m.inventory.Store(&h.inventory)
		h.m.updateHealth("0", func(d *checkpoint.DeviceHealth) { d.HasDesktop = c.hasDesktop })
		text := h.m.tester.describeSlowness("0", map[string]gpu.Verification{"0": c.result, "1": {Compute: 100, ToDevice: 100}})
		if (text.Message != "") != c.isSlow {
			t.Errorf("case %d: %q", i, text.Message)
		}
	}
}
