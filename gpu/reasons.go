package gpu

import "slices"

// A reason is the machine-readable cause of a Fault or a Notice. A Fault keeps users' containers off a device, whereas
// a Notice only informs operators. This file groups the reasons by how berth treats them.

// Reasons for hardware faults that need no special treatment.
const (
	ReasonDoubleBitECC      = "ecc_double_bit"
	ReasonRemapPending      = "row_remap_pending"
	ReasonRetirementPending = "page_retirement_pending"
	ReasonInfoROMCorrupt    = "inforom_corrupt"
	ReasonSimulatedFault    = "simulated_fault"
)

// The driver identifies errors in GPUs, and in the switches between them, by number. The resulting fault's reason is
// one of these prefixes followed by the number, such as xid_79.
const (
	ReasonPrefixGPUError    = "xid_"
	ReasonPrefixSwitchError = "sxid_"
)

// Reasons for memory faults that can't be repaired.
const (
	ReasonRemapFailed        = "row_remap_failed"
	ReasonSRAMLimit          = "sram_limit"
	ReasonMemoryUnrepairable = "memory_unrepairable"
)

// defectReasons lists the faults for which the vendor replaces a card right away, once the vendor's diagnostics confirm
// the fault.
var defectReasons = []string{ReasonRemapFailed, ReasonSRAMLimit, ReasonMemoryUnrepairable, ReasonRetiredPagesLimit}

// IsDefect reports whether the card must be replaced, because no reset or reboot fixes the fault permanently.
func (f Fault) IsDefect() bool { return slices.Contains(defectReasons, f.Reason) }

// Reasons for which Fault.StopsAllPrograms is true. These faults have no severity.
const (
	ReasonFabricDown        = "fabric_down"     // the switches between the GPUs aren't set up
	ReasonFabricStarting    = "fabric_starting" // like ReasonFabricDown, while the setup may still be in progress
	ReasonComputeProhibited = "compute_prohibited"
)

// StopsAllPrograms reports whether no new program can use the device, although the hardware works.
func (f Fault) StopsAllPrograms() bool {
	return f.Reason == ReasonFabricDown || f.Reason == ReasonFabricStarting || f.Reason == ReasonComputeProhibited
}

// ReasonECCModePending is the fault reason for a GPU whose ECC mode change is waiting for a reboot.
const ReasonECCModePending = "ecc_mode_pending"

// ReasonRecoveryAction is the fault reason for a device on which the driver recommends a recovery action.
const ReasonRecoveryAction = "recovery_action"

// Fault and notice reasons for which NeedsConfirmation is true.
const (
	ReasonHardwareSlowdown  = "hardware_slowdown"
	ReasonFabricUnhealthy   = "fabric_unhealthy"
	ReasonRetiredPagesLimit = "retired_pages_limit"
	ReasonMemoryWear        = "memory_wear"
	ReasonMemoryErrors      = "memory_errors"
	ReasonTooHot            = "too_hot"
	ReasonPCIeNarrow        = "pcie_narrow"
)

// NeedsConfirmation reports whether a problem counts only once several samples have shown it. These problems are
// either normal for a moment, or derived from a reading that can occasionally be wrong.
func NeedsConfirmation(reason string) bool {
	switch reason {
	case ReasonHardwareSlowdown, ReasonFabricUnhealthy, ReasonRetiredPagesLimit, ReasonMemoryWear,
		ReasonMemoryErrors, ReasonTooHot, ReasonPCIeNarrow:
		return true
	}
	return false
}

// Some of the reasons for which Fault.IsExpected is true.
const (
	ReasonUnusable   = "unusable"   // see Info.Unusable
	ReasonBlocked    = "blocked"    // a quarantined (orphaned) container is using the device
	ReasonUnaccepted = "unaccepted" // the hardware is new or changed, and no cluster admin has accepted it yet
)

// ReasonMissing is the fault reason for a device that the driver no longer lists.
const ReasonMissing = "missing"

// ReasonHeldByOther is the fault reason for a device that a process outside of berth is using.
const ReasonHeldByOther = "held_by_other"

// IsExpected reports whether the fault is expected, and so needs no warning of its own.
func (f Fault) IsExpected() bool {
	switch f.Reason {
	case ReasonUnusable:
		// An operator caused it, for example with MIG mode or the node's configuration.
		return true
	case ReasonDrained, ReasonBlocked, ReasonUnaccepted:
		// Drains, orphaned containers and unaccepted hardware already have their own warnings.
		return true
	}
	return IsRoutine(f.Reason)
}

// IsRoutine reports whether a fault reason means only that the device is being checked or is still starting up.
// Such waits are normal, so they raise no event or warning.
func IsRoutine(reason string) bool {
	return reason == ReasonChecking || reason == ReasonLinksStarting || reason == ReasonFabricStarting
}

// Reasons for which Fault.IsUnreachable is true.
const (
	ReasonLost               = "lost"
	ReasonUnresponsive       = "unresponsive"
	ReasonDriverUnresponsive = "driver_unresponsive" // affects all of the host's devices
)

// IsUnreachable reports whether the fault means that the driver can't reach the device.
// Such a fault clears when the device responds again.
func (f Fault) IsUnreachable() bool {
	return f.Reason == ReasonLost || f.Reason == ReasonUnresponsive || f.Reason == ReasonDriverUnresponsive
}
