// Package faults says what the errors and readings of the NVIDIA driver mean for a GPU, and what to do. The package needs no
// driver.
package faults

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"berth/gpu"
)

// Lost returns the fault of a GPU that the driver has lost. index is the GPU's index
// in nvidia-smi; -1: unknown.
func Lost(index int, cause string) gpu.Fault {
	return newFault(gpu.ReasonLost, gpu.Broken, index, "the driver has lost GPU INDEX ("+cause+"): "+adviceReset+", or reboot the host")
}

// Unresponsive returns the fault of a GPU for which the driver hangs, crashes or
// returns errors.
func Unresponsive(index int, cause string) gpu.Fault {
	return newFault(gpu.ReasonUnresponsive, gpu.Broken, index, "the driver doesn't answer for GPU INDEX ("+cause+"): "+adviceReset+", or reboot the host")
}

// ResetAdvice says how an operator resets a GPU.
func ResetAdvice(index int) string { return withIndex(adviceReset, index) }

func newFault(reason string, severity gpu.Severity, index int, message string) gpu.Fault {
	return gpu.Fault{Reason: reason, Severity: severity, Message: withIndex(message, index)}
}

// withIndex replaces INDEX in a text by the GPU's index in nvidia-smi. Without a known index, the
// text says "the GPU", and the commands get a placeholder that the operator must fill in.
func withIndex(text string, index int) string {
	if index < 0 {
		text = strings.ReplaceAll(text, "GPU INDEX", "the GPU")
		return strings.ReplaceAll(text, "INDEX", "<index in nvidia-smi>")
	}
	return strings.ReplaceAll(text, "INDEX", strconv.Itoa(index))
}

// Advice for operators. berth never resets a device itself: berthd keeps all devices
// open, which prevents a reset.
const (
	adviceReset      = "stop the runs of GPU INDEX and berthd, then reset the GPU (nvidia-smi -r -i INDEX)"
	adviceReboot     = "reboot the host; if the error returns, contact the vendor of the hardware"
	adviceResetLater = "reset GPU INDEX at a convenient time: stop its runs and berthd, then run nvidia-smi -r -i INDEX"
	adviceReplace    = adviceReset + "; if the error returns, replace the GPU"
	adviceCheckLinks = "check the NVLinks of GPU INDEX (nvidia-smi nvlink -s -e -i INDEX) and the GPUs connected to them, then reset GPU INDEX"
	adviceCheckPower = "check that the auxiliary power of GPU INDEX is connected"
)

// xidFault is the fault of a GPU after an Xid error.
type xidFault struct {
	severity gpu.Severity
	what, do string
}

// xidFaults has the Xid errors of hardware and driver after which a GPU needs an operator. The
// immediate action in NVIDIA's catalogue (docs.nvidia.com/deploy/xid-errors) is a reset, a reboot or a
// check of the hardware. After 63, 74 and 94 the runs on the GPU may go on.
//
// Xids 144 to 150 (NVLink 5) are left out: their severity depends on details that NVML's events don't have. All drivers
// for such GPUs recommend a recovery action after a fatal error, so that OfReading finds the fault.
var xidFaults = map[uint64]xidFault{
	46:  {gpu.Broken, "GPU INDEX has stopped processing", adviceReset},
	48:  {gpu.Broken, "a double-bit memory error", adviceReset},
	54:  {gpu.Broken, "the auxiliary power of GPU INDEX isn't connected", adviceCheckPower},
	62:  {gpu.Broken, "the micro-controller of GPU INDEX has halted", adviceReset},
	63:  {gpu.Worn, "a row of memory waits to be remapped", adviceResetLater},
	64:  {gpu.Broken, "a row of memory can't be remapped", adviceReplace},
	74:  {gpu.Worn, "an NVLink error", adviceCheckLinks},
	79:  {gpu.Broken, "GPU INDEX has fallen off the bus", adviceReboot},
	94:  {gpu.Worn, "a contained memory error, which ended one program", adviceResetLater},
	95:  {gpu.Broken, "an uncontained memory error", adviceReset},
	109: {gpu.Broken, "a context switch on GPU INDEX has timed out", adviceReset},
	110: {gpu.Broken, "a security fault", adviceReboot},
	119: {gpu.Broken, "the system processor (GSP) of GPU INDEX doesn't answer", adviceReset},
	120: {gpu.Broken, "the system processor (GSP) of GPU INDEX reported an error", adviceReset},
	136: {gpu.Broken, "the training of a link failed", adviceReset},
	140: {gpu.Broken, "an unrecovered memory error", adviceReplace},
	142: {gpu.Broken, "a video encoder (NVENC) of GPU INDEX has failed", adviceReplace},
	143: {gpu.Broken, "GPU INDEX couldn't be initialised", adviceReset},
	151: {gpu.HostDown, "the rotation of an encryption key has failed", "reboot the host"},
	155: {gpu.Broken, "an NVLink error that the driver has defined", adviceCheckLinks},
	156: {gpu.Broken, "a part of GPU INDEX was retired", adviceReset},
	158: {gpu.Broken, "a fatal timeout", adviceReset},
	159: {gpu.Broken, "an error between GPU INDEX and the processor (CHI)", adviceReset},
}

// programErrors has the Xid errors that a program on the GPU causes. The GPU stays healthy.
var programErrors = map[uint64]string{
	13: "your program caused an exception on the GPU, for example by an address beyond the end of an array",
	31: "your program read a bad address on the GPU",
	43: "your program was stopped by the GPU after an error",
	45: "your program was killed while it used the GPU, or had an error before",
	68: "your program sent bad data to the video decoder of the GPU",
	69: "your program sent a bad command to the GPU",
}

// rareProgramErrors has further Xid errors after which NVIDIA's catalogue recommends to restart the program.
var rareProgramErrors = []uint64{8, 11, 25, 32, 39, 40, 41, 60, 70, 71, 72, 75, 76, 77, 80, 82, 83, 84, 85, 86, 88, 89,
	96, 97, 98, 99, 100, 101, 102, 103, 104, 105, 126, 127, 128, 129, 130, 131, 132, 133, 134, 135, 139}

// newActionXid is the Xid with which a driver reports that the recommended recovery action of a GPU
// has changed.
const newActionXid = 154

// JudgeEvent sets Fault, ProgramError and HasNewAction of an event, based on its kind and Xid. index is the GPU's index
// in nvidia-smi.
func JudgeEvent(e *gpu.Event, index int) {
	if e.Kind == gpu.EventDoubleBitECC {
		e.Fault = newFault("ecc_double_bit", gpu.Broken, index, "a double-bit memory error: "+adviceReset)
	}
	if e.Kind != gpu.EventError {
		return
	}
	e.HasNewAction = e.Code == newActionXid
	reason, program := fmt.Sprintf("xid_%d", e.Code), programErrors[e.Code]
	if slices.Contains(rareProgramErrors, e.Code) {
		program = "your program caused an error on the GPU"
	}
	if program != "" {
		e.ProgramError = gpu.Fault{Reason: reason, Message: fmt.Sprintf("%s (Xid %d)", program, e.Code)}
	} else if x, ok := xidFaults[e.Code]; ok {
		e.Fault = newFault(reason, x.severity, index, fmt.Sprintf("%s (Xid %d): %s", x.what, e.Code, x.do))
	}
}

// recoveryAction is the meaning of one of NVML's recovery actions.
type recoveryAction struct {
	severity gpu.Severity
	do       string
}

// recoveryActions has the actions by number (NVML_GPU_RECOVERY_ACTION_…).
var recoveryActions = map[int]recoveryAction{
	1: {gpu.Broken, adviceReset},
	2: {gpu.Broken, "reboot the host"},
	3: {gpu.Worn, "stop the runs on the GPUs that are connected to GPU INDEX by NVLink"},
	4: {gpu.Broken, "stop the runs on the GPUs that are connected to GPU INDEX by NVLink; then " + adviceReset},
	5: {gpu.Broken, "recover the IMEX domain of GPU INDEX"},
	6: {gpu.Broken, "reset the PCIe bus of GPU INDEX"},
	7: {gpu.Broken, "reset the whole system"},
}

// OfReading returns the fault of a GPU that its values show. A failed row remap is
// always a fault; otherwise the driver's recovery action decides.
func OfReading(values map[gpu.Quantity]float64, index int) gpu.Fault {
	number, hasAction := values[gpu.RecoveryAction]
	switch {
	case values[gpu.RemapFailed] == 1:
		return newFault("row_remap_failed", gpu.Broken, index, "a row of memory can't be remapped: "+adviceReplace)
	case hasAction && number != 0:
		action, ok := recoveryActions[int(number)]
		if !ok {
			action = recoveryAction{gpu.Broken, "look up the action in NVIDIA's documentation"}
		}
		return newFault("recovery_action", action.severity, index, fmt.Sprintf("the driver recommends recovery action %d: %s", int(number), action.do))
	case !hasAction && values[gpu.RemapPending] == 1:
		return newFault("row_remap_pending", gpu.Worn, index, "a row of memory waits to be remapped: "+adviceResetLater)
	}
	return gpu.Fault{}
}
