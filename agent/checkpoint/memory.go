package checkpoint

// Limits of the memory that is in use on an idle GPU, in MiB.
const (
	idleMemoryTolerance = 64   // for small differences between two measurements
	maxNewIdleMemory    = 2048 // limit for the first measurement after the driver was loaded; more is a leak
)

// IdleMemory is the memory of a device that is in use while no program uses the device. The zero value means that the
// device wasn't measured yet.
type IdleMemory struct {
	MiB          int64  `json:"mib,omitempty"`  // lowest measurement since the driver was loaded
	DriverLoadID string `json:"load,omitempty"` // identifies the boot and the driver load in which MiB was measured
	// LeftMiB is the latest measurement if too much memory was in use; otherwise 0.
	LeftMiB int64 `json:"left_mib,omitempty"`
}

// IsSameMemory reports whether two measurements differ by no more than is normal.
func IsSameMemory(aMiB, bMiB int64) bool {
	return max(aMiB, bMiB)-min(aMiB, bMiB) <= idleMemoryTolerance
}

// Measure records the memory in use on a device without programs. Measure returns false if usedMiB is more than is normal
// for the idle device. Only a value that an earlier measurement confirms (steady) lowers the normal amount: otherwise
// one value that is wrongly low would make all later values look like a leak.
func (m *IdleMemory) Measure(usedMiB int64, driverLoadID string, steady bool) bool {
	highest := m.MiB + idleMemoryTolerance
	if m.DriverLoadID != driverLoadID {
		highest = max(highest, maxNewIdleMemory)
	}

	if usedMiB > highest {
		m.LeftMiB = usedMiB
		return false
	}

	m.LeftMiB = 0
	if m.DriverLoadID != driverLoadID || steady && usedMiB < m.MiB {
		m.MiB = usedMiB
		m.DriverLoadID = driverLoadID
	}
	return true
}

// accept makes the memory that is in use now normal for the idle device.
func (m *IdleMemory) accept() {
	if m.LeftMiB > 0 {
		m.MiB = m.LeftMiB
		m.LeftMiB = 0
	}
}
