package devices

import (
	"context"
	"sync"
	"time"

	"berth/agent/checkpoint"
	"berth/gpu"
	"berth/internal/retry"
)

// An event is an error that the driver reports only once, such as a memory error. It can result in a device fault, a
// notice for operators, or a message to the user whose program failed. Newer drivers recommend a recovery action a few
// seconds after an event. Until then the fault is undecided: current runs continue, but no new ones start.

// undecidedInterval is how long repeats of an event are ignored after it has caused an undecided fault. Otherwise a
// storm of harmless events would keep flipping the device's health.
const undecidedInterval = time.Minute

// eventState holds what the Manager remembers about recent events in memory. The rest is in the checkpoint.
type eventState struct {
	listed    chan struct{} // closed after the first inventory
	setListed func()        // closes listed

	// loadsAtStart holds the devices that had a fault from an event when the agent started. Each maps to the driver
	// load ID, which identifies the boot and driver load during which the event happened.
	loadsAtStart map[string]string
	// undecidedAt records when each kind of event last caused an undecided fault, on the boot clock. Only watchEvents
	// uses it.
	undecidedAt map[deviceReason]time.Duration

	mu sync.Mutex
	// programErrors lists recent errors in user code, oldest first. It's keyed by device and Event.IfRepeated.Reason.
	programErrors map[deviceReason][]failedProgram
}

type deviceReason struct{ device, reason string }

func (s *eventState) init(file *checkpoint.File) {
	s.listed = make(chan struct{})
	s.setListed = sync.OnceFunc(func() { close(s.listed) })
	s.loadsAtStart = file.EventLoads()
	s.undecidedAt = map[deviceReason]time.Duration{}
	s.programErrors = map[deviceReason][]failedProgram{}
}

// watchEvents updates device health from the driver's events until ctx is done.
func (m *Manager) watchEvents(ctx context.Context) {
	// Wait for the first inventory. The driver replays old events right away, and a fault on a GPU has to be applied to
	// its MIG devices too.
	select {
	case <-m.events.listed:
	case <-ctx.Done():
	}

	// Events blocks until it fails. Each event that it delivers resets the backoff.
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

// handleEvent acts on one event. An event is old (IsOld) if the driver is replaying it rather than reporting it live.
func (m *Manager) handleEvent(event gpu.Event) {
	if event.Kind == gpu.EventLost || event.Kind == gpu.EventRecovered {
		m.host.CheckNow() // the next inventory will show the change
	}
	if event.ProgramError != (gpu.Fault{}) && !event.IsOld && !event.IsDuplicate {
		m.reportProgramError(event)
	}
	if !event.IsHardwareError() {
		return
	}
	if event.IsOld && m.isRepairedSinceStart(event.UUID) {
		return
	}

	m.storeEventFault(event)
	m.storeEventNotice(event.UUID, event.Notice)
	m.readRecoveryAction(event)
}

// isRepairedSinceStart reports whether a device had a fault from an event when the agent started, and that fault has
// since cleared. Replayed events belong to the cleared fault, so they must not bring it back.
func (m *Manager) isRepairedSinceStart(device string) bool {
	hadFaultAtStart := m.events.loadsAtStart[device] == m.driverLoadID()
	if !hadFaultAtStart {
		return false
	}

	// The checkpoint drops a device's DriverLoadID once everything that came from events has cleared.
	return m.host.Checkpoint.Health(device).DriverLoadID == ""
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

// storeEventFault stores an event's fault on the device and on any of its MIG devices.
func (m *Manager) storeEventFault(event gpu.Event) {
	if event.Fault == (gpu.Fault{}) {
		return
	}

	// A desktop may have caused the event, so let a test decide whether the GPU is faulty.
	if event.MayBeGraphics && m.tester.isAutomatic() && m.mayHaveHadDesktop(event) {
		m.updateHealth(event.UUID, (*checkpoint.DeviceHealth).RequestTest)
		return
	}

	load := m.driverLoadID()
	now := m.host.Boottime()
	// The fault starts out undecided if the driver will recommend a recovery action for it. A final event gets no
	// recommendation that matters, because its cause is outside the device.
	recommendsActions := m.hasRecoveryAction(event.UUID)
	if recommendsActions && !event.IsFinal {
		key := deviceReason{event.UUID, event.Fault.Reason}
		if at, ok := m.events.undecidedAt[key]; ok && now-at < undecidedInterval {
			return // a repeat of a recent event
		}
		m.events.undecidedAt[key] = now
	}

	// Old events arrive before the first sample shows whether the driver recommends actions, so assume that it does.
	undecided := recommendsActions || event.IsOld
	for _, device := range m.withMIGDevices(event.UUID) {
		fault := event.Fault.WithClearCommand(device)
		m.updateHealth(device, func(h *checkpoint.DeviceHealth) {
			if event.IsFinal {
				h.SetFinalEvent(fault, load)
			} else {
				h.SetEvent(fault, load, now.Milliseconds(), undecided)
			}
		})
	}
}

// storeEventNotice stores a notice on a GPU, or on the parent GPU of a MIG device. It ignores the zero Notice.
func (m *Manager) storeEventNotice(device string, notice gpu.Notice) {
	if notice == (gpu.Notice{}) {
		return
	}

	device = m.inventory.Load().GPUOf(device)
	load := m.driverLoadID()
	notice.Text = notice.Advise("To dismiss this notice: `berth admin device clear %s`", device)
	m.updateHealth(device, func(h *checkpoint.DeviceHealth) { h.AddEventNotice(notice, load) })
}
