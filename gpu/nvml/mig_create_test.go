package nvml

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"berth/gpu"
	"berth/gpu/gputest"
)

func newSlicer(t *testing.T, lines ...string) *stubDriver {
	s := newStub(t, "new")
	s.cfg.MakeSlices = true
	s.control(lines...)
	return s
}

func TestDriverMakesSlices(t *testing.T) {
	s := newSlicer(t, "mig=0")
	gputest.SlicerSuite(t, func(*testing.T) gpu.Driver { return NewDriver(s.cfg) })
}

func profilesOf(inventory gpu.Inventory) (profiles []string) {
	for _, d := range inventory.Devices {
		if d.Parent != "" {
			profiles = append(profiles, d.Profile)
		}
	}
	return profiles
}

// A driver that hangs, crashes or refuses at any step leaves a GPU on which the order works later.
func TestInterruptedSlices(t *testing.T) {
	for _, line := range []string{
		"crash@0=nvmlDeviceCreateGpuInstanceWithPlacement", "crash@0=nvmlGpuInstanceCreateComputeInstance",
		"crash@0=nvmlGpuInstanceDestroy", "fail@0=nvmlGpuInstanceDestroy", "fail@0=nvmlComputeInstanceDestroy",
		"fail@0=nvmlGpuInstanceCreateComputeInstance", "fail@0=nvmlDeviceCreateGpuInstanceWithPlacement",
	} {
		s := newSlicer(t, "mig@0=1")
		d := s.open()
		first := inventoryOf(t, d)
		order := gpu.SliceOrder{Profile: "4g.40gb", Remove: []string{first.Devices[1].UUID}}
		s.control("mig@0=1", line)
		if err := d.MakeSlice(t.Context(), gpuUUID(0), order); err == nil {
			t.Errorf("%s: no error", line)
		}
		s.control("mig@0=1")
		eventually(t, line+": the slice", func() bool {
			inventoryOf(t, d) // starts the probe of a failed GPU
			return d.MakeSlice(t.Context(), gpuUUID(0), order) == nil && cmp.Equal(profilesOf(inventoryOf(t, d)), []string{"4g.40gb"})
		})
	}
}

func TestSliceableGPUs(t *testing.T) {
	for _, test := range []struct {
		name     string
		change   func(*Config)
		want     []string
		unusable string
	}{
		{"on demand", func(*Config) {}, []string{gpuUUID(0)}, "created on demand"},
		{"by hand", func(c *Config) { c.MakeSlices = false }, nil, "Use its MIG devices"},
		{"an excluded GPU", func(c *Config) { c.Exclude = []string{gpuUUID(0)} }, nil, "excluded"},
		{"a GPU that isn't included", func(c *Config) { c.Include = []string{gpuUUID(1)} }, nil, "not in"},
	} {
		s := newSlicer(t, "mig@0=1")
		test.change(&s.cfg)
		inventory := inventoryOf(t, s.open())
		var got []string
		for _, g := range inventory.Sliceable {
			got = append(got, g.UUID)
		}
		unusable := inventory.Devices[0].Unusable + "; " + inventory.Devices[0].UnusableAdvice
		if diff := cmp.Diff(test.want, got); diff != "" || !strings.Contains(unusable, test.unusable) {
			t.Errorf("%s: %q (-want +got):\n%s", test.name, unusable, diff)
		}
	}
}

// Runs can wait for the slices of a lost GPU, also after a restart.
func TestALostGPUStaysSliceable(t *testing.T) {
	s := newSlicer(t, "mig@0=0")
	s.cfg.KnownFile = filepath.Join(s.dir, "known")
	d := s.open()
	want := inventoryOf(t, d).Sliceable
	s.control("mig@0=0", "lost@0=1")
	for _, d := range []*Driver{d, s.open()} {
		inventory := inventoryOf(t, d)
		if diff := cmp.Diff(want, inventory.Sliceable); diff != "" || len(want) != 1 || !inventory.Faults[gpuUUID(0)].IsAbsence() {
			t.Errorf("%+v (-want +got):\n%s", inventory.Faults, diff)
		}
	}
}

// An old driver has no function for the profiles, so its GPUs aren't sliceable.
func TestAnOldDriverMakesNoSlices(t *testing.T) {
	s := newStub(t, "old")
	s.cfg.MakeSlices = true
	if inventory := inventoryOf(t, s.open()); len(inventory.Sliceable) > 0 {
		t.Errorf("sliceable: %+v", inventory.Sliceable)
	}
}

func TestCapabilityNodes(t *testing.T) {
	s := newStub(t, "new")
	const file = "proc/driver/nvidia/capabilities/mig/config"
	if err := makeCapabilityNode(s.root, file); err != nil {
		t.Errorf("a driver without capabilities: %v", err)
	}
	s.write(filepath.Join(s.root, file), "DeviceFileMinor: 1\nDeviceFileMode: 256\nDeviceFileModify: 1\n")
	s.write(filepath.Join(s.root, "proc/devices"), "Character devices:\n237 nvidia-caps\n")
	if err := makeCapabilityNode(s.root, file); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(filepath.Join(s.root, "dev/nvidia-caps/nvidia-cap1"))
	if err != nil {
		t.Fatal(err)
	}
	var stat unix.Stat_t
	if err := unix.Stat(filepath.Join(s.root, "dev/nvidia-caps/nvidia-cap1"), &stat); err != nil || stat.Rdev != unix.Mkdev(237, 1) {
		t.Errorf("device %d, error %v", stat.Rdev, err)
	}
	if info.Mode().Perm() != 0o400 {
		t.Errorf("mode %s, want the mode that the driver names", info.Mode())
	}
}
