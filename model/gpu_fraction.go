package model

import (
	"time"

	"berth/gpu"
)

// A GPU fraction is also a fraction of the GPU's memory. The driver doesn't enforce the fraction, so the node measures the memory
// of each run, and the cluster stops a run that stays above its fraction.

const (
	// ReasonOverGPUFraction is the reason of the warning and of the stop of a run that uses more GPU memory than its fraction.
	ReasonOverGPUFraction = "over_gpu_fraction"
	// ReasonGPUMemoryTaken is the reason of a run that has failed while another run on its GPU was above its fraction.
	ReasonGPUMemoryTaken = "gpu_memory_taken"
)

// MaxOveruseTime is how long a run may be above its GPU fraction. The times add up, until the run has stayed within its
// share for OveruseResetTime.
const (
	MaxOveruseTime   = 5 * time.Minute
	OveruseResetTime = time.Hour
)

// gpuFractionToleranceMiB allows for the CUDA context, which the memory limits of frameworks don't count.
const gpuFractionToleranceMiB = 768

// FractionMiB returns the memory that belongs to the fraction of a device.
func (a DeviceAllocation) FractionMiB(d *gpu.Info) int64 {
	return d.MemoryMiB * int64(a.Milli) / gpu.MilliPerDevice
}

// IsExceededBy reports whether an amount of memory is too much for the fraction of a device whose size is known.
func (a DeviceAllocation) IsExceededBy(usedMiB int64, d *gpu.Info) bool {
	return a.Milli < gpu.MilliPerDevice && d.MemoryMiB > 0 && usedMiB > a.FractionMiB(d)+gpuFractionToleranceMiB
}

// RunGPUMemory reports how much GPU memory the processes of a run with a GPU fraction use.
type RunGPUMemory struct {
	Run     string    `json:"run" cbor:"1,keyasint"`
	Epoch   gpu.Epoch `json:"epoch" cbor:"2,keyasint"`
	UsedMiB int64     `json:"used_mib,omitempty" cbor:"3,keyasint,omitempty" max:"capacity"`
}

// Overuse says for how long a run was above its GPU fraction.
type Overuse struct {
	TotalMS    int64     `cbor:"1,keyasint,omitempty"`
	ReportedAt time.Time `cbor:"2,keyasint,omitzero"` // of the latest report that has changed TotalMS or the warning
}
