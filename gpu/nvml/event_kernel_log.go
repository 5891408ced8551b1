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

// Kernel files, relative to the root directory.
const (
	kernelLogPath = "dev/kmsg"
	bootIDPath    = "proc/sys/kernel/random/boot_id"
)

// logPosition returns the file that records how much of the kernel log has been handled during this boot.
func logPosition(cfg *Config) kernellog.Position {
	bootID, _ := os.ReadFile(filepath.Join(cfg.Root, bootIDPath)) // this file always exists on Linux
	return kernellog.Position{Path: cfg.LogPositionFile, BootID: strings.TrimSpace(string(bootID))}
}

// logSource turns the errors that the driver writes to the kernel log into events. Each logged error is called a
// report, and has a numeric code: an Xid for a GPU, or an SXid for an NVSwitch, which connects GPUs to each other.
type logSource struct {
	driver   *Driver
	log      *kernellog.Log  // nil until the log has been opened successfully
	disabled bool            // set if the log can't be read, or if another logSource is reading it
	warned   map[string]bool // warnings that have already been logged
	// needsCommit is set if the latest read has left a log position for commit to save.
	needsCommit bool
}

// read returns the events for any new reports in the log. It doesn't open the log until the driver has listed the GPUs,
// because reports identify GPUs by PCI address.
func (s *logSource) read(host *hostDevices) (events []gpu.Event) {
	if s.disabled || !host.listed {
		return nil
	}

	batch, err := s.readBatch()
	if err != nil {
		s.disabled = true
		s.warnOnce("can't read the kernel log, so NVSwitch errors and GPU errors during berthd restarts will be missed. "+
			"For help: berth admin doctor", "error", err)
		// NVML reports the errors from now on, so don't replay them from the log after a restart.
		s.warnIfNotStored(logPosition(&s.driver.cfg).SkipExisting())
		return nil
	}

	if batch.HasGap {
		s.warnOnce("kernel log overflowed, so GPU errors may have been missed. Run dmesg to see what's filling it")
	}

	s.needsCommit = batch.IsOld || len(batch.Reports) > 0 // an old batch was written before the log was opened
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

// readBatch reads the next batch of reports, opening the log first if necessary.
func (s *logSource) readBatch() (_ kernellog.Batch, err error) {
	if s.log == nil {
		cfg := &s.driver.cfg
		s.log, err = kernellog.Open(filepath.Join(cfg.Root, kernelLogPath), logPosition(cfg))
		if err != nil {
			return kernellog.Batch{}, err
		}
	}
	return s.log.Read()
}

// commit saves the log position, once the events from the latest read have been handled.
func (s *logSource) commit() {
	if s.needsCommit {
		s.needsCommit = false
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
		s.warnOnce("failed to save kernel log position; old GPU errors may be reported again after a restart",
			"error", err)
	}
}

func (s *logSource) warnOnce(message string, args ...any) {
	if !s.warned[message] {
		s.warned[message] = true
		s.driver.cfg.Log.Warn(message, args...)
	}
}

// hostDevices is a snapshot of what a Driver knows about the devices.
type hostDevices struct {
	gpu.Inventory
	listed       bool // whether the driver has listed the devices yet
	migInstances map[string]migInstance
	switchPorts  switchPorts
}

func (d *Driver) copyDevices() *hostDevices {
	d.mu.Lock()
	defer d.mu.Unlock()

	return &hostDevices{
		Inventory:    gpu.Inventory{Devices: slices.Clone(d.devices.Known)},
		listed:       d.devices.listed,
		migInstances: d.devices.latest.MIGInstances,
		switchPorts:  d.devices.SwitchPorts,
	}
}

// eventsOf returns an event for each device that a report affects.
func (h *hostDevices) eventsOf(report kernellog.Report) (events []gpu.Event) {
	if report.Kind == kernellog.FatalSXid {
		return h.eventsOfSwitch(report)
	}

	i := slices.IndexFunc(h.Devices, func(d gpu.Info) bool { return !isMIGDevice(&d) && d.PCIBusID == report.Address })
	if i < 0 {
		return nil
	}

	info := &h.Devices[i]
	event := gpu.Event{
		UUID:        info.UUID,
		Kind:        gpu.EventError,
		Code:        report.Code,
		IsDuplicate: report.Kind == kernellog.OffTheBus, // the driver may also log the same loss as Xid 79
	}
	faults.JudgeEvent(&event, info.Index)
	faults.JudgeDetails(&event, report.Details, info.Index, info.Capability)

	partitions := h.migDevicesHitBy(report, info.UUID, event.Fault != gpu.Fault{})
	if len(partitions) == 0 {
		return []gpu.Event{event} // the event is for the whole GPU
	}
	for _, uuid := range partitions {
		event.UUID = uuid
		events = append(events, event)
	}
	return events
}

// migDevicesHitBy returns the UUIDs of the MIG devices on a GPU that a report is confined to. It returns none if the
// report concerns the whole GPU.
//
// MIG partitions a GPU into GPU instances, and those into compute instances. Each compute instance is a MIG device.
// A report that names both levels affects that one device. A report that names only a GPU instance affects all of the
// devices in it, or the whole GPU if the error is a hardware fault (isFault).
func (h *hostDevices) migDevicesHitBy(report kernellog.Report, gpuUUID string, isFault bool) (uuids []string) {
	wholeGPUInstance := report.ComputeInstance == kernellog.None && !isFault
	for _, d := range h.Devices {
		instance, ok := h.migInstances[d.UUID]
		if !ok || d.Parent != gpuUUID || instance.GPUInstance != report.GPUInstance {
			continue
		}
		if wholeGPUInstance || instance.ComputeInstance == report.ComputeInstance {
			uuids = append(uuids, d.UUID)
		}
	}
	return uuids
}

// eventsOfSwitch returns the events for a fatal NVSwitch error. Usually the error affects only the GPU on the failed
// port. It affects every GPU that's connected to a switch if the error stops the whole NVLink network (the fabric), or
// if no GPU is known to be on that port, as with a link between two switches.
func (h *hostDevices) eventsOfSwitch(report kernellog.Report) (events []gpu.Event) {
	uuidAtPort := h.switchPorts[portName(report.Address, report.Port)]
	oneGPU := h.GPUIndex(uuidAtPort) >= 0 && !faults.IsFatalToFabric(report.Code)

	// If no GPU's port is known, assume that they're all connected to a switch.
	portsKnown := slices.ContainsFunc(h.Devices, func(d gpu.Info) bool { return h.switchPorts.hasGPU(d.UUID) })

	for _, d := range h.Devices {
		if isMIGDevice(&d) {
			continue
		}
		if oneGPU && d.UUID != uuidAtPort {
			continue
		}
		if portsKnown && !h.switchPorts.hasGPU(d.UUID) {
			continue // this GPU isn't connected to a switch
		}

		events = append(events, gpu.Event{
			UUID:    d.UUID,
			Kind:    gpu.EventSwitchError,
			Code:    report.Code,
			IsFinal: true,
			Fault:   faults.SwitchFault(report.Code, report.Address, d.Index, oneGPU),
		})
	}
	return events
}
