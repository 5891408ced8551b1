package nvml

import (
	"testing"

	"berth/gpu"
)

func TestConsumerGPUsGetNoLibrariesForCompatibility(t *testing.T) {
	d := NewDriver(Config{Root: t.TempDir()})
	d.devices.latest.Inventory.CUDAVersion = "12.4"
	for kind, want := range map[string]string{"T4": "12", "TITAN-RTX": "", "GEFORCE-RTX-4090": ""} {
		if got := d.ContainerDevice(gpu.Info{Type: kind}).Env[gpu.DriverCUDAVariable]; got != want {
			t.Errorf("%s: %q", kind, got)
		}
	}
}
