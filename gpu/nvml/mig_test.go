package nvml

import (
	"strings"
	"testing"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
)

// No run gets a GPU whose MIG mode is about to change.
func TestChangeOfTheMIGMode(t *testing.T) {
	for modes, want := range map[[2]int]string{{0, 0}: "", {0, 1}: "MIG mode change is pending", {1, 0}: "MIG mode change is pending", {1, 1}: "MIG is enabled"} {
		d := &device{Device: fakeGPU{current: modes[0], pending: modes[1]}}
		serverWith("nvmlDeviceGetMigMode").migDevicesOf(d)
		if got := d.info.Unusable; !strings.HasPrefix(got, want) || (got == "") != (want == "") {
			t.Errorf("modes %v: %q", modes, got)
		}
	}
}

// Old drivers don't have the profile in the name of a MIG device.
func TestProfileFromAttributes(t *testing.T) {
	for compute, want := range map[uint32]string{3: "3g.40gb", 1: "1c.3g.40gb"} {
		g := fakeGPU{attributes: nvml.DeviceAttributes{GpuInstanceSliceCount: 3, ComputeInstanceSliceCount: compute, MemorySizeMB: 40192}}
		if got := serverWith("nvmlDeviceGetAttributes").migProfile(g); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestEventBelongsToOneMIGDevice(t *testing.T) {
	for instance, want := range map[migInstance]bool{{1, 2}: true, {1, 0}: false, {0, 2}: false} {
		if got := instance.matches(nvml.EventData{GpuInstanceId: 1, ComputeInstanceId: 2}); got != want {
			t.Errorf("%v: %v", instance, got)
		}
	}
}
