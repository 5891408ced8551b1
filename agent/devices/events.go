package devices

import (
	"context"
	"sync"
	"time"

	"berth/agent/checkpoint"
	"berth/gpu"
	"berth/internal/retry"
)

// An event is an error that the driver reports once, such as a memory error. It can cause a fault of the device, a
// notice for operators, or a message to the user whose program has failed. Newer drivers recommend a recovery action
// some seconds after an event. Until then, the fault is undecided: no run starts on the device, but its runs go on.

// undecidedInterval is how long equal events are ignored after an event has caused an undecided fault. During a storm of
// events that need no action, the health of a device would otherwise change all the time.
const undecidedInterval = time.Minute

// eventState has the data about recent events that isn't stored in the checkpoint, the agent's file on disk.
type eventState struct {
	listed    chan struct{} // closed after the first inventory
	setListed func()
	// loadsAtStart has the devices that had a fault from an event when the agent started. The value is the driverLoadID of
	// that event: an id that changes when the host reboots or the driver is loaded again.
	loadsAtStart map[string]string
	undecidedAt  map[deviceReason]time.Duration // on the boot clock; used by watchEvents only

	mu            sync.Mutex
	programErrors map[deviceReason][]failedProgram // by the reason of Event.IfRepeated, oldest first
}

type deviceReason struct{ device, reason string }

func (s *eventState) init(file *checkpoint.File) {
	s.listed, s.loadsAtStart = make(chan struct{}), file.EventLoads()
	s.setListed = sync.OnceFunc(func() { close(s.listed) })
	s.undecidedAt = map[deviceReason]time.Duration{}
	s.programErrors = map[deviceReason][]failedProgram{}
}

// watchEvents updates the health of devices from the driver's events until ctx ends. watchEvents waits for the first
// list of devices. The driver also delivers old events, from before the call, and their faults must reach the MIG
// devices of a GPU too.
func (m *Manager) watchEvents(ctx context.Context) {
	select {
	case <-m.events.listed:
	case <-ctx.Done():
	}

	for failures := 1; ctx.Err() == nil; failures++ {
		err := m.cfg.GPU.Events(ctx, func(event gpu.Event) {
			failures = 0
			m.handleEvent(event)
		})
		if ctx.Err() != nil {
			return
		}
		m.warn("failed to read GPU driver events; will retry", err)
		retry.Sleep(ctx, retry.Backoff(failures), nil)
	}
}

func (m *Manager) handleEvent(event gpu.Event) {
	if event.Kind == gpu.EventLost || event.Kind == gpu.EventRecovered {
		m.host.CheckNow() // the next inventory has the fault
	}
	if event.ProgramError != (gpu.Fault{}) && !event.IsOld && !event.IsDuplicate {
		m.reportProgramError(event)
	}
	if event.IsHardwareError() && (!event.IsOld || !m.isRepairedSinceStart(event.UUID)) {
		m.storeEventFault(event)
		m.storeEventNotice(event.UUID, event.Notice)
		m.readRecoveryAction(event)
	}
}

// isRepairedSinceStart reports whether a device had the fault of an event when the agent started, and the fault has
// ended since. Events from before the start belong to the fault that has ended.
func (m *Manager) isRepairedSinceStart(device string) bool {
	return m.events.loadsAtStart[device] == m.driverLoadID() && m.host.Checkpoint.Health(device).DriverLoadID == ""
}

// mayHaveHadDesktop reports whether a desktop may have been using the GPU at the time of an event. Old events arrive
// before desktops are detected, so for them any workstation card counts.
func (m *Manager) mayHaveHadDesktop(event gpu.Event) bool {
	if m.hasDesktop(event.UUID) {
		return true
	}
	d := m.findDevice(event.UUID)
	return event.IsOld && d != nil && d.IsWorkstationCard()
}

// storeEventFault stores the fault of an event for the device and, if the device is a GPU, for the MIG devices of
// the GPU.
func (m *Manager) storeEventFault(event gpu.Event) {
	if event.Fault == (gpu.Fault{}) {
		return
	}
	if event.MayBeOfGraphics && m.tester.isAutomatic() && m.mayHaveHadDesktop(event) {
		m.updateHealth(event.UUID, (*checkpoint.DeviceHealth).RequestTest) // the test decides
		return
	}

	load := m.driverLoadID()
	now := m.host.Boottime()
	hasAction := m.hasRecoveryAction(event.UUID)
	if key := (deviceReason{event.UUID, event.Fault.Reason}); hasAction && !event.IsFinal {
		if at, ok := m.events.undecidedAt[key]; ok && now-at < undecidedInterval {
			return
		}
		m.events.undecidedAt[key] = now
	}

	for _, device := range m.withSlices(event.UUID) {
		fault := event.Fault.WithClearCommand(device)
		m.updateHealth(device, func(h *checkpoint.DeviceHealth) {
			if event.IsFinal { // the cause is outside of the device, so no recovery action ends the fault
				h.SetFinalEvent(fault, load)
			} else { // an old event arrives before the first sample, which may have a recovery action
				h.SetEvent(fault, load, now.Milliseconds(), hasAction || event.IsOld)
			}
		})
	}
}

// storeEventNotice stores a notice for the GPU of a device. The zero notice is ignored.
func (m *Manager) storeEventNotice(device string, notice gpu.Notice) {
	if notice == (gpu.Notice{}) {
		return
	}
	device, load := m.inventory.Load().GPUOf(device), m.driverLoadID()
	notice.Text = notice.Advise("To dismiss this notice: `berth admin device clear %s`", device)
	m.updateHealth(device, func(h *checkpoint.DeviceHealth) { h.AddEventNotice(notice, load) })
}
