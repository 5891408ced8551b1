package nvml

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/NVIDIA/go-nvml/pkg/nvml"

	"berth/gpu"
)

// memoryKind says how the memory of a GPU relates to the memory of the host. Only with dedicated memory does the memory
// in use show what programs have left on a GPU.
type memoryKind int

const (
	dedicatedMemory  memoryKind = iota
	numaMemory                  // the kernel manages the GPU's memory as a NUMA node, and puts cached files there: GH200, GB200
	integratedMemory            // the GPU uses the memory of the host: GB10 (DGX Spark), Jetson
)

var (
	// integratedTypes matches integrated GPUs, for which some drivers give 0 or the host's memory instead of an error.
	integratedTypes = regexp.MustCompile(`^(GB10|THOR|ORIN)(-|$)`)
	// graceTypes matches GPUs beside a Grace processor, for drivers that can't name the NUMA node of a GPU.
	graceTypes = regexp.MustCompile(`^G[HB][0-9]00`)
)

// maxNUMANodes is the limit of Linux.
const maxNUMANodes = 1024

// describeMemory sets the size and the kind of a GPU's memory.
func (s *server) describeMemory(d *device) nvml.Return {
	memory, ret := d.GetMemoryInfo()
	if ret == nvml.ERROR_NOT_SUPPORTED || ret == nvml.SUCCESS && integratedTypes.MatchString(d.info.Type) {
		d.memory, d.info.MemoryMiB = integratedMemory, memTotalMiB(filepath.Join(s.settings.Root, "proc/meminfo"))
		d.info.UnifiedMemory = true
		if strings.HasSuffix(d.info.Model, "(nvgpu)") {
			d.info.Unusable = "the Jetson Orin driver (nvgpu) isn't supported"
		}
		return nvml.SUCCESS
	}
	if ret != nvml.SUCCESS {
		return ret
	}

	d.info.MemoryMiB = int64(memory.Total / mib) // #nosec G115 -- at most 44 bits
	if graceTypes.MatchString(d.info.Type) || s.isNUMANode(d) {
		d.memory = numaMemory
	}
	return ret
}

func (s *server) isNUMANode(d *device) bool {
	if !s.lib.has("nvmlDeviceGetNumaNodeId") {
		return false
	}
	node, ret := d.GetNumaNodeId()
	return ret == nvml.SUCCESS && node < maxNUMANodes
}

// readIntegratedMemory reads the memory of an integrated GPU. The memory in use is the memory of the GPU's processes.
func (s *server) readIntegratedMemory(d *device, v values) nvml.Return {
	v[gpu.MemoryTotal], v[gpu.MemoryUsed] = float64(d.info.MemoryMiB*mib), 0
	for _, p := range s.processesOf(d) {
		v[gpu.MemoryUsed] += float64(p.UsedMiB) * mib
	}
	return nvml.SUCCESS
}

// ProcessorMemoryMiB returns the memory of the NUMA nodes with processors, on a host whose GPUs are NUMA nodes too. There the
// kernel's total includes the memory of the GPUs as soon as the driver has initialised them. On other hosts the result is 0.
func ProcessorMemoryMiB(root string) (sum int64) {
	if files, _ := filepath.Glob(filepath.Join(root, "proc/driver/nvidia/gpus/*/numa_status")); len(files) == 0 {
		return 0
	}
	nodes, _ := filepath.Glob(filepath.Join(root, "sys/devices/system/node/node[0-9]*"))
	for _, node := range nodes {
		if cores, _ := os.ReadFile(filepath.Join(node, "cpulist")); strings.TrimSpace(string(cores)) != "" {
			sum += memTotalMiB(filepath.Join(node, "meminfo"))
		}
	}
	return sum
}

var memTotalLine = regexp.MustCompile(`MemTotal: +([0-9]+) kB`)

// memTotalMiB returns the total in a file meminfo of the kernel; 0: unknown.
func memTotalMiB(file string) int64 {
	text, _ := os.ReadFile(file)
	found := memTotalLine.FindSubmatch(text)
	if found == nil {
		return 0
	}
	kib, _ := strconv.ParseInt(string(found[1]), 10, 64)
	return kib >> 10
}
