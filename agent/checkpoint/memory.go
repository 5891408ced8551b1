package checkpoint

// Limits on the memory usage of an idle GPU, in MiB.
const (
	// idleMemoryTolerance is how much two measurements may differ and still count as the same.
	idleMemoryTolerance = 64
	// maxNewIdleMemory limits the first measurement after the driver is loaded. Anything higher is a leak.
	maxNewIdleMemory = 2048
)

// IdleMemory tracks how much of a device's memory is in use when no process is using the device. The zero value means
// that it hasn't been measured yet.
type IdleMemory struct {
	// MiB is the normal amount: the lowest measurement since the driver was loaded.
	MiB int64 `json:"mib,omitempty"`
	// DriverLoadID identifies the boot and driver load during which MiB was measured.
	DriverLoadID string `json:"load,omitempty"`
	// LeftMiB is the latest measurement if it was high enough to count as a leak, and zero otherwise.
	LeftMiB int64 `json:"left_mib,omitempty"`
}

// IsSameMemory reports whether two measurements are equal, apart from normal variation.
func IsSameMemory(aMiB, bMiB int64) bool {
	return max(aMiB, bMiB)-min(aMiB, bMiB) <= idleMemoryTolerance
}

// Measure records an idle device's memory usage, and reports whether it's normal. Set steady if the previous
// measurement was the same. Only steady values lower the normal amount, since a single reading that's too low would
// make every later one look like a leak.
func (m *IdleMemory) Measure(usedMiB int64, driverLoadID string, steady bool) bool {
	driverReloaded := m.DriverLoadID != driverLoadID
	limitMiB := m.MiB + idleMemoryTolerance
	if driverReloaded {
		limitMiB = max(limitMiB, maxNewIdleMemory)
	}

	if usedMiB > limitMiB {
		m.LeftMiB = usedMiB
		return false
	}

	m.LeftMiB = 0
	if driverReloaded || (steady && usedMiB < m.MiB) {
		m.MiB = usedMiB
		m.DriverLoadID = driverLoadID
	}
	return true
}

// accept makes the leaked amount, if any, the new normal.
func (m *IdleMemory) accept() {
	if m.LeftMiB > 0 {
		m.MiB = m.LeftMiB
		m.LeftMiB = 0
	}
}
