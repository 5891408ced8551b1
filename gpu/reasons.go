package gpu

import "slices"

// A reason is the machine-readable cause of a Fault, which keeps runs off a device, or of a Notice, which only informs
// operators. This file groups the reasons by how berth treats them.

// Reasons of hardware faults that need no special treatment.
const (
	ReasonDoubleBitECC      = "ecc_double_bit"
	ReasonRemapPending      = "row_remap_pending"
	ReasonRetirementPending = "page_retirement_pending"
	ReasonInfoROMCorrupt    = "inforom_corrupt"
	ReasonSimulatedFault    = "simulated_fault"
)

// The driver numbers the errors of GPUs and of switches between GPUs. The reason of the resulting fault is a
// prefix and this number, such as xid_79.
const (
	ReasonPrefixGPUError    = "xid_"
	ReasonPrefixSwitchError = "sxid_"
)

// Reasons of faults of memory that can't be repaired.
const (
	ReasonRemapFailed        = "row_remap_failed"
	ReasonSRAMLimit          = "sram_limit"
	ReasonMemoryUnrepairable = "memory_unrepairable"
)

// defectReasons are the reasons of faults for which the vendor takes a card back at once, after its own diagnosis.
var defectReasons = []string{ReasonRemapFailed, ReasonSRAMLimit, ReasonMemoryUnrepairable, ReasonRetiredPagesLimit}

// IsDefect reports whether no reset and no reboot ends the fault for good, so that the card must be replaced.
func (f Fault) IsDefect() bool { return slices.Contains(defectReasons, f.Reason) }

// Reasons of faults for which StopsAllPrograms is true. These faults have no severity.
const (
	ReasonFabricDown        = "fabric_down"     // the switches between the GPUs aren't set up
	ReasonFabricStarting    = "fabric_starting" // like ReasonFabricDown, while the setup may still be in progress
	ReasonComputeProhibited = "compute_prohibited"
)

// StopsAllPrograms reports whether no new program can use the device, although the hardware works.
func (f Fault) StopsAllPrograms() bool {
	return f.Reason == ReasonFabricDown || f.Reason == ReasonFabricStarting || f.Reason == ReasonComputeProhibited
}

// ReasonECCModePending is the reason of the fault of a GPU whose new ECC mode waits for a reboot.
const ReasonECCModePending = "ecc_mode_pending"

// ReasonRecoveryAction is the reason of the fault of a device for which the driver recommends an action.
const ReasonRecoveryAction = "recovery_action"

// Reasons of faults and notices for which NeedsConfirmation is true.
const (
	ReasonHardwareSlowdown  = "hardware_slowdown"
	ReasonFabricUnhealthy   = "fabric_unhealthy"
	ReasonRetiredPagesLimit = "retired_pages_limit"
	ReasonMemoryWear        = "memory_wear"
	ReasonMemoryErrors      = "memory_errors"
	ReasonTooHot            = "too_hot"
	ReasonPCIeNarrow        = "pcie_narrow"
)

// NeedsConfirmation reports whether a problem counts only after several samples have shown it. Such a problem is normal
// for a moment, or follows from a number that may be wrong once.
func NeedsConfirmation(reason string) bool {
	return slices.Contains([]string{
		ReasonHardwareSlowdown, ReasonFabricUnhealthy, ReasonRetiredPagesLimit, ReasonMemoryWear, ReasonMemoryErrors, ReasonTooHot, ReasonPCIeNarrow,
	}, reason)
}

// Reasons of problems for which IsIntended is true.
const (
	ReasonUnusable   = "unusable"
	ReasonBlocked    = "blocked"
	ReasonUnaccepted = "unaccepted"
)

// ReasonMissing is the reason of the fault of a device that the driver doesn't list any more.
const ReasonMissing = "missing"

// ReasonHeldByOther is the reason of the fault of a device that a process outside of berth uses.
const ReasonHeldByOther = "held_by_other"

// IsIntended reports whether the problem of a device needs no warning. Either an operator has caused the problem, for
// example with MIG mode or the node's configuration, or there is a warning already: about a drain, about a container that
// uses the device but belongs to no run (ReasonBlocked), or about new hardware that a cluster admin must accept first.
// The reasons of IsRoutine are normal too.
func (f Fault) IsIntended() bool {
	return f.Reason == ReasonUnusable || f.Reason == ReasonBlocked || f.Reason == ReasonUnaccepted || IsRoutine(f.Reason) || f.Reason == ReasonDrained
}

// IsRoutine reports whether the reason of a fault stands for a normal wait, which causes no event and no warning.
func IsRoutine(reason string) bool {
	return reason == ReasonChecking || reason == ReasonLinksStarting || reason == ReasonFabricStarting
}

// Reasons of faults for which IsAbsence is true.
const (
	ReasonLost               = "lost"
	ReasonUnresponsive       = "unresponsive"
	ReasonDriverUnresponsive = "driver_unresponsive" // for all devices of the host
)

// IsAbsence reports whether the driver has no access to the device. Such a fault ends when
// the driver answers for the device again.
func (f Fault) IsAbsence() bool {
	return f.Reason == ReasonLost || f.Reason == ReasonUnresponsive || f.Reason == ReasonDriverUnresponsive
}
