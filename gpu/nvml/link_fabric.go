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

// firstRegisteringCapability is the compute capability of Hopper, whose GPUs register with the fabric manager.
const firstRegisteringCapability = 9

// readFabric reads whether the NVSwitches are set up for a GPU. A GPU without switches gets no values.
func (s *server) readFabric(d *device, v values) {
	info := s.fabricInfo(d)
	status := nvml.Return(info.Status) // #nosec G115 -- the library's own code
	switch {
	case info.State == nvml.GPU_FABRIC_STATE_NOT_SUPPORTED:
		// Older GPUs have no state. CUDA starts on them only while the fabric manager runs.
		if capability, err := strconv.ParseFloat(d.info.Capability, 64); err == nil && capability < firstRegisteringCapability {
			if manager := s.cache.fabricManager.check(s.settings.Root); manager.needed {
				v[gpu.FabricReady] = boolValue(manager.process != "")
			}
		}
	case d.migEnabled: // MIG turns the NVLinks off
	case info.State == nvml.GPU_FABRIC_STATE_NOT_STARTED || info.State == nvml.GPU_FABRIC_STATE_IN_PROGRESS:
		v[gpu.FabricReady] = 0
	case info.State == nvml.GPU_FABRIC_STATE_COMPLETED && status != nvml.ERROR_NOT_SUPPORTED:
		v[gpu.FabricReady], v[gpu.FabricError], v[gpu.FabricHealth] = 1, float64(info.Status), float64(info.HealthMask)
	}
}

// fabricInfo returns the state of a GPU's registration with the fabric manager, or the zero value.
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
	procSwitches      = "proc/driver/nvidia-nvswitch/devices" // has an entry for each NVSwitch
	fabricManagerName = "nv-fabricmanage"                     // the kernel keeps 15 characters of the name
)

// fabricManager is what the files in /proc say about NVIDIA's fabric manager.
type fabricManager struct {
	isCurrent bool   // the files were read during this request
	needed    bool   // the host has NVSwitches
	process   string // the file with the name of the process; empty: the fabric manager doesn't run
}

// check reads the files unless the result is current.
func (m *fabricManager) check(root string) *fabricManager {
	if m.isCurrent {
		return m
	}

	switches, _ := os.ReadDir(filepath.Join(root, procSwitches)) // without the directory, the host has no switches
	m.isCurrent = true
	m.needed = len(switches) > 0
	if m.needed && !isFabricManager(m.process) {
		names, _ := filepath.Glob(filepath.Join(root, "proc/[0-9]*/comm")) // the pattern is valid
		m.process = ""
		if i := slices.IndexFunc(names, isFabricManager); i >= 0 {
			m.process = names[i]
		}
	}
	return m
}

func isFabricManager(nameFile string) bool {
	name, err := os.ReadFile(nameFile) // #nosec G304 -- a file of the kernel
	return err == nil && strings.TrimSpace(string(name)) == fabricManagerName
}
