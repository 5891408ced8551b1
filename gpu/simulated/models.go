package simulated

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"berth/gpu"
)

// MaxCount is the largest number of simulated devices on a host.
const MaxCount = 64

// Simulation configures simulated devices. The zero value means none.
type Simulation struct {
	Model Model
	Count int // from 1 to MaxCount
}

// Model describes a simulated GPU model.
type Model struct {
	Name           string // as the driver reports it, such as "NVIDIA A100-SXM4-80GB"
	MemoryMiB      int64  // as the driver reports it, which is sometimes less than advertised
	NVLinkTopology NVLinkTopology
	NVLinks        int          // number of links between any two devices on an NVSwitch board
	ClosestPCIe    gpu.PCIeLink // PCIe link between the two closest devices
	// Capability is the CUDA compute capability (developer.nvidia.com/cuda-gpus).
	Capability string
	PowerLimit float64 // default power limit in watts
	SMClock    float64 // maximum SM clock in MHz
	MemClock   float64 // memory clock in MHz
}

// NVLinkTopology is how the eight devices on a board are connected.
type NVLinkTopology int

// The NVLink topologies of the simulated models.
const (
	NoNVLink       NVLinkTopology = iota // PCIe cards without NVLink bridges
	NVSwitch                             // all devices are connected through NVSwitches
	HybridCubeMesh                       // each device has one or two links to some of the others (DGX-1V)
)

// Type returns the model's canonical name, such as "A100-SXM4-80GB".
func (m Model) Type() string { return gpu.TypeName(m.Name) }

// models are the models that can be simulated, in display order.
var models = []Model{
	{"NVIDIA A100-SXM4-80GB", 81920, NVSwitch, 12, gpu.LinkMultiSwitch, "8.0", 400, 1410, 1593},
	{"NVIDIA A100-SXM4-40GB", 40960, NVSwitch, 12, gpu.LinkMultiSwitch, "8.0", 400, 1410, 1215},
	{"NVIDIA A100-PCIE-40GB", 40960, NoNVLink, 0, gpu.LinkSwitch, "8.0", 250, 1410, 1215},
	{"NVIDIA H100 80GB HBM3", 81559, NVSwitch, 18, gpu.LinkMultiSwitch, "9.0", 700, 1980, 2619},
	{"NVIDIA H100 PCIe", 81559, NoNVLink, 0, gpu.LinkSwitch, "9.0", 350, 1755, 1593},
	{"NVIDIA H200", 143771, NVSwitch, 18, gpu.LinkMultiSwitch, "9.0", 700, 1980, 3201},
	{"NVIDIA L4", 23034, NoNVLink, 0, gpu.LinkHostBridge, "8.9", 72, 2040, 6251},
	{"NVIDIA L40S", 46068, NoNVLink, 0, gpu.LinkSwitch, "8.9", 350, 2520, 9001},
	{"Tesla T4", 15360, NoNVLink, 0, gpu.LinkHostBridge, "7.5", 70, 1590, 5001},
	{"Tesla V100-SXM2-32GB", 32768, HybridCubeMesh, 0, gpu.LinkSwitch, "7.0", 300, 1530, 877},
	{"NVIDIA A10", 23028, NoNVLink, 0, gpu.LinkHostBridge, "8.6", 150, 1695, 6251},
	{"NVIDIA GeForce RTX 4090", 24564, NoNVLink, 0, gpu.LinkHostBridge, "8.9", 450, 3105, 10501},
}

// Types lists the canonical model names that Parse accepts, such as "A100-SXM4-80GB".
func Types() []string {
	types := make([]string, len(models))
	for i, m := range models {
		types[i] = m.Type()
	}
	return types
}

// Parse parses MODEL:COUNT, such as "A100-SXM4-80GB:8". If several models
// match MODEL, Parse takes the first.
func Parse(s string) (Simulation, error) {
	name, number, ok := strings.Cut(strings.TrimSpace(s), ":")
	if !ok || name == "" {
		return Simulation{}, fmt.Errorf("invalid GPU simulation %q: expected MODEL:COUNT, e.g. %s:8",
			s, models[0].Type())
	}

	index := slices.IndexFunc(models, func(m Model) bool { return gpu.Matches(name, &gpu.Info{Type: m.Type()}) })
	if index < 0 {
		return Simulation{}, fmt.Errorf("invalid GPU simulation %q: unknown model %q (available: %s)",
			s, name, strings.Join(Types(), ", "))
	}

	count, err := strconv.Atoi(strings.TrimSpace(number))
	if err != nil || count < 1 || count > MaxCount {
		return Simulation{}, fmt.Errorf("invalid GPU simulation %q: count must be an integer between 1 and %d (got %q)",
			s, MaxCount, number)
	}
	return Simulation{Model: models[index], Count: count}, nil
}
