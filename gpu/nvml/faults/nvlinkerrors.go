package faults

import (
	"fmt"

	"berth/gpu"
)

// Details holds the facts about an Xid (a numbered error from NVIDIA's driver) that appear only in the kernel log.
type Details struct {
	// IsFatal reports that the driver marked an NVLink 5 error as fatal.
	IsFatal bool
	// LinkRegisters holds the error registers from Xid 74 (an NVLink error), with the bits of all links ORed together.
	LinkRegisters [7]uint32
}

// NeedsDetails reports whether JudgeDetails can change the meaning of an Xid error.
func NeedsDetails(code uint64) bool { return code == nvlinkXid || isNVLink5Xid(code) }

func isNVLink5Xid(code uint64) bool { return code >= 144 && code <= 150 }

// hopperCapability is the CUDA compute capability of the H100, H200 and GH200.
const hopperCapability = "9.0"

// On Hopper GPUs, Xid 74 comes with seven error registers. These masks, one per register, group the bits by their
// meaning in NVIDIA's Xid catalog.
var (
	fabricResetBits = [7]uint32{3: bits(18)}
	// linkFaultBits covers parity and ECC errors, bad contacts, bad signals, and side effects of other errors.
	linkFaultBits = [7]uint32{
		0: bits(1, 4, 5, 8, 9, 12, 16, 17, 20, 21, 22, 24, 28),
		2: bits(0, 1, 2, 6, 13),
		3: bits(16, 17),
		4: bits(18, 19, 21, 22, 24, 25, 27, 28),
	}
	harmlessLinkBits = [7]uint32{0: bits(0, 23, 30), 4: bits(20, 23, 26, 29)}
)

func bits(positions ...int) (mask uint32) {
	for _, position := range positions {
		mask |= 1 << position
	}
	return mask
}

// JudgeDetails refines JudgeEvent's interpretation of an event, using details from the kernel log. index and capability
// are the GPU's index and CUDA compute capability.
func JudgeDetails(e *gpu.Event, details Details, index int, capability string) {
	if isNVLink5Xid(e.Code) && details.IsFatal {
		e.Fault = xidFault{gpu.Broken, "fatal NVLink error", adviceCheckLinks}.of(e.Code, index)
	}

	// The only other details that matter are the registers of Xid 74, and only on Hopper.
	if e.Code != nvlinkXid || capability != hopperCapability || details.LinkRegisters == [7]uint32{} {
		return
	}

	var fabricReset, linkFault, notHarmless uint32
	for i, register := range details.LinkRegisters {
		fabricReset |= register & fabricResetBits[i]
		linkFault |= register & linkFaultBits[i]
		notHarmless |= register &^ harmlessLinkBits[i]
	}

	switch {
	case fabricReset != 0:
		e.Fault = xidFault{gpu.Broken, "NVLink fabric needs a reset", adviceReboot}.of(e.Code, index)
	case linkFault != 0:
		// Keep the fault that JudgeEvent set.
	case notHarmless != 0:
		// Downgrade the fault to a notice, which leaves the GPU in service.
		e.Fault = gpu.Fault{}
		e.Notice = xidNotice{"non-fatal NVLink error", doIfRepeated}.of(e.Code, index)
	default:
		// Only harmless bits are set.
		e.Fault = gpu.Fault{}
	}
}

// IsFatalToFabric reports whether a fatal NVSwitch error stops all GPUs, even if it names a single port. NVIDIA's
// Fabric Manager guide lists these errors as always fatal.
func IsFatalToFabric(code uint64) bool {
	return code == 12020 || code == 22003 || code == 22011 || (code >= 23001 && code <= 23017)
}

// SwitchFault returns a GPU's fault after a fatal error in the NVSwitch at the given PCI address. ownPort means that the
// error affects only the port that this GPU is connected to.
func SwitchFault(code uint64, address string, index int, ownPort bool) gpu.Fault {
	reason := gpu.ReasonPrefixSwitchError + fmt.Sprint(code)
	if ownPort {
		cause := fmt.Sprintf("fatal error on the NVSwitch %s port for GPU INDEX (SXid %d)", address, code)
		return newFault(reason, gpu.Broken, index, cause, adviceResetOrReboot)
	}

	cause := fmt.Sprintf("fatal error on NVSwitch %s (SXid %d)", address, code)
	return newFault(reason, gpu.NodeDown, index, cause, adviceReboot)
}
