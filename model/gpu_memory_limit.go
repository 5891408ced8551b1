package model

import (
	"cmp"
	"time"

	"berth/gpu"
	"berth/internal/message"
	"berth/internal/words"
)

// Two limits on GPU memory are enforced by berth, because neither the driver nor the kernel enforces them:
//
//   - A run that is allocated a fraction of a GPU may use only that fraction of the GPU's memory.
//   - On a GPU that shares the host's memory (unified memory), GPU memory counts toward the run's memory limit.
//
// Exceeding either limit is called overuse. The node measures each run, and a run that stays over a limit is warned and
// then stopped. Both the cluster and the node apply these rules, so they also hold while the node is disconnected.

const (
	// ReasonOverGPUFraction is the warning or stop reason for a run that uses more GPU memory than its fraction allows.
	ReasonOverGPUFraction = "over_gpu_fraction"
	// ReasonOverMemoryLimit is the warning or stop reason for a run whose container and GPU memory together exceed its
	// memory limit.
	ReasonOverMemoryLimit = "over_memory_limit"
	// ReasonGPUMemoryTaken means that a run failed while another run on its GPU was exceeding its fraction.
	ReasonGPUMemoryTaken = "gpu_memory_taken"
)

// IsOveruse reports whether reason is one of the warning or stop reasons for overuse.
func IsOveruse(reason string) bool {
	return reason == ReasonOverGPUFraction || reason == ReasonOverMemoryLimit
}

// ForOveruse returns the overuse warning, or nil if there is none. A run has at most one.
func (ws Warnings) ForOveruse() *Warning {
	return cmp.Or(ws.Of(ReasonOverGPUFraction), ws.Of(ReasonOverMemoryLimit))
}

const (
	// MaxOveruseTime is the total time that a run can be over a limit before it's stopped.
	MaxOveruseTime = 5 * time.Minute
	// overuseResetTime is how long a run must stay within its limits for that total to be reset.
	overuseResetTime = time.Hour
	// maxOveruseStep caps the time that one measurement can add, since we don't know what happened during a longer gap.
	maxOveruseStep = 30 * time.Second
)

// gpuFractionToleranceMiB allows for the CUDA context, which frameworks don't count toward their own memory limits.
const gpuFractionToleranceMiB = 768

// FractionMiB returns how much of d's memory the allocation is entitled to.
func (a DeviceAllocation) FractionMiB(d *gpu.Info) int64 {
	return d.MemoryMiB * int64(a.Milli) / gpu.MilliPerDevice
}

// IsExceededBy reports whether usedMiB is more than a fractional allocation of d allows. It's always false for a whole
// device, or if the device's size is unknown.
func (a DeviceAllocation) IsExceededBy(usedMiB int64, d *gpu.Info) bool {
	if a.Milli >= gpu.MilliPerDevice || d.MemoryMiB <= 0 {
		return false
	}
	return usedMiB > a.FractionMiB(d)+gpuFractionToleranceMiB
}

// RunGPUMemory reports how much GPU memory a run's processes are using.
type RunGPUMemory struct {
	Run     string    `json:"run" cbor:"1,keyasint"`
	Epoch   gpu.Epoch `json:"epoch" cbor:"2,keyasint"`
	UsedMiB int64     `json:"used_mib,omitempty" cbor:"3,keyasint,omitempty" max:"capacity"`
	// ContainerMiB is the container's memory without page cache. It's only measured on GPUs with unified memory.
	ContainerMiB int64 `json:"container_mib,omitempty" cbor:"4,keyasint,omitempty" max:"capacity"`
	// OveruseMS is Overuse.TotalMS as tracked by the node. After an outage, it's higher than the cluster's total.
	OveruseMS int64 `json:"overuse_ms,omitempty" cbor:"5,keyasint,omitempty"`
}

// Check returns a warning if the run is over a limit, and nil otherwise. name is the name of the run's instance,
// limitMiB is the run's memory limit, and a is its share of the GPU d. The caller must fill in the warning's time.
func (m *RunGPUMemory) Check(name string, limitMiB int64, a DeviceAllocation, d *gpu.Info) *Warning {
	if a.IsExceededBy(m.UsedMiB, d) {
		used, allowed := words.Sizes(m.UsedMiB, a.FractionMiB(d))
		milli := int64(a.Milli)
		usedPercent := (m.UsedMiB*100 + d.MemoryMiB - 1) / d.MemoryMiB // rounded up

		text := message.New("using %s of GPU memory, but a %s GPU fraction allows only %s",
			used, words.Percent(milli), allowed).
			Advise("Request a larger fraction (`berth set %s --gpu-fraction %d%%`)", name, min(100, usedPercent)).
			Advise("Or cap memory use with torch.cuda.set_per_process_memory_fraction(%s) for PyTorch, "+
				"XLA_PYTHON_CLIENT_MEM_FRACTION=%[1]s for JAX, TF_FORCE_GPU_ALLOW_GROWTH=true for TensorFlow",
				words.Milli(milli))
		return &Warning{Reason: ReasonOverGPUFraction, Text: text}
	}

	total := m.UsedMiB + m.ContainerMiB
	if d.UnifiedMemory && total > limitMiB {
		used, allowed := words.Sizes(total, limitMiB)
		text := message.New("using %s of memory, including %s on a GPU with unified memory, but the limit is %s",
			used, words.Size(m.UsedMiB), allowed).
			Advise("Request more with --memory, or cap your framework's GPU memory")
		return &Warning{Reason: ReasonOverMemoryLimit, Text: text}
	}

	return nil
}

// Overuse tracks how long a run has been over a limit.
type Overuse struct {
	TotalMS int64 `cbor:"1,keyasint,omitempty"`
	// ReportedAt is the time of the latest report that changed TotalMS or the warning.
	ReportedAt time.Time `cbor:"2,keyasint,omitzero"`
}

// Advance returns the overuse as of a new measurement. wasOver says whether the previous measurement was over a limit.
func (o Overuse) Advance(wasOver bool, at time.Time) Overuse {
	elapsed := max(0, at.Sub(o.ReportedAt))
	switch {
	case wasOver:
		o.TotalMS += min(elapsed, maxOveruseStep).Milliseconds()
	case elapsed >= overuseResetTime:
		o.TotalMS = 0
	}
	o.ReportedAt = at
	return o
}

// Left returns how much longer the run can stay over a limit.
func (o Overuse) Left() time.Duration {
	return max(0, MaxOveruseTime-time.Duration(o.TotalMS)*time.Millisecond)
}
