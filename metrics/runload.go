package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"berth/gpu"
	"berth/model"
)

var (
	runInfo = gauge("run_info", "Instance and workspace of a running run; always 1.", "run", "instance_id", "workspace")

	// runFamilies says which family shows a quantity of a run.
	runFamilies = map[gpu.Quantity]family{
		model.RunCPU:            gauge("run_cpu_cores", "Cores that the run uses.", "run"),
		model.RunMemoryUsed:     gauge("run_memory_bytes", "Memory that the run uses, without page cache that the kernel can drop.", "run"),
		model.RunGPUUtilization: gauge("run_gpu_utilization_ratio", "Mean utilization of the run's GPUs, 0 to 1.", "run"),
		model.RunGPUMemoryUsed:  gauge("run_gpu_memory_bytes", "Memory in use on the run's GPUs.", "run"),
	}
)

// collectRunLoad sends the measurements of this host's runs.
func (m *Metrics) collectRunLoad(ch chan<- prometheus.Metric) {
	view := m.View()
	for _, r := range m.RunReadings() {
		if run := view.Run(r.Run); run != nil {
			runInfo.send(ch, 1, run.ID, run.Instance, run.Workspace)
		}
		for quantity, f := range runFamilies {
			if value, known := r.Values[quantity]; known {
				f.send(ch, value, r.Run)
			}
		}
	}
}
