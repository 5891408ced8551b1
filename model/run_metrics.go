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
	Idle     *IdleSample              `json:"idle,omitempty" doc:"idle state; omitted if the run has no GPUs or is using at least one"`
}

// IdleSample describes a run whose GPUs are all idle.
type IdleSample struct {
	GPUsIdleSince time.Time `json:"gpus_idle_since"`
	Use           RunUse    `json:"use,omitempty" doc:"activity that keeps the run from being considered idle, if any"`
	UnusedSince   time.Time `json:"unused_since,omitzero" doc:"when the idle timer started; omitted while the run is in use"`
}

// RunUse is a use of a run besides that of its GPUs.
type RunUse string

const (
	UseOfCores       RunUse = "cores"
	UseOfConnections RunUse = "connections"
	UseOfWrites      RunUse = "writes" // to files or to the log; counts only for jobs
)

// RunMetrics has the current measurements of several runs.
type RunMetrics struct {
	Items            []RunSample `json:"items"`
	UnavailableNodes []string    `json:"unavailable_nodes" doc:"IDs of nodes that didn't respond; metrics for their runs are missing"`
}

// MetricSeries has the values of each quantity at the times of a MetricsHistory. A nil value is
// unknown.
type MetricSeries map[gpu.Quantity][]*float32

// MetricsHistory has the measurements of a run or a GPU in the last hour.
type MetricsHistory struct {
	Times  []int64         `json:"times" doc:"Unix timestamps in seconds, ascending; each series has one value per timestamp"`
	Values MetricSeries    `json:"values" doc:"series keyed by metric name; unknown values are null"`
	GPUs   []DeviceHistory `json:"gpus,omitempty" doc:"per-GPU history, for a run"`
}

// DeviceHistory has the measurements of a GPU while a run used the GPU.
type DeviceHistory struct {
	UUID   string       `json:"uuid"`
	Values MetricSeries `json:"values" doc:"series keyed by metric name; unknown values are null"`
}
