package devices

import (
	"testing"

	"berth/agent/checkpoint"
	"berth/gpu"
)

// Nobody pays for a MIG device whose GPU is broken.
func TestSliceOfABrokenGPU(t *testing.T) {
	m := newTestManager(t, gpu.Info{UUID: "GPU-1"}, gpu.Info{UUID: "MIG-1", Parent: "GPU-1"})
	if m.IsBroken("MIG-1", false) {
		t.Error("the slice of a healthy GPU is broken")
	}
	m.updateHealth("GPU-1", func(h *checkpoint.DeviceHealth) { h.Sample = gpu.Fault{Reason: "ecc", Severity: gpu.Broken} })
	if !m.IsBroken("MIG-1", false) {
		t.Error("the slice of a broken GPU isn't broken")
	}
}
