package devices

import (
	"time"

	"berth/gpu"
)

// A recovery action is what the driver recommends after a GPU error, such as a reset or nothing at all. Only newer
// drivers have them. The action is one of the values in a GPU's samples, so calling CheckNow makes the agent read it.

// recoveryActionDelay is how long the driver may take after an error to recommend a recovery action.
const recoveryActionDelay = 5 * time.Second

// readRecoveryAction reads the recommended recovery action right away, and again after recoveryActionDelay, because the
// driver may not have chosen one yet. Further events during the delay don't cause another read, unless they announce a
// new action.
func (m *Manager) readRecoveryAction(event gpu.Event) {
	alreadyPlanned := m.recoveryReadPlanned.Swap(true)
	if !alreadyPlanned || event.HasNewAction {
		m.host.CheckNow()
	}
	if !alreadyPlanned {
		time.AfterFunc(recoveryActionDelay, func() {
			m.recoveryReadPlanned.Store(false)
			m.host.CheckNow()
		})
	}
}

// hasRecoveryAction reports whether the latest sample from a device's GPU includes a recovery action. A recommendation
// to do nothing counts as one.
func (m *Manager) hasRecoveryAction(device string) bool {
	if inventory := m.inventory.Load(); inventory != nil {
		device = inventory.GPUOf(device)
	}
	values, _ := m.host.Samples.Latest(device)
	_, hasAction := values[gpu.RecoveryAction]
	return hasAction
}
