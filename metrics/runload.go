package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"berth/gpu"
	"berth/model"
)

var (
	runInfo = gauge("run_info",
		"Instance and workspace for an active run, with a constant value of 1.", "run", "instance_id", "workspace")

	// runFamilies maps each quantity measured for a run to the metric that exports it.
	runFamilies = map[gpu.Quantity]family{
		model.RunCPU: gauge("run_cpu_cores", "Number of CPUs the run is using.", "run"),
		model.RunMemoryUsed: gauge("run_memory_bytes",
			"Memory used by the run in bytes, excluding reclaimable page cache.", "run"),
		model.RunGPUUtilization: gauge("run_gpu_utilization_ratio",
			"Average utilization across the run's GPUs (0-1).", "run"),
		model.RunGPUMemoryUsed: gauge("run_gpu_memory_bytes", "Memory used on the run's GPUs, in bytes.", "run"),
	}
)

// collectRunLoad sends the resource usage of the runs on this node.
func (m *Metrics) collectRunLoad(ch chan<- prometheus.Metric) {
	view := m.View()
	for _, sample := range m.RunSamples() {
		if run := view.Run(sample.Run); run != nil {
			runInfo.send(ch, 1, run.ID, run.Instance, run.Workspace)
		}
		for quantity, f := range runFamilies {
			if value, known := sample.Values[quantity]; known {
				f.send(ch, value, sample.Run)
			}
		}
	}
}
