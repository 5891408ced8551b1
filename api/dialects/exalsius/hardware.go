package exalsius

import (
	"slices"
	"strings"

	"berth/api"
	"berth/gpu"
	"berth/model"
	"berth/state"
)

// exalsius counts whole cores and GB, while berth counts thousandths of a core and MiB.
const (
	milliPerCore = 1000
	mibPerGB     = 1024
)

// Hardware is an amount of hardware that is requested, free or in use. 1 GB is 1024 MiB.
type Hardware struct {
	GPUCount  *int32  `json:"gpu_count,omitempty" minimum:"0" maximum:"64"`
	GPUVendor *string `json:"gpu_vendor,omitempty" doc:"GPU vendor (case-insensitive)"`
	GPUType   *string `json:"gpu_type,omitempty" doc:"GPU type; separate alternatives with |"`
	GPUMemory *int32  `json:"gpu_memory,omitempty" minimum:"0" maximum:"16384" doc:"minimum memory per GPU in GB"`
	CPUCores  *int32  `json:"cpu_cores,omitempty" minimum:"0" maximum:"1024"`
	MemoryGB  *int32  `json:"memory_gb,omitempty" minimum:"0" maximum:"16384"`
	StorageGB *int32  `json:"storage_gb,omitempty" minimum:"0" maximum:"1048576"`
}

// request converts h to a native resource request.
func (h *Hardware) request() model.ResourceRequest {
	q := model.ResourceRequest{
		GPUVendor:    h.GPUVendor,
		GPUType:      h.GPUType,
		GPUMemoryMiB: multiply(h.GPUMemory, mibPerGB),
		CPUMilli:     multiply(h.CPUCores, milliPerCore),
		MemoryMiB:    multiply(h.MemoryGB, mibPerGB),
		StorageMiB:   multiply(h.StorageGB, mibPerGB),
	}

	if h.GPUCount != nil {
		q.GPUCount = new(int(*h.GPUCount))
	}
	return q
}

// multiply returns n times factor, or nil if n is nil.
func multiply(n *int32, factor int64) *int64 {
	if n == nil {
		return nil
	}
	return new(int64(*n) * factor)
}

// requestedHardware converts r to Hardware, rounding up to whole cores and GB.
func requestedHardware(r model.Resources) Hardware {
	h := Hardware{
		GPUCount:  int32Ptr(int64(r.GPUCount)),
		CPUCores:  int32Ptr(divideUp(r.CPUMilli, milliPerCore)),
		MemoryGB:  int32Ptr(divideUp(r.MemoryMiB, mibPerGB)),
		StorageGB: int32Ptr(divideUp(r.StorageMiB, mibPerGB)),
		GPUVendor: api.NilIfZero(r.GPUVendor),
		GPUType:   api.NilIfZero(r.GPUType),
	}

	if r.GPUMemoryMiB > 0 {
		h.GPUMemory = int32Ptr(divideUp(r.GPUMemoryMiB, mibPerGB))
	}
	return h
}

func divideUp(n, unit int64) int64 { return (n + unit - 1) / unit }

// int32Ptr returns a pointer to n, which must be an amount of hardware in whole units.
func int32Ptr(n int64) *int32 {
	return new(int32(n)) // #nosec G115 -- Resources.Validate and the size of a node keep n far below 2^31
}

// nodeHardware returns the free and the used hardware of a node in whole units. Free hardware is rounded
// down, used hardware is rounded up.
func nodeHardware(v *api.View, n *model.Node) (available, occupied Hardware) {
	total := n.Facts
	used := state.UsedCapacity(v.View, n)
	freeGPUs, usedGPUs := usableGPUs(v, n)

	occupied = gpuHardware(usedGPUs)
	available = gpuHardware(freeGPUs)
	occupied.CPUCores, available.CPUCores = splitCapacity(used.CPUMilli, total.CPUMilli, milliPerCore)
	occupied.MemoryGB, available.MemoryGB = splitCapacity(used.MemoryMiB, total.MemoryMiB, mibPerGB)
	occupied.StorageGB, available.StorageGB = splitCapacity(used.StorageMiB, total.StorageMiB, mibPerGB)
	return available, occupied
}

// splitCapacity converts the used and the remaining part of total to whole units, rounding the used part up and the
// remaining part down.
func splitCapacity(used, total, unit int64) (occupied, available *int32) {
	free := max(0, total-used)
	return int32Ptr(divideUp(used, unit)), int32Ptr(free / unit)
}

// usableGPUs returns a node's working GPUs, split into those that are free and those that are in use or reserved.
func usableGPUs(v *api.View, n *model.Node) (free, used []*gpu.Device) {
	for d := range v.NodeDevices(n.ID) {
		outOfService := d.Missing || d.Unusable != "" || d.FailsAllRuns() || d.IsDrained()
		if outOfService {
			continue
		}
		if n.NoRuns && len(d.Holders) == 0 {
			continue // no run holds the GPU, but it isn't available either, because its node doesn't accept runs
		}

		if state.WithReservation(v.View, d).State == gpu.Free {
			free = append(free, d)
		} else {
			used = append(used, d)
		}
	}
	return free, used
}

// gpuHardware summarizes a set of GPUs. GPUType lists all their types, separated by "|", because clients copy it
// into their request for a new instance. GPUMemory is the memory of the smallest GPU.
func gpuHardware(devices []*gpu.Device) Hardware {
	h := Hardware{GPUCount: int32Ptr(int64(len(devices)))}
	if len(devices) == 0 {
		return h
	}

	var types []string
	memory := devices[0].MemoryMiB
	for _, d := range devices {
		if !slices.Contains(types, d.Type) {
			types = append(types, d.Type)
		}
		memory = min(memory, d.MemoryMiB)
	}

	h.GPUVendor = &devices[0].Vendor
	h.GPUType = new(strings.Join(types, "|"))
	h.GPUMemory = int32Ptr(memory / mibPerGB)
	return h
}
