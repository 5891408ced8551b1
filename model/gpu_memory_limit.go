package model

import (
	"cmp"
	"time"

	"berth/gpu"
	"berth/internal/message"
	"berth/internal/words"
)

// Neither the driver nor the kernel enforces two limits on GPU memory: a GPU fraction, and the run's memory limit on a GPU
// with unified memory. Exceeding either is overuse. The node measures each run, and a run that stays over a limit is
// warned and then stopped. The cluster and the node both apply the rules in this file, so they hold without a link too.

const (
	// ReasonOverGPUFraction is the reason of the warning and of the stop of a run that uses more GPU memory than its fraction.
	ReasonOverGPUFraction = "over_gpu_fraction"
	// ReasonOverMemoryLimit is the same for a run whose container and GPU together use more than its memory limit.
	ReasonOverMemoryLimit = "over_memory_limit"
	// ReasonGPUMemoryTaken is the reason of a run that has failed while another run on its GPU was above its fraction.
	ReasonGPUMemoryTaken = "gpu_memory_taken"
)

// IsOveruse reports whether a warning or a stop is for overuse.
func IsOveruse(reason string) bool {
	return reason == ReasonOverGPUFraction || reason == ReasonOverMemoryLimit
}

// OfOveruse returns the warning for overuse, or nil. A run has at most one.
func (all Warnings) OfOveruse() *Warning {
	return cmp.Or(all.Of(ReasonOverGPUFraction), all.Of(ReasonOverMemoryLimit))
}

const (
	// MaxOveruseTime is how long a run may be over a limit. The times add up until the run has stayed within its limits
	// for overuseResetTime.
	MaxOveruseTime   = 5 * time.Minute
	overuseResetTime = time.Hour
	// maxOveruseStep is the most time that one measurement adds. Nothing is known of a longer gap.
	maxOveruseStep = 30 * time.Second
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

// RunGPUMemory reports how much GPU memory the processes of a run use.
type RunGPUMemory struct {
	Run     string    `json:"run" cbor:"1,keyasint"`
	Epoch   gpu.Epoch `json:"epoch" cbor:"2,keyasint"`
	UsedMiB int64     `json:"used_mib,omitempty" cbor:"3,keyasint,omitempty" max:"capacity"`
	// ContainerMiB is the container's memory without page cache. It's only measured on GPUs with unified memory.
	ContainerMiB int64 `json:"container_mib,omitempty" cbor:"4,keyasint,omitempty" max:"capacity"`
	// OveruseMS is the node's count of Overuse.TotalMS, which is ahead of the cluster's after an outage.
	OveruseMS int64 `json:"overuse_ms,omitempty" cbor:"5,keyasint,omitempty"`
}

// Check returns the warning, without its time, for a run of the named instance that is over a limit. Otherwise it returns nil.
func (m *RunGPUMemory) Check(name string, limitMiB int64, a DeviceAllocation, d *gpu.Info) *Warning {
	switch total := m.UsedMiB + m.ContainerMiB; {
	case a.IsExceededBy(m.UsedMiB, d):
		used, allowed := words.Sizes(m.UsedMiB, a.FractionMiB(d))
		text := message.New("using %s of GPU memory, but a %s GPU fraction allows only %s", used, words.Percent(int64(a.Milli)), allowed).
			Advise("Request a larger fraction (`berth set %s --gpu-fraction %d%%`)", name, min(100, (m.UsedMiB*100+d.MemoryMiB-1)/d.MemoryMiB)).
			Advise("Or cap memory use with torch.cuda.set_per_process_memory_fraction(%s) for PyTorch, "+
				"XLA_PYTHON_CLIENT_MEM_FRACTION=%[1]s for JAX, TF_FORCE_GPU_ALLOW_GROWTH=true for TensorFlow", words.Milli(int64(a.Milli)))
		return &Warning{Reason: ReasonOverGPUFraction, Text: text}
	case d.UnifiedMemory && total > limitMiB:
		used, allowed := words.Sizes(total, limitMiB)
		text := message.New("using %s of memory, including %s on a GPU with unified memory, but the limit is %s", used, words.Size(m.UsedMiB), allowed).
			Advise("Request more with --memory, or cap your framework's GPU memory")
		return &Warning{Reason: ReasonOverMemoryLimit, Text: text}
	}
	return nil
}

// Overuse says for how long a run was over a limit.
type Overuse struct {
	TotalMS    int64     `cbor:"1,keyasint,omitempty"`
	ReportedAt time.Time `cbor:"2,keyasint,omitzero"` // of the latest report that has changed TotalMS or the warning
}

// Advance returns the overuse at the time of a new measurement. wasOver is the result of the previous one.
func (o Overuse) Advance(wasOver bool, at time.Time) Overuse {
	switch elapsed := max(0, at.Sub(o.ReportedAt)); {
	case wasOver:
		o.TotalMS += min(elapsed, maxOveruseStep).Milliseconds()
	case elapsed >= overuseResetTime:
		o.TotalMS = 0
	}
	o.ReportedAt = at
	return o
}

// Left returns how much longer the run may be over a limit.
func (o Overuse) Left() time.Duration {
	return max(0, MaxOveruseTime-time.Duration(o.TotalMS)*time.Millisecond)
}
