package state

import (
	"strings"

	"pgregory.net/rapid"

	"berth/model"
)

// parseGPUMemory parses gpu-memory=ID[@epoch]:MIB in a report; nil: the line has none.
func (w *world) parseGPUMemory(l *line) *[]model.RunGPUMemory {
	run, mib, isSet := strings.Cut(l.get("gpu-memory", ""), ":")
	if !isSet {
		return nil
	}
	id, epoch := w.epochOf(run)
	return &[]model.RunGPUMemory{{Run: id, Epoch: epoch, UsedMiB: number(l.t, mib),
		ContainerMiB: l.number("container-memory", 0), OveruseMS: l.number("overuse-ms", 0)}}
}

// exceedFraction reports the GPU memory of a run with a GPU fraction, sometimes for long enough to stop the run.
func (m *modelRun) exceedFraction(t *rapid.T) {
	for run := range m.view().AllRuns() {
		if !run.Phase.IsActive() || !run.Resources.IsShared() || m.boots[run.Node] == nil {
			continue
		}
		used := []model.RunGPUMemory{{Run: run.ID, Epoch: run.Epoch, UsedMiB: one(t, []int64{0, 1 << 20, 1 << 20}, "MiB")}}
		for range one(t, []int{1, 2, 11}, "reports") {
			m.report(t, run.Node, func(r *model.Report) { r.GPUMemory = &used })
			m.now += 30e6
		}
		return
	}
}
