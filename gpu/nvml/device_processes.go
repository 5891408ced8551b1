package nvml

import (
	"math"

	"github.com/NVIDIA/go-nvml/pkg/nvml"

	"berth/gpu"
)

// processesOf lists a device's compute and graphics processes, each one once. If a GPU is partitioned into MIG devices,
// its processes are listed only under those devices.
func (s *server) processesOf(d *device) (processes []gpu.Process) {
	if d.migEnabled {
		return nil
	}

	indexByPID := map[uint32]int{} // indexes into processes
	for _, p := range s.readProcesses(d) {
		i, ok := indexByPID[p.Pid]
		if !ok {
			i = len(processes)
			indexByPID[p.Pid] = i
			processes = append(processes, gpu.Process{UUID: d.info.UUID, PID: int(p.Pid)})
		}

		processes[i].UsedMiB = max(processes[i].UsedMiB, usedMiB(p.UsedGpuMemory))
		if p.isGraphics {
			processes[i].IsGraphics = true
		} else {
			processes[i].IsCompute = true
		}
	}
	return processes
}

// listedProcess is an entry in one of the driver's process lists.
type listedProcess struct {
	nvml.ProcessInfo
	isGraphics bool
}

// readProcesses concatenates all of the driver's process lists for a device, so a process may appear more than once.
func (s *server) readProcesses(d *device) (found []listedProcess) {
	kinds := []struct {
		symbol     string
		read       func() ([]nvml.ProcessInfo, nvml.Return)
		isGraphics bool
	}{
		{"nvmlDeviceGetComputeRunningProcesses", d.GetComputeRunningProcesses, false},
		{"nvmlDeviceGetGraphicsRunningProcesses", d.GetGraphicsRunningProcesses, true},
		{"nvmlDeviceGetMPSComputeRunningProcesses", d.GetMPSComputeRunningProcesses, false},
	}

	for _, kind := range kinds {
		if !s.lib.hasAny(kind.symbol+"_v3", kind.symbol+"_v2", kind.symbol) {
			continue
		}
		list, ret := kind.read()
		if ret != nvml.SUCCESS {
			continue
		}
		for _, p := range list {
			found = append(found, listedProcess{p, kind.isGraphics})
		}
	}
	return found
}

// usedMiB converts a process's memory use to MiB, or returns 0 if the driver doesn't know it.
func usedMiB(bytes uint64) int64 {
	if bytes == math.MaxUint64 { // NVML_VALUE_NOT_AVAILABLE
		return 0
	}
	return int64(bytes / mib) // #nosec G115 -- bytes of a memory
}
