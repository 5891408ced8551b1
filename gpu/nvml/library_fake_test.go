package nvml

import (
	"errors"
	"slices"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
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
