package devices

import (
	"time"

	"berth/gpu"
)

// A recovery action is the driver's recommendation after an error of a GPU, such as a reset, or none. Only newer drivers
// have it. The action is a value in the samples of a GPU, so CheckNow makes the agent read it.

// recoveryActionDelay is the time that the driver may need after an error to recommend a recovery action.
const recoveryActionDelay = 5 * time.Second

// readRecoveryAction reads the recommended recovery action at once, and again after recoveryActionDelay, because the
// driver may choose the action a moment after the event. Further events during this delay cause no additional read,
// unless an event reports a new action.
func (m *Manager) readRecoveryAction(event gpu.Event) {
	planned := m.recoveryReadPlanned.Swap(true)
	if !planned || event.HasNewAction {
		m.host.CheckNow()
	}
	if !planned {
		time.AfterFunc(recoveryActionDelay, func() {
			m.recoveryReadPlanned.Store(false)
			m.host.CheckNow()
		})
	}
}

// hasRecoveryAction reports whether the driver has recommended a recovery action for the GPU of a device in the
// latest measurements, or has said that no action is needed.
func (m *Manager) hasRecoveryAction(device string) bool {
	if inventory := m.inventory.Load(); inventory != nil {
		device = inventory.GPUOf(device)
	}
	values, _ := m.host.Samples.Latest(device)
	_, hasAction := values[gpu.RecoveryAction]
	return hasAction
}
