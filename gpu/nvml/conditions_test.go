package nvml

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/NVIDIA/go-nvml/pkg/nvml"

	"berth/gpu"
)

// fakeLibrary is an NVML in this process that has only some functions.
type fakeLibrary struct {
	nvml.Interface
	symbols []string
}

func (l fakeLibrary) Extensions() nvml.ExtendedInterface { return l }

func (l fakeLibrary) LookupSymbol(name string) error {
	if !slices.Contains(l.symbols, name) {
		return errors.ErrUnsupported
	}
	return nil
}

func serverWith(symbols ...string) *server {
	return &server{lib: &library{fakeLibrary{symbols: symbols}}}
}

// fakeGPU is a device whose functions return what a test wants.
type fakeGPU struct {
	nvml.Device
	memory, power    nvml.Return
	current, pending int // MIG modes
	attributes       nvml.DeviceAttributes
}

func (g fakeGPU) GetMemoryInfo() (nvml.Memory, nvml.Return) { return nvml.Memory{}, g.memory }
func (g fakeGPU) GetPowerUsage() (uint32, nvml.Return)      { return 1, g.power }
func (g fakeGPU) GetMigMode() (int, int, nvml.Return)       { return g.current, g.pending, nvml.SUCCESS }
func (g fakeGPU) GetName() (string, nvml.Return)            { return "NVIDIA A100", nvml.SUCCESS }

func (g fakeGPU) GetAttributes() (nvml.DeviceAttributes, nvml.Return) {
	return g.attributes, nvml.SUCCESS
}

func TestDevicesWithoutAReading(t *testing.T) {
	for _, c := range []struct {
		memory, power nvml.Return
		readings      int
	}{
		{nvml.SUCCESS, nvml.ERROR_NOT_SUPPORTED, 1}, {nvml.ERROR_NOT_SUPPORTED, nvml.SUCCESS, 1},
		{nvml.ERROR_NOT_SUPPORTED, nvml.ERROR_NOT_SUPPORTED, 0}, {nvml.ERROR_UNKNOWN, nvml.SUCCESS, 0},
		{nvml.SUCCESS, nvml.ERROR_GPU_IS_LOST, 0}, {nvml.SUCCESS, nvml.ERROR_RESET_REQUIRED, 0},
	} {
		got := serverWith("nvmlDeviceGetPowerUsage").readingOf(&device{Device: fakeGPU{memory: c.memory, power: c.power}})
		if len(got) != c.readings {
			t.Errorf("memory %d, power %d: %v", c.memory, c.power, got)
		}
	}
}

// No run gets a GPU whose MIG mode is about to change.
func TestChangeOfTheMIGMode(t *testing.T) {
	for modes, want := range map[[2]int]string{{0, 0}: "", {0, 1}: "its MIG mode changes", {1, 0}: "its MIG mode changes", {1, 1}: "MIG is enabled"} {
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

func TestFormOfUUIDs(t *testing.T) {
	for text, want := range map[string]bool{"GPU-1": true, "MIG-1": true, "0": false} {
		if IsUUID(text) != want {
			t.Errorf("%q: %v", text, !want)
		}
	}
}

// A plain file is neither a device node nor a list of known GPUs.
func TestFilesWithWrongContent(t *testing.T) {
	root := t.TempDir()
	file := filepath.Join(root, "file")
	if err := os.WriteFile(file, []byte(`{"devices":[{"uuid":"GPU-1"},{"uuid":1}]}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if hasNode(root, "file") {
		t.Error("the file is a device node")
	}
	if known := readKnown(&Config{KnownFile: file}); len(known.Known) > 0 {
		t.Errorf("known: %+v", known)
	}
}

func TestConsumerGPUsGetNoLibrariesForCompatibility(t *testing.T) {
	d := NewDriver(Config{Root: t.TempDir()})
	d.devices.latest.Inventory.CUDAVersion = "12.4"
	for kind, want := range map[string]string{"T4": "12", "TITAN-RTX": "", "GEFORCE-RTX-4090": ""} {
		if got := d.ContainerDevice(gpu.Info{Type: kind}).Env[gpu.OwnCUDAVariable]; got != want {
			t.Errorf("%s: %q", kind, got)
		}
	}
}
