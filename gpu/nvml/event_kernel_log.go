package nvml

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"berth/gpu"
	"berth/gpu/nvml/faults"
	"berth/gpu/nvml/kernellog"
)

// Files of the kernel, relative to the root.
const (
	kernelLogPath = "dev/kmsg"
	bootIDPath    = "proc/sys/kernel/random/boot_id"
)

func logPosition(cfg *Config) kernellog.Position {
	bootID, _ := os.ReadFile(filepath.Join(cfg.Root, bootIDPath)) // every Linux has the file
	return kernellog.Position{Path: cfg.LogPositionFile, BootID: strings.TrimSpace(string(bootID))}
}

// logSource turns the errors that the driver writes to the kernel's log (Xid of GPUs, SXid of NVSwitches) into events.
type logSource struct {
	driver   *Driver
	log      *kernellog.Log // nil: not opened yet, or unreadable
	disabled bool
	warned   map[string]bool
	// hasReports reports that the position in the log must be stored.
	hasReports bool
}

// read returns the events of new reports. The log is opened when the driver has listed the GPUs, because the reports
// name GPUs by their PCI addresses.
func (s *logSource) read(host *hostDevices) (events []gpu.Event) {
	if s.disabled || !host.listed {
		return nil
	}

	batch, err := s.readBatch()
	if err != nil {
		s.disabled = true
		s.warnOnce("can't read the kernel log, so NVSwitch errors and GPU errors during berthd restarts will be missed. "+
			"For help: berth admin doctor", "error", err)
		s.warnIfNotStored(logPosition(&s.driver.cfg).SkipExisting()) // NVML reports the errors from now on
		return nil
	}

	if batch.HasGap {
		s.warnOnce("kernel log overflowed, so GPU errors may have been missed. Run dmesg to see what's filling it")
	}

	s.hasReports = batch.IsOld || len(batch.Reports) > 0
	now := time.Now()
	for _, report := range batch.Reports {
		found := host.eventsOf(report)
		if len(found) == 0 {
			s.warnOnce("kernel log reports an error for unknown GPU "+report.Address, "xid", report.Code)
		}
		for _, event := range found {
			event.At = now
			event.IsOld = batch.IsOld
			events = append(events, event)
		}
	}
	return events
}

func (s *logSource) readBatch() (_ kernellog.Batch, err error) {
	if cfg := &s.driver.cfg; s.log == nil {
		if s.log, err = kernellog.Open(filepath.Join(cfg.Root, kernelLogPath), logPosition(cfg)); err != nil {
			return kernellog.Batch{}, err
		}
	}
	return s.log.Read()
}

// commit stores that the events of the latest read are handled.
func (s *logSource) commit() {
	if s.hasReports {
		s.hasReports = false
		s.warnIfNotStored(s.log.Commit())
	}
}

func (s *logSource) close() {
	if s.log != nil {
		_ = s.log.Close() // nothing was written
	}
}

func (s *logSource) warnIfNotStored(err error) {
	if err != nil {
		s.warnOnce("failed to save kernel log position; old GPU errors may be reported again after a restart", "error", err)
	}
}

func (s *logSource) warnOnce(message string, args ...any) {
	if !s.warned[message] {
		s.warned[message] = true
		s.driver.cfg.Log.Warn(message, args...)
	}
}

// hostDevices is a copy of a Driver's data about the devices.
type hostDevices struct {
	gpu.Inventory
	listed       bool
	migInstances map[string]migInstance
	switchPorts  switchPorts
}

func (d *Driver) copyDevices() *hostDevices {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := &d.devices
	return &hostDevices{gpu.Inventory{Devices: slices.Clone(s.Known)}, s.listed, s.latest.MIGInstances, s.SwitchPorts}
}

// eventsOf returns an event for each device that a report concerns.
func (h *hostDevices) eventsOf(report kernellog.Report) (events []gpu.Event) {
	if report.Kind == kernellog.FatalSXid {
		return h.eventsOfSwitch(report)
	}

	i := slices.IndexFunc(h.Devices, func(d gpu.Info) bool { return d.Parent == "" && d.PCIBusID == report.Address })
	if i < 0 {
		return nil
	}

	info := &h.Devices[i]
	event := gpu.Event{
		UUID:        info.UUID,
		Kind:        gpu.EventError,
		Code:        report.Code,
		IsDuplicate: report.Kind == kernellog.OffTheBus,
	}

	faults.JudgeEvent(&event, info.Index)
	faults.JudgeDetails(&event, report.Details, info.Index, info.Capability)

	// A report may name a MIG GPU instance but no compute instance. It then concerns all MIG devices of that GPU
	// instance. If it is a fault, no MIG device matches, and the whole GPU gets the event.
	isOfGPUInstance := report.ComputeInstance == kernellog.None && event.Fault == gpu.Fault{}
	for _, d := range h.Devices {
		instance, ok := h.migInstances[d.UUID]
		if ok && d.Parent == info.UUID && instance.GPUInstance == report.GPUInstance && (isOfGPUInstance || instance.ComputeInstance == report.ComputeInstance) {
			event.UUID = d.UUID
			events = append(events, event)
		}
	}

	if len(events) == 0 {
		return []gpu.Event{event}
	}
	return events
}

// eventsOfSwitch returns the event of the GPU at the port of a fatal error. The error concerns all GPUs on switches if
// the error is fatal to the fabric, or if no GPU is known at the port, as on a link between two switches.
func (h *hostDevices) eventsOfSwitch(report kernellog.Report) (events []gpu.Event) {
	atPort := h.switchPorts[portName(report.Address, report.Port)]
	isOneGPU := h.GPUIndex(atPort) >= 0 && !faults.IsFatalToFabric(report.Code)
	arePortsKnown := slices.ContainsFunc(h.Devices, func(d gpu.Info) bool { return h.switchPorts.hasGPU(d.UUID) })
	for _, d := range h.Devices {
		if d.Parent != "" || isOneGPU && d.UUID != atPort || arePortsKnown && !h.switchPorts.hasGPU(d.UUID) {
			continue
		}

		events = append(events, gpu.Event{
			UUID:    d.UUID,
			Kind:    gpu.EventSwitchError,
			Code:    report.Code,
			IsFinal: true,
			Fault:   faults.OfSwitch(report.Code, report.Address, d.Index, isOneGPU),
		})
	}
	return events
}
