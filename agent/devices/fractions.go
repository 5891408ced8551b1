package devices

import (
	"context"
	"slices"
	"strings"

	"berth/agent/samples"
	"berth/gpu"
	"berth/internal/message"
	"berth/model"
)

// The driver lets each process on a shared GPU take all its memory. This file measures the memory of the runs with a GPU
// share. The cluster warns and stops the runs that are above their fraction.

// CheckFractions reports the GPU memory of the runs that are above their fraction, or that are still warned of this.
func (m *Manager) CheckFractions(ctx context.Context) {
	inventory := m.inventory.Load()
	if inventory == nil || len(m.host.Runs.WithGPUFraction()) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, samples.Interval)
	defer cancel()
	if processes, err := m.cfg.GPU.Processes(ctx); err == nil { // FindForeignUse logs the errors of this call
		m.reportFractions(inventory, processes)
	}
}

// reportFractions is CheckFractions for a list of processes. It returns the runs that are above their fraction.
func (m *Manager) reportFractions(inventory *gpu.Inventory, processes []gpu.Process) (overusers []*model.Assignment) {
	all, list := m.host.Runs.WithGPUFraction(), []model.RunGPUMemory{}
	usedMiB, isIncomplete := m.sumMemoryByRun(all, processes)
	for _, a := range all {
		i := slices.IndexFunc(inventory.Devices, func(d gpu.Info) bool { return a.HasDevice(d.UUID) })
		isOver := i >= 0 && a.Devices[0].IsExceededBy(usedMiB[a], &inventory.Devices[i])
		if isOver {
			overusers = append(overusers, a)
		}
		if isOver || model.Warnings(a.Warnings).Of(model.ReasonOverGPUFraction) != nil && !isIncomplete[a] {
			list = append(list, model.RunGPUMemory{Run: a.Run, Epoch: a.Epoch, UsedMiB: usedMiB[a]})
		}
	}
	if len(list) > 0 {
		m.host.Reports.Add(model.Report{GPUMemory: &list})
	}
	return overusers
}

// sumMemoryByRun returns the memory that the processes of runs use on their GPUs. A sum is incomplete if the driver
// doesn't know the size of a process.
func (m *Manager) sumMemoryByRun(all []*model.Assignment, processes []gpu.Process) (usedMiB map[*model.Assignment]int64, isIncomplete map[*model.Assignment]bool) {
	usedMiB, isIncomplete = map[*model.Assignment]int64{}, map[*model.Assignment]bool{}
	for _, p := range processes {
		process, _ := m.cfg.ProcessOf(p.PID)
		if a := findRunOf(process.Cgroup, all); a != nil && a.HasDevice(p.UUID) {
			usedMiB[a] += p.UsedMiB
			isIncomplete[a] = isIncomplete[a] || p.UsedMiB <= 0
		}
	}
	return usedMiB, isIncomplete
}

// findRunOf returns the run whose id comes first in the path of a cgroup; nil: none. A later part of the path may be a
// name that a program in the container has chosen.
func findRunOf(cgroup string, all []*model.Assignment) (run *model.Assignment) {
	for _, a := range all {
		if before, _, isFound := strings.Cut(cgroup, a.Run); isFound {
			run, cgroup = a, before
		}
	}
	return run
}

// findTakenFraction returns a fault if another run on the GPU of a new run is above its fraction.
func (m *Manager) findTakenFraction(inventory *gpu.Inventory, processes []gpu.Process, assignment *model.Assignment) gpu.Fault {
	if !assignment.Resources.IsShared() || len(processes) == 0 {
		return gpu.Fault{}
	}
	for _, a := range m.reportFractions(inventory, processes) {
		if a.Run != assignment.Run && assignment.HasDevice(a.Devices[0].UUID) {
			return gpu.Fault{Reason: model.ReasonGPUMemoryTaken,
				Text: message.New("another run on the same GPU is using more memory than its fraction allows")}
		}
	}
	return gpu.Fault{}
}
