package model

import (
	"time"

	"berth/gpu"
)

// A GPU fraction is also a fraction of the GPU's memory. The driver doesn't enforce the share, so the node measures the memory
// of each run, and the cluster stops a run that stays above its share.

const (
	// ReasonOverGPUShare is the reason of the warning and of the stop of a run that uses more GPU memory than its share.
	ReasonOverGPUShare = "over_gpu_fraction"
	// ReasonGPUMemoryTaken is the reason of a run that has failed while another run on its GPU was above its share.
	ReasonGPUMemoryTaken = "gpu_memory_taken"
)

// MaxOveruseTime is how long a run may be above its GPU fraction. The times add up, until the run has stayed within its
// share for OveruseResetTime.
const (
	MaxOveruseTime   = 5 * time.Minute
	OveruseResetTime = time.Hour
)

// gpuShareToleranceMiB allows for the CUDA context, which the memory limits of frameworks don't count.
const gpuShareToleranceMiB = 768

// ShareMiB returns the memory that belongs to the share of a device.
func (a DeviceAllocation) ShareMiB(d *gpu.Info) int64 {
	return d.MemoryMiB * int64(a.Milli) / gpu.MilliPerDevice
}

// IsExceededBy reports whether an amount of memory is too much for the share of a device whose size is known.
func (a DeviceAllocation) IsExceededBy(usedMiB int64, d *gpu.Info) bool {
	return a.Milli < gpu.MilliPerDevice && d.MemoryMiB > 0 && usedMiB > a.ShareMiB(d)+gpuShareToleranceMiB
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
