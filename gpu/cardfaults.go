package gpu

import (
	"slices"
	"strings"
)

// A card is one physical GPU. The cluster keeps a history of its faults, and advises to replace the card after several
// faults or one defect. This file decides which faults are in the history, and which of them count for that advice.

// Reasons of faults that count against a card.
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

var (
	// cardReasons are the reasons that count against a card, besides defectReasons and the errors of a GPU.
	cardReasons = []string{ReasonLost, ReasonUnresponsive, ReasonMissing, ReasonHealthCheckFailed, ReasonDoubleBitECC,
		ReasonRemapPending, ReasonRetirementPending, ReasonInfoROMCorrupt, ReasonSimulatedFault}
	// linkErrors are the errors of links between GPUs. The bridge, the switch or the other GPU may be the cause.
	linkErrors = []string{"74", "136", "144", "145", "146", "147", "148", "149", "150", "155"}
	// hostReasons say nothing about a card. The cause is the whole driver, a setting, the fabric, the cooling, or the
	// power supply (error 54: a cable isn't connected).
	hostReasons = []string{ReasonDriverUnresponsive, ReasonECCModePending, ReasonFabricUnhealthy, ReasonHardwareSlowdown, ReasonLinksStarting,
		ReasonPrefixGPUError + "54"}
)

// IsInHistory reports whether the history of a card has the fault, because the card may be the cause.
func (f Fault) IsInHistory() bool {
	return f.Severity != "" && !slices.Contains(hostReasons, f.Reason) && !strings.HasPrefix(f.Reason, ReasonPrefixSwitchError)
}

// CountsAgainstCard reports whether the fault counts for the advice to replace a card. An unknown reason doesn't count.
func (f Fault) CountsAgainstCard() bool {
	if !f.IsInHistory() || f.Severity == SingleGPUOnly {
		return false
	}
	if number, isError := strings.CutPrefix(f.Reason, ReasonPrefixGPUError); isError {
		return !slices.Contains(linkErrors, number)
	}
	// A recovery action is a recommendation of the driver. If it names no repair, it concerns other GPUs or other hosts.
	return f.IsDefect() || slices.Contains(cardReasons, f.Reason) || f.Reason == ReasonRecoveryAction && f.Repair != ""
}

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
