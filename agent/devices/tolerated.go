package devices

import (
	"context"
	"regexp"
	"slices"
	"strings"

	"berth/agent/checkpoint"
	"berth/gpu"
)

// A tolerated process is a process of the host that may use a GPU beside runs. A GPU has a desktop if a tolerated process
// draws there.

// SetTolerated replaces Config.Tolerate.
func (m *Manager) SetTolerated(commands []string) { m.tolerated.Store(&commands) }

// isTolerated reports whether a process may use a device beside runs.
func (m *Manager) isTolerated(p gpu.Process, process Process) bool {
	switch {
	case m.ownsCgroup(process.Cgroup), m.cfg.CgroupParent != "" && strings.Contains(process.Cgroup, ":"+m.cfg.CgroupParent+"/"):
		return false // a program in a container can draw, and can take any name
	case isNamed(process, *m.tolerated.Load()):
		return true
	case p.IsCompute && (p.UsedMiB > m.largeDesktopMiB(p.UUID) || m.isExclusive(p.UUID)):
		return false // the process leaves no room for a run, like a simulation with a window
	}
	return p.IsGraphics || isNamed(process, gpu.HostPrograms())
}

// maxCommandName is the length to which the kernel cuts the name of a process.
const maxCommandName = 15

func isNamed(process Process, names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return name[:min(len(name), maxCommandName)] == process.Command })
}

// isExclusive reports whether only one process at a time can compute on a device.
func (m *Manager) isExclusive(device string) bool {
	return (&gpu.Device{Notices: m.host.Checkpoint.Health(device).Notices[noticesOfSamples]}).IsExclusive()
}

// smallDesktopMiB is the memory that a desktop may need on any GPU.
const smallDesktopMiB = 4096

// largeDesktopMiB returns the amount of a device's memory above which a desktop is no likely cause.
func (m *Manager) largeDesktopMiB(device string) int64 {
	if d := m.findDevice(device); d != nil {
		return max(smallDesktopMiB, d.MemoryMiB/2)
	}
	return smallDesktopMiB
}

// hasDesktop reports whether the latest periodic check has found a desktop on a device.
func (m *Manager) hasDesktop(device string) bool { return m.host.Checkpoint.Health(device).HasDesktop }

// isMemoryOfDesktop reports whether a desktop or a screen explains the memory in use on a device.
func (m *Manager) isMemoryOfDesktop(device string, use deviceUse) bool {
	if m.hasDesktop(device) && !use.hasDesktop { // the desktop is just ending, or a slow driver hasn't listed the processes
		return true
	}
	limit := smallDesktopMiB + use.toleratedMiB // the driver counts gigabytes of windows and screens for no process
	if use.hasDisplay {
		limit = max(limit, m.largeDesktopMiB(device))
	}
	return (use.hasDesktop || use.hasDisplay) && (use.memory == memoryUnknown || use.memory == memoryMeasured && use.memoryMiB <= limit)
}

// unusualInName matches what isn't shown of the name of a process, which can have any bytes.
var unusualInName = regexp.MustCompile(`[^\w .:+-]`)

// storeTolerated stores and reports the tolerated processes of a device. The report has no PIDs and no amounts, because each
// change is an entry in the Raft log.
func (m *Manager) storeTolerated(device string, use deviceUse) {
	var names []string
	for _, name := range slices.Compact(slices.Sorted(slices.Values(use.tolerated))) {
		names = append(names, unusualInName.ReplaceAllString(name, "?"))
	}
	m.updateHealth(device, func(h *checkpoint.DeviceHealth) {
		h.Tolerated = names[:min(len(names), gpu.MaxTolerated)]
		h.HasDesktop = use.hasDesktop
	})
}

// IsUsedByDesktopOnly reports whether a device has a desktop and only tolerated processes, so that no run causes its load.
func (m *Manager) IsUsedByDesktopOnly(ctx context.Context, device string) bool {
	if !m.hasDesktop(device) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, useTimeout)
	defer cancel()
	processes, err := m.cfg.GPU.Processes(ctx)
	return err == nil && !slices.ContainsFunc(processes, func(p gpu.Process) bool {
		process, exists := m.cfg.ProcessOf(p.PID)
		return p.UUID == device && (!exists || !m.isTolerated(p, process))
	})
}
