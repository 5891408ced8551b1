package model

import (
	"time"

	"berth/gpu"
)

// The quantities that are measured for a run, in base units. Package gpu defines those measured for a GPU.
const (
	RunCPU            gpu.Quantity = "cpu"              // cores in use
	RunMemoryUsed     gpu.Quantity = "memory_used"      // bytes, excluding page cache that the kernel can drop
	RunMemoryLimit    gpu.Quantity = "memory_limit"     // bytes
	RunGPUUtilization gpu.Quantity = "gpu_utilization"  // mean across the run's GPUs, from 0 to 1
	RunGPUMemoryUsed  gpu.Quantity = "gpu_memory_used"  // bytes, summed across the run's GPUs
	RunGPUMemoryTotal gpu.Quantity = "gpu_memory_total" // bytes, summed across the run's GPUs
)

// RunSample holds the measurements of a run's container at one point in time. Quantities that can't be measured are
// omitted.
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

// RunUse is a kind of activity, other than GPU use, that keeps a run from being idle.
type RunUse string

const (
	UseOfCores       RunUse = "cores"
	UseOfConnections RunUse = "connections"
	UseOfWrites      RunUse = "writes" // writes to files or the log, which count only for jobs
)

// RunMetrics holds the current measurements of several runs.
type RunMetrics struct {
	Items            []RunSample `json:"items"`
	UnavailableNodes []string    `json:"unavailable_nodes" doc:"IDs of nodes that didn't respond; metrics for their runs are missing"`
}

// MetricSeries holds each quantity's values, one for each entry in MetricsHistory.Times. Unknown values are nil.
type MetricSeries map[gpu.Quantity][]*float32

// MetricsHistory holds the last hour of measurements for a run or a GPU.
type MetricsHistory struct {
	Times  []int64         `json:"times" doc:"Unix timestamps in seconds, ascending; each series has one value per timestamp"`
	Values MetricSeries    `json:"values" doc:"series keyed by metric name; unknown values are null"`
	GPUs   []DeviceHistory `json:"gpus,omitempty" doc:"per-GPU history, for a run"`
}

// DeviceHistory holds the measurements of a GPU for the time that a run was using it.
type DeviceHistory struct {
	UUID   string       `json:"uuid"`
	Values MetricSeries `json:"values" doc:"series keyed by metric name; unknown values are null"`
}
