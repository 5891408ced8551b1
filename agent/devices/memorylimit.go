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

// A run has a GPU memory limit if it uses only a fraction of a shared GPU, or if its GPU has unified memory, which is
// shared with the host. This file measures those runs. The rules are in model/gpu_memory_limit.go.

// CheckOveruse measures each limited run's GPU memory. It reports the runs that are over a limit. It also reports those
// that still have a warning for overuse, so that the cluster can clear the warning.
func (m *Manager) CheckOveruse(ctx context.Context) {
	inventory := m.inventory.Load()
	if inventory == nil || len(m.limitedRuns(inventory)) == 0 {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, samples.Interval)
	defer cancel()

	processes, err := m.cfg.GPU.Processes(ctx)
	if err != nil {
		return // FindForeignUse makes the same call, and its errors are logged
	}
	m.reportOveruse(ctx, inventory, processes)
}

// limitedRuns returns the runs whose GPU memory is limited.
func (m *Manager) limitedRuns(inventory *gpu.Inventory) []*model.Assignment {
	return slices.DeleteFunc(m.host.Runs.WithGPUs(), func(a *model.Assignment) bool {
		return !a.Resources.IsShared() && !firstGPUOf(inventory, a).UnifiedMemory
	})
}

// firstGPUOf returns a run's first GPU, or an empty Info if the GPU is no longer in the inventory.
func firstGPUOf(inventory *gpu.Inventory, a *model.Assignment) *gpu.Info {
	if i := slices.IndexFunc(inventory.Devices, func(d gpu.Info) bool { return d.UUID == a.Devices[0].UUID }); i >= 0 {
		return &inventory.Devices[i]
	}
	return &gpu.Info{}
}

// reportOveruse does the work of CheckOveruse for a given list of processes. It returns the runs that are using more
// than their GPU fraction.
func (m *Manager) reportOveruse(
	ctx context.Context, inventory *gpu.Inventory, processes []gpu.Process,
) (overFraction []*model.Assignment) {
	runs := m.limitedRuns(inventory)
	usedMiB, incomplete := m.sumMemoryByRun(runs, processes)

	reports := []model.RunGPUMemory{}
	for _, a := range runs {
		d := firstGPUOf(inventory, a)
		used := model.RunGPUMemory{Run: a.Run, Epoch: a.Epoch, UsedMiB: usedMiB[a]}
		if d.UnifiedMemory {
			usage, err := m.host.Runtime.Usage(ctx, a.Run)
			if err != nil {
				incomplete[a] = true
			}
			used.ContainerMiB = usage.Memory >> 20
		}

		// An incomplete measurement can show that a run is over its limit, but not that it's under.
		warning := used.Check(a.Name, a.Resources.MemoryMiB, a.Devices[0], d)
		if warning == nil && incomplete[a] {
			continue
		}

		used.OveruseMS = m.host.Runs.CountOveruse(a.Run, warning)
		hasEarlierWarning := model.Warnings(a.Warnings).ForOveruse() != nil
		if warning != nil || hasEarlierWarning {
			reports = append(reports, used)
		}
		if warning != nil && warning.Reason == model.ReasonOverGPUFraction {
			overFraction = append(overFraction, a)
		}
	}

	if len(reports) > 0 {
		m.host.Reports.Add(model.Report{GPUMemory: &reports})
	}
	return overFraction
}

// sumMemoryByRun adds up the GPU memory that each run's processes use. A run's sum is incomplete if the driver doesn't
// know the usage of one of its processes.
func (m *Manager) sumMemoryByRun(
	runs []*model.Assignment, processes []gpu.Process,
) (usedMiB map[*model.Assignment]int64, incomplete map[*model.Assignment]bool) {
	usedMiB = map[*model.Assignment]int64{}
	incomplete = map[*model.Assignment]bool{}
	for _, p := range processes {
		process, _ := m.cfg.ProcessOf(p.PID) // a process that has exited matches no run
		a := findRunOf(process.Cgroup, runs)
		if a == nil || !a.HasDevice(p.UUID) {
			continue
		}

		usedMiB[a] += p.UsedMiB
		if p.UsedMiB <= 0 {
			incomplete[a] = true
		}
	}
	return usedMiB, incomplete
}

// findRunOf returns the run whose ID appears first in a cgroup path, or nil if there is none. Later parts of the path
// can't be trusted, because a process in the container may have chosen them.
func findRunOf(cgroup string, runs []*model.Assignment) (run *model.Assignment) {
	for _, a := range runs {
		if before, _, found := strings.Cut(cgroup, a.Run); found {
			run = a
			cgroup = before // from here on, look only for an earlier match
		}
	}
	return run
}

// findOverusedFraction returns a fault if assignment, a run that's about to start, shares a GPU with another run that's
// using more than its fraction. As a side effect, it reports overuse like CheckOveruse.
func (m *Manager) findOverusedFraction(
	ctx context.Context, inventory *gpu.Inventory, processes []gpu.Process, assignment *model.Assignment,
) gpu.Fault {
	if !assignment.Resources.IsShared() || len(processes) == 0 {
		return gpu.Fault{}
	}

	overFraction := m.reportOveruse(ctx, inventory, processes)
	for _, a := range overFraction {
		if a.Run != assignment.Run && assignment.HasDevice(a.Devices[0].UUID) {
			return gpu.Fault{
				Reason: model.ReasonGPUMemoryTaken,
				Text:   message.New("another run on the same GPU is using more memory than its fraction allows"),
			}
		}
	}
	return gpu.Fault{}
}
