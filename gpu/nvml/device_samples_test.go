package nvml

import (
	"testing"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
)

func TestDevicesWithoutASample(t *testing.T) {
	for _, c := range []struct {
		memory, power nvml.Return
		samples       int
	}{
		{nvml.SUCCESS, nvml.ERROR_NOT_SUPPORTED, 1}, {nvml.ERROR_NOT_SUPPORTED, nvml.SUCCESS, 1},
		{nvml.ERROR_NOT_SUPPORTED, nvml.ERROR_NOT_SUPPORTED, 0}, {nvml.ERROR_UNKNOWN, nvml.SUCCESS, 0},
		{nvml.SUCCESS, nvml.ERROR_GPU_IS_LOST, 0}, {nvml.SUCCESS, nvml.ERROR_RESET_REQUIRED, 0},
	} {
		got := serverWith("nvmlDeviceGetPowerUsage").sampleOf(&device{Device: fakeGPU{memory: c.memory, power: c.power}})
		if len(got) != c.samples {
			t.Errorf("memory %d, power %d: %v", c.memory, c.power, got)
		}
	}
}
