package nvml

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/NVIDIA/go-nvml/pkg/nvml"

	"berth/gpu"
)

// When NVSwitches connect a host's GPUs, the resulting network is called the fabric. NVIDIA's fabric manager daemon
// sets it up, and CUDA can't start until then. This file reads whether the fabric is ready.

// firstRegisteringCapability is the compute capability of Hopper, the first GPUs that register with the fabric manager.
const firstRegisteringCapability = 9

// readFabric stores the state of a GPU's fabric in v. It stores nothing for a GPU without switches.
func (s *server) readFabric(d *device, v values) {
	info := s.fabricInfo(d)
	if info.State == nvml.GPU_FABRIC_STATE_NOT_SUPPORTED {
		s.readFabricBeforeHopper(d, v)
		return
	}
	if d.migEnabled {
		return // MIG mode turns the NVLinks off, so there's nothing to report
	}

	switch info.State {
	case nvml.GPU_FABRIC_STATE_NOT_STARTED, nvml.GPU_FABRIC_STATE_IN_PROGRESS:
		v[gpu.FabricReady] = 0
	case nvml.GPU_FABRIC_STATE_COMPLETED:
		status := nvml.Return(info.Status) // #nosec G115 -- the library's own code
		if status != nvml.ERROR_NOT_SUPPORTED {
			v[gpu.FabricReady] = 1
			v[gpu.FabricError] = float64(info.Status)
			v[gpu.FabricHealth] = float64(info.HealthMask)
		}
	}
}

// readFabricBeforeHopper is readFabric for a GPU that reports no fabric state, as GPUs before Hopper never do. CUDA
// starts on them only if the fabric manager is running, so it checks that instead.
func (s *server) readFabricBeforeHopper(d *device, v values) {
	capability, err := strconv.ParseFloat(d.info.Capability, 64)
	if err != nil || capability >= firstRegisteringCapability {
		return // a newer GPU without a fabric state has no switches
	}

	manager := s.cache.fabricManager.check(s.settings.Root)
	if manager.needed {
		running := manager.process != ""
		v[gpu.FabricReady] = boolValue(running)
	}
}

// fabricInfo returns the state of a GPU's registration with the fabric manager, or the zero value if it's unavailable.
func (s *server) fabricInfo(d *device) nvml.GpuFabricInfo_v2 {
	if s.lib.has("nvmlDeviceGetGpuFabricInfoV") {
		if info, ret := d.GetGpuFabricInfoV().V2(); ret == nvml.SUCCESS {
			return info
		}
	}
	if s.lib.has("nvmlDeviceGetGpuFabricInfo") {
		if info, ret := d.GetGpuFabricInfo(); ret == nvml.SUCCESS {
			return nvml.GpuFabricInfo_v2{State: info.State, Status: info.Status}
		}
	}
	return nvml.GpuFabricInfo_v2{}
}

const (
	procSwitches      = "proc/driver/nvidia-nvswitch/devices" // contains one entry per NVSwitch
	fabricManagerName = "nv-fabricmanage"                     // the kernel truncates names to 15 characters
)

// fabricManager caches what /proc says about NVIDIA's fabric manager.
type fabricManager struct {
	current bool   // whether /proc has been read during the current request
	needed  bool   // whether the host has NVSwitches
	process string // path of the fabric manager's /proc/PID/comm file, or empty if it isn't running
}

// check refreshes m from /proc, unless it's already current, and returns m.
func (m *fabricManager) check(root string) *fabricManager {
	if m.current {
		return m
	}

	switches, _ := os.ReadDir(filepath.Join(root, procSwitches)) // without the directory, the host has no switches
	m.current = true
	m.needed = len(switches) > 0

	// Search for the process only if the one found last time is gone.
	if m.needed && !isFabricManager(m.process) {
		names, _ := filepath.Glob(filepath.Join(root, "proc/[0-9]*/comm")) // the pattern is valid
		m.process = ""
		if i := slices.IndexFunc(names, isFabricManager); i >= 0 {
			m.process = names[i]
		}
	}
	return m
}

// isFabricManager reports whether a /proc/PID/comm file belongs to the fabric manager.
func isFabricManager(nameFile string) bool {
	name, err := os.ReadFile(nameFile) // #nosec G304 -- a file of the kernel
	return err == nil && strings.TrimSpace(string(name)) == fabricManagerName
}
