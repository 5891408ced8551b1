package model

import (
	"cmp"

	"berth/internal/words"
	"berth/model/label"
)

// Resources are the resources that an instance requests. GPUType lists the acceptable types, separated by "|" or
// commas. CPUMilli and MemoryMiB may be 0, which users see as "auto". The amount then depends on the node, so it's
// chosen when the scheduler places one of the instance's runs on a node (see fit.GPUPart).
type Resources struct {
	GPUCount     int    `json:"gpu_count" cbor:"1,keyasint" required:"false"`
	GPUVendor    string `json:"gpu_vendor,omitempty" cbor:"2,keyasint,omitempty"`
	GPUType      string `json:"gpu_type,omitempty" cbor:"3,keyasint,omitempty" doc:"comma-separated list of acceptable GPU types"`
	GPUMemoryMiB int64  `json:"gpu_memory_mib,omitempty" cbor:"4,keyasint,omitempty" doc:"minimum memory per GPU"`
	GPUFraction  int    `json:"gpu_fraction,omitempty" cbor:"5,keyasint,omitempty" doc:"GPU fraction in thousandths; 0 or 1000 for whole GPUs"`
	CPUMilli     int64  `json:"cpu_milli" cbor:"6,keyasint" required:"false" doc:"CPU in millicores; 0 to allocate in proportion to the GPUs requested (at least 1 CPU)"`
	MemoryMiB    int64  `json:"memory_mib" cbor:"7,keyasint" required:"false" doc:"memory; 0 for an amount proportional to the GPUs (at least 2 GiB)"`
	StorageMiB   int64  `json:"storage_mib" cbor:"8,keyasint" required:"false" doc:"volume size"`
	NodeSelector string `json:"node_selector,omitempty" cbor:"530,keyasint,omitempty" doc:"labels or names of eligible nodes, e.g. pool=teaching; if omitted, any node available to the workspace is eligible"`
}

// ResourceRequest holds the resources that a request sets. It has the same fields as Resources, in the same order. A
// nil field takes the template's value, or the cluster's default if the template doesn't set one. The flag, unit and
// zero tags describe the field's command-line flag, as documented on Options.
type ResourceRequest struct {
	GPUCount     *int    `json:"gpu_count,omitempty" cbor:"1,keyasint,omitempty" flag:"gpus" doc:"number of GPUs"`
	GPUVendor    *string `json:"gpu_vendor,omitempty" cbor:"2,keyasint,omitempty"`
	GPUType      *string `json:"gpu_type,omitempty" cbor:"3,keyasint,omitempty" flag:"gpu-type" zero:"any" doc:"acceptable GPU types, e.g. A100 or A100,H100 (any to allow all)"`
	GPUMemoryMiB *int64  `json:"gpu_memory_mib,omitempty" cbor:"4,keyasint,omitempty" flag:"gpu-memory" unit:"MiB" doc:"minimum memory per GPU"`
	GPUFraction  *int    `json:"gpu_fraction,omitempty" cbor:"5,keyasint,omitempty" flag:"gpu-fraction" unit:"percent" doc:"fraction of a GPU, e.g. 25% (needs a node with GPU sharing)"`
	CPUMilli     *int64  `json:"cpu_milli,omitempty" cbor:"6,keyasint,omitempty" flag:"cpus" unit:"cores" zero:"auto" doc:"number of CPUs, e.g. 1.5 (auto or 0: scales with GPUs, at least 1)"`
	MemoryMiB    *int64  `json:"memory_mib,omitempty" cbor:"7,keyasint,omitempty" flag:"memory" unit:"MiB" zero:"auto" doc:"memory limit, e.g. 512MiB (auto or 0: scales with GPUs, at least 2GiB)"`
	StorageMiB   *int64  `json:"storage_mib,omitempty" cbor:"8,keyasint,omitempty" flag:"storage" unit:"MiB" doc:"volume size, e.g. 10GiB"`
	NodeSelector *string `json:"node_selector,omitempty" cbor:"530,keyasint,omitempty" flag:"on" zero:"any" doc:"nodes to run on, e.g. gpu-3, pool=teaching, rack=a,b, node!=gpu-1 or any"`
}

// Upper limits on requests. They're only meant to catch typos. The scheduler checks whether any node actually has the
// resources.
const (
	MaxGPUCount   = 64
	MaxCPUMilli   = 1_024_000
	MaxMemoryMiB  = 16 << 20 // 16 TiB
	MaxStorageMiB = 1 << 30  // 1 PiB
)

// Defaults for resources that neither the request nor the template sets. A run with GPUs may get more CPUs and memory.
const (
	DefaultCPUMilli   = 1000
	DefaultMemoryMiB  = 2 * 1024
	DefaultStorageMiB = 10 * 1024
)

// milliPerWholeGPU is a whole GPU in the unit of GPUFraction.
const milliPerWholeGPU = 1000

// AtLeast returns a copy of r in which "auto" CPUs and memory are replaced by the minimum that any node would allocate.
func (r *Resources) AtLeast() *Resources {
	least := *r
	least.CPUMilli = cmp.Or(r.CPUMilli, DefaultCPUMilli)
	least.MemoryMiB = cmp.Or(r.MemoryMiB, DefaultMemoryMiB)
	return &least
}

// Known returns r with the "auto" amounts filled in if they can be known before placement. That's the case only without
// GPUs. With GPUs, the amounts depend on the node, so Known returns r itself.
func (r *Resources) Known() *Resources {
	if r.GPUCount == 0 {
		return r.AtLeast()
	}
	return r
}

// IsWithin reports whether r is no more demanding than other, so that r is sure to fit on any node where other fits.
func (r *Resources) IsWithin(other *Resources) bool {
	// An empty filter accepts anything. Two different filters can't be compared.
	isNoStricter := func(filter, otherFilter string) bool {
		return filter == "" || filter == otherFilter
	}

	// An amount of 0 ("auto") depends on the node, so it's only known to fit within another 0. A fixed amount has to fit
	// within the minimum that other could be allocated.
	isNoLarger := func(amount, otherAmount, otherMinimum int64) bool {
		return amount == otherAmount || (amount != 0 && amount <= otherMinimum)
	}

	known := r.Known()
	otherMinimum := other.AtLeast()
	return known.GPUCount <= other.GPUCount &&
		known.MilliPerGPU() <= other.MilliPerGPU() &&
		known.GPUMemoryMiB <= other.GPUMemoryMiB &&
		known.StorageMiB <= other.StorageMiB &&
		isNoLarger(known.CPUMilli, other.CPUMilli, otherMinimum.CPUMilli) &&
		isNoLarger(known.MemoryMiB, other.MemoryMiB, otherMinimum.MemoryMiB) &&
		isNoStricter(known.GPUType, other.GPUType) &&
		isNoStricter(known.GPUVendor, other.GPUVendor) &&
		isNoStricter(known.NodeSelector, other.NodeSelector)
}

// Validate checks that every resource is within its allowed range.
func (r *Resources) Validate() error {
	switch {
	case r.GPUFraction < 0 || r.GPUFraction > milliPerWholeGPU:
		return InvalidField("resources.gpu_fraction", "must be between 0.1%% and 100%% (got %s)",
			words.Percent(int64(r.GPUFraction)))
	case r.IsShared() && r.GPUCount != 1:
		return InvalidField("resources.gpu_fraction", "requires exactly 1 GPU (got %d)", r.GPUCount)
	}

	const minCPUMilli, minMemoryMiB = 10, 16
	least := r.AtLeast() // so that "auto" passes the range checks
	if err := ValidateRange("resources.cpu_milli", least.CPUMilli, minCPUMilli, MaxCPUMilli); err != nil {
		return err
	}
	if err := ValidateRange("resources.gpu_count", r.GPUCount, 0, MaxGPUCount); err != nil {
		return err
	}
	if err := ValidateRange("resources.gpu_memory_mib", r.GPUMemoryMiB, 0, MaxMemoryMiB); err != nil {
		return err
	}
	if err := ValidateRange("resources.memory_mib", least.MemoryMiB, minMemoryMiB, MaxMemoryMiB); err != nil {
		return err
	}
	if err := ValidateRange("resources.storage_mib", r.StorageMiB, 0, MaxStorageMiB); err != nil {
		return err
	}

	if err := validateName("resources.gpu_vendor", r.GPUVendor, MaxName); err != nil {
		return err
	}
	if err := validateName("resources.gpu_type", r.GPUType, MaxName); err != nil {
		return err
	}
	return validateSelector(r.NodeSelector)
}

func validateSelector(text string) error {
	if _, err := label.Parse(text); err != nil {
		return InvalidField("resources.node_selector", "%v", err)
	}
	return nil
}

// IsShared reports whether the request is for a fraction of a GPU.
func (r *Resources) IsShared() bool { return r.GPUFraction > 0 && r.GPUFraction < milliPerWholeGPU }

// MilliPerGPU returns the requested share of each device in thousandths.
func (r *Resources) MilliPerGPU() int {
	if r.IsShared() {
		return r.GPUFraction
	}
	return milliPerWholeGPU
}

// WithDefaults returns the final resources. The request overrides the template, and the template overrides the
// defaults.
func (q *ResourceRequest) WithDefaults(template Resources) Resources {
	r := Resources{StorageMiB: DefaultStorageMiB}
	Overlay(&r, &template)
	Overlay(&r, q)
	return r
}

// RequestedResources returns the run's resources as they were requested, before placement filled in "auto" amounts.
func (r *Run) RequestedResources() *Resources {
	requested := r.Resources
	if r.IsCPUAuto {
		requested.CPUMilli = 0
	}
	if r.IsMemoryAuto {
		requested.MemoryMiB = 0
	}
	return &requested
}
