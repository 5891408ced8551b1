package devices

import (
	"context"
	"regexp"
	"slices"
	"strings"

	"berth/agent/checkpoint"
	"berth/gpu"
)

// A tolerated process is a host process that may use a GPU alongside runs. A GPU is said to have a desktop if a
// tolerated process uses it for graphics.

// SetTolerated replaces Config.Tolerate.
func (m *Manager) SetTolerated(commands []string) { m.tolerated.Store(&commands) }

// isTolerated reports whether a process may use a device alongside runs. p is the driver's view of the process, and
// process is the host's.
func (m *Manager) isTolerated(p gpu.Process, process Process) bool {
	// Never tolerate a process in a container, since it can take any name and use graphics at will.
	underCgroupParent := m.cfg.CgroupParent != "" && strings.Contains(process.Cgroup, ":"+m.cfg.CgroupParent+"/")
	if m.ownsCgroup(process.Cgroup) || underCgroupParent {
		return false
	}

	if isNamed(process, *m.tolerated.Load()) {
		return true
	}

	// A compute process that would crowd out a run doesn't count as a desktop, even if it has a window, as a simulation
	// might.
	crowdsOutRuns := p.IsCompute && (p.UsedMiB > m.largeDesktopMiB(p.UUID) || m.isExclusive(p.UUID))
	if crowdsOutRuns {
		return false
	}
	return p.IsGraphics || isNamed(process, gpu.HostPrograms())
}

// maxCommandName is the length that the kernel truncates process names to.
const maxCommandName = 15

// isNamed reports whether a process has one of the given names.
func isNamed(process Process, names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool {
		truncated := name[:min(len(name), maxCommandName)]
		return truncated == process.Command
	})
}

// isExclusive reports whether only one process at a time can compute on a device.
func (m *Manager) isExclusive(device string) bool {
	d := gpu.Device{Notices: m.host.Checkpoint.Health(device).Notices[sampleNotices]}
	return d.IsExclusive()
}

// smallDesktopMiB is how much memory a desktop may need on any GPU.
const smallDesktopMiB = 4096

// largeDesktopMiB returns the most memory that a desktop is likely to use on a device.
func (m *Manager) largeDesktopMiB(device string) int64 {
	if d := m.findDevice(device); d != nil {
		return max(smallDesktopMiB, d.MemoryMiB/2)
	}
	return smallDesktopMiB
}

// hasDesktop reports whether the last periodic check found a desktop on a device.
func (m *Manager) hasDesktop(device string) bool { return m.host.Checkpoint.Health(device).HasDesktop }

// isMemoryOfDesktop reports whether a desktop or an attached display explains a device's memory usage. use describes
// the device now.
func (m *Manager) isMemoryOfDesktop(device string, use deviceUse) bool {
	// If the desktop seems to have just vanished, it's still exiting, or a slow driver didn't list its processes.
	hadDesktop := m.hasDesktop(device) // at the last periodic check
	if hadDesktop && !use.hasDesktop {
		return true
	}
	if !use.hasDesktop && !use.hasDisplay {
		return false
	}

	// Windows and displays can take gigabytes that the driver doesn't attribute to any process.
	limit := smallDesktopMiB + use.toleratedMiB
	if use.hasDisplay {
		limit = max(limit, m.largeDesktopMiB(device))
	}
	withinLimit := use.memory == memoryMeasured && use.memoryMiB <= limit
	return withinLimit || use.memory == memoryUnknown
}

// unusualInName matches the characters to mask when showing a process name, which can contain arbitrary bytes.
var unusualInName = regexp.MustCompile(`[^\w .:+-]`)

// storeTolerated stores and reports the names of a device's tolerated processes. It leaves out PIDs and memory usage,
// because every change adds an entry to the Raft log.
func (m *Manager) storeTolerated(device string, use deviceUse) {
	sorted := slices.Sorted(slices.Values(use.tolerated))
	var names []string
	for _, name := range slices.Compact(sorted) {
		names = append(names, unusualInName.ReplaceAllString(name, "?"))
	}

	m.updateHealth(device, func(h *checkpoint.DeviceHealth) {
		h.Tolerated = names[:min(len(names), gpu.MaxTolerated)]
		h.HasDesktop = use.hasDesktop
	})
}

// IsUsedByDesktopOnly reports whether a device has a desktop and only tolerated processes, which means that none of its
// load comes from a run.
func (m *Manager) IsUsedByDesktopOnly(ctx context.Context, device string) bool {
	if !m.hasDesktop(device) {
		return false
	}

	ctx, cancel := context.WithTimeout(ctx, useTimeout)
	defer cancel()
	processes, err := m.cfg.GPU.Processes(ctx)
	if err != nil {
		return false
	}

	for _, p := range processes {
		process, exists := m.cfg.ProcessOf(p.PID)
		if p.UUID == device && (!exists || !m.isTolerated(p, process)) {
			return false
		}
	}
	return true
}
