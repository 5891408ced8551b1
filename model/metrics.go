package model

import (
	"time"

	"berth/gpu"
)

// Quantities of a run, in base units. Samples of GPUs have the quantities of package gpu.
const (
	RunCPU            gpu.Quantity = "cpu"              // cores in use
	RunMemoryUsed     gpu.Quantity = "memory_used"      // bytes, without page cache that the kernel can drop
	RunMemoryLimit    gpu.Quantity = "memory_limit"     // bytes
	RunGPUUtilization gpu.Quantity = "gpu_utilization"  // mean of the run's GPUs, 0 to 1
	RunGPUMemoryUsed  gpu.Quantity = "gpu_memory_used"  // bytes of all GPUs of the run
	RunGPUMemoryTotal gpu.Quantity = "gpu_memory_total" // bytes of all GPUs of the run
)

// RunSample has the measurements of a run's container at one time. Quantities that can't be
// measured are missing.
type RunSample struct {
	Run      string                   `json:"run"`
	Instance string                   `json:"instance"`
	At       time.Time                `json:"at"`
	Values   map[gpu.Quantity]float64 `json:"values"`
	Idle     *IdleSample              `json:"idle,omitempty" doc:"absent: the run has no GPUs, or uses one of them"`
}

// IdleSample describes a run whose GPUs are all idle.
type IdleSample struct {
	GPUsIdleSince time.Time `json:"gpus_idle_since"`
	Use           RunUse    `json:"use,omitempty" doc:"what keeps the run from being idle; absent: nothing"`
	UnusedSince   time.Time `json:"unused_since,omitzero" doc:"the idle timeout counts from this time; absent: the run has a use"`
}

// RunUse is a use of a run besides that of its GPUs.
type RunUse string

const (
	UseOfCores       RunUse = "cores"
	UseOfConnections RunUse = "connections"
)

// RunMetrics has the current measurements of several runs.
type RunMetrics struct {
	Items            []RunSample `json:"items"`
	UnavailableNodes []string    `json:"unavailable_nodes" doc:"ids of nodes that didn't answer, so that the readings of their runs are missing"`
}

// MetricSeries has the values of each quantity at the times of a MetricsHistory. A nil value is
// unknown.
type MetricSeries map[gpu.Quantity][]*float32

// MetricsHistory has the measurements of a run or a GPU in the last hour.
type MetricsHistory struct {
	Times  []int64         `json:"times" doc:"Unix seconds, ascending; each list of values has one value for each time"`
	Values MetricSeries    `json:"values" doc:"by quantity; null: unknown"`
	GPUs   []DeviceHistory `json:"gpus,omitempty" doc:"of a run"`
}

// DeviceHistory has the measurements of a GPU while a run used the GPU.
type DeviceHistory struct {
	UUID   string       `json:"uuid"`
	Values MetricSeries `json:"values" doc:"by quantity; null: unknown"`
}
