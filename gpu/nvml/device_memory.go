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

// memoryKind says how a GPU's memory relates to the host's. The kind matters when checking whether programs have left
// allocations behind on a GPU, because the amount in use shows that only for dedicated memory.
type memoryKind int

const (
	// dedicatedMemory belongs to the GPU alone.
	dedicatedMemory memoryKind = iota
	// numaMemory is managed by the kernel as a NUMA node, so it also holds cached files (GH200, GB200).
	numaMemory
	// integratedMemory is the host's own memory, as on the GB10 (DGX Spark) and Jetson.
	integratedMemory
)

var (
	// integratedTypes matches integrated GPUs. For these, some drivers report 0 or the host's memory size instead
	// of an error.
	integratedTypes = regexp.MustCompile(`^(GB10|THOR|ORIN)(-|$)`)
	// graceTypes matches GPUs paired with a Grace CPU. It's needed for drivers that can't report a GPU's NUMA node.
	graceTypes = regexp.MustCompile(`^G[HB][0-9]00`)
)

// maxNUMANodes is Linux's limit on the number of NUMA nodes.
const maxNUMANodes = 1024

// describeMemory fills in the size and kind of a GPU's memory.
func (s *server) describeMemory(d *device) nvml.Return {
	memory, ret := d.GetMemoryInfo()

	// An integrated GPU has no memory of its own, so report the host's memory size.
	integrated := ret == nvml.ERROR_NOT_SUPPORTED || (ret == nvml.SUCCESS && integratedTypes.MatchString(d.info.Type))
	if integrated {
		d.memory = integratedMemory
		d.info.MemoryMiB = memTotalMiB(filepath.Join(s.settings.Root, "proc/meminfo"))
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
	return nvml.SUCCESS
}

// isNUMANode reports whether the kernel manages the GPU's memory as a NUMA node.
func (s *server) isNUMANode(d *device) bool {
	if !s.lib.has("nvmlDeviceGetNumaNodeId") {
		return false
	}
	node, ret := d.GetNumaNodeId()
	return ret == nvml.SUCCESS && node < maxNUMANodes
}

// readIntegratedMemory reads an integrated GPU's memory values. The memory in use is the sum over its processes.
func (s *server) readIntegratedMemory(d *device, v values) nvml.Return {
	v[gpu.MemoryTotal] = float64(d.info.MemoryMiB * mib)
	v[gpu.MemoryUsed] = 0
	for _, p := range s.processesOf(d) {
		v[gpu.MemoryUsed] += float64(p.UsedMiB) * mib
	}
	return nvml.SUCCESS
}

// ProcessorMemoryMiB returns the amount of CPU memory on a host whose kernel manages GPU memory as NUMA nodes. On such
// a host, the kernel's total is misleading, because it includes GPU memory once the driver has initialized the GPUs.
// ProcessorMemoryMiB therefore adds up only the NUMA nodes that have CPUs. On other hosts, it returns 0.
func ProcessorMemoryMiB(root string) (sum int64) {
	// Glob fails only on an invalid pattern.
	numaGPUs, _ := filepath.Glob(filepath.Join(root, "proc/driver/nvidia/gpus/*/numa_status"))
	if len(numaGPUs) == 0 {
		return 0
	}

	nodes, _ := filepath.Glob(filepath.Join(root, "sys/devices/system/node/node[0-9]*"))
	for _, node := range nodes {
		cpus, _ := os.ReadFile(filepath.Join(node, "cpulist")) // an unreadable list counts as empty
		if strings.TrimSpace(string(cpus)) != "" {
			sum += memTotalMiB(filepath.Join(node, "meminfo"))
		}
	}
	return sum
}

var memTotalLine = regexp.MustCompile(`MemTotal: +([0-9]+) kB`)

// memTotalMiB returns the MemTotal value from one of the kernel's meminfo files, or 0 if it can't be read.
func memTotalMiB(file string) int64 {
	text, err := os.ReadFile(file)
	if err != nil {
		return 0
	}

	found := memTotalLine.FindSubmatch(text)
	if found == nil {
		return 0
	}
	kib, _ := strconv.ParseInt(string(found[1]), 10, 64) // the pattern matches only digits
	return kib >> 10
}
