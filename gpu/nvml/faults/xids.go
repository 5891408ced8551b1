package faults

import (
	"fmt"
	"slices"

	"berth/gpu"
	"berth/internal/message"
)

// An Xid is the NVIDIA driver's number for a kind of error. This file maps each Xid to its consequences:
//
//   - A fault takes the GPU out of service.
//   - A notice warns operators, but leaves the GPU in service.
//   - A program error tells a user why their process failed.
//
// In all of this file's messages, INDEX stands for the GPU's index.

// xidFault describes the fault that an Xid leaves a GPU with.
type xidFault struct {
	severity gpu.Severity
	cause    string
	remedy   advice
}

// xidFaults lists the hardware and driver errors after which a GPU needs an operator. For each, the immediate
// action in NVIDIA's Xid catalog (docs.nvidia.com/deploy/xid-errors) is a reset, a reboot or a hardware check.
// The catalog gives no action for 167 and above. Drivers that report those Xids recommend a recovery action
// themselves, and berth follows it.
var xidFaults = map[uint64]xidFault{
	46:  {gpu.Broken, "GPU INDEX stopped processing", adviceReset},
	48:  {gpu.Broken, "double-bit ECC error", adviceReset},
	54:  {gpu.Broken, "auxiliary power isn't connected to GPU INDEX", adviceCheckPower},
	62:  {gpu.Broken, "microcontroller halted on GPU INDEX", adviceReset},
	64:  {gpu.Broken, "memory row remapping failed", adviceReplace},
	74:  {gpu.Worn, "NVLink error", adviceCheckLinks},
	79:  {gpu.Broken, "GPU INDEX has fallen off the bus", adviceReboot},
	95:  {gpu.Broken, "uncontained memory error", adviceReset},
	109: {gpu.Broken, "context switch timed out on GPU INDEX", adviceReset},
	110: {gpu.Broken, "security fault", adviceResetOrReboot},
	119: {gpu.Broken, "GPU System Processor (GSP) timed out on GPU INDEX", adviceReset},
	120: {gpu.Broken, "GPU System Processor (GSP) error on GPU INDEX", adviceReset},
	136: {gpu.Broken, "link training failed", adviceReset},
	140: {gpu.Broken, "unrecovered ECC error", adviceReplace},
	142: {gpu.Broken, "video encoder (NVENC) failed on GPU INDEX", adviceReplace},
	143: {gpu.Broken, "GPU INDEX failed to initialize", adviceReset},
	151: {gpu.NodeDown, "encryption key rotation failed", adviceRebootHost},
	155: {gpu.Broken, "software-defined NVLink error", adviceCheckLinks},
	156: {gpu.Broken, "faulty hardware unit was disabled on GPU INDEX", adviceReset},
	158: {gpu.Broken, "fatal GPU timeout", adviceReset},
	159: {gpu.Broken, "CPU interconnect (CHI) error on GPU INDEX", adviceReset},
	167: {gpu.Broken, "fatal PCIe timeout on GPU INDEX", adviceReset},
	169: {gpu.Broken, "security processor (SEC2) halted on GPU INDEX", adviceReset},
	171: {gpu.Broken, "uncorrectable DRAM error", adviceReset},
	172: {gpu.Broken, "uncorrectable SRAM error", adviceReplace},
	173: {gpu.Broken, "CPU link (C2C) failed on GPU INDEX", adviceReboot},
	182: {gpu.Broken, "GPU INDEX failed to reset", adviceReboot},
}

// xidNotice describes the notice for an Xid that doesn't keep runs off the GPU.
type xidNotice struct{ cause, remedy string }

const (
	doDiagnostics = "Run NVIDIA's diagnostics when GPU INDEX is idle: dcgmi diag -r 3 -i INDEX"
	doFieldTest   = "Ask your vendor to run field diagnostics on GPU INDEX"
	doIfRepeated  = "Contact your hardware vendor if this happens again"
)

// xidNotices lists the hardware errors that need no immediate action. 171 and 172 are in xidFaults too, but they follow
// Xid 48, whose fault is the one that's recorded. They also have notices, so that operators learn which memory failed.
var xidNotices = map[uint64]xidNotice{
	63:  {"faulty memory was marked for remapping", "It will be remapped at the next reset or reboot"},
	92:  {"high rate of corrected memory errors", doFieldTest},
	93:  {"InfoROM reached its write limit", doIfRepeated},
	94:  {"a process was terminated by a contained memory error", doIfRepeated},
	121: {"corrected errors on the CPU link (C2C)", doIfRepeated},
	157: {"failed to retire a faulty hardware unit on GPU INDEX", doFieldTest},
	160: {"memory channel was marked for repair", "It will be repaired at the next reset or reboot"},
	161: {"failed to repair a faulty memory channel", doFieldTest},
	168: {"errors reduced the usable memory on GPU INDEX", doFieldTest},
	171: {"uncorrectable error in DRAM", "Resetting the GPU will remap the affected row"},
	172: {"uncorrectable error in SRAM, which can't be remapped", doIfRepeated},
	176: {"high rate of corrected PCIe errors", "Reseat GPU INDEX and its riser"},
}

// harmlessXids lists the errors that NVIDIA's catalog says to ignore, or whose number alone doesn't indicate a fault.
// 16 and 56 affect only display output.
var harmlessXids = []uint64{
	14, 16, 37, 38, 44, 56, 66, 67, 106, 107, 108, 137, 141, 144, 145, 146, 147, 148, 149, 150, 152, 153,
	newActionXid, 162, 163, 164, 165,
}

// programErrors lists the errors that terminate a program on the GPU, but leave the GPU healthy.
var programErrors = map[uint64]string{
	13:         "your process caused a GPU exception, such as an out-of-bounds access",
	31:         "your process accessed an invalid GPU memory address",
	43:         "the GPU stopped your process after an error",
	CleanupXid: "your process was killed while using the GPU, or the node's Fabric Manager stopped",
	68:         "your process sent invalid data to the GPU's video decoder",
	69:         "your process sent an invalid command to the GPU",
	94:         "a GPU memory error terminated your process; it's safe to restart",
}

// rareProgramErrors lists the other errors for which NVIDIA's catalog recommends restarting the program.
var rareProgramErrors = []uint64{
	8, 11, 25, 32, 39, 40, 41, 60, 70, 71, 72, 75, 76, 77, 80, 82, 83, 84, 85, 86, 88, 89,
	96, 97, 98, 99, 100, 101, 102, 103, 104, 105, 126, 127, 128, 129, 130, 131, 132, 133, 134, 135, 139,
}

const (
	// CleanupXid reports that the driver has terminated a program's work. When the same GPU reports another Xid too,
	// CleanupXid is only a side effect of that error.
	CleanupXid = 45
	// nvlinkXid reports an NVLink error on GPUs before Blackwell.
	nvlinkXid = 74
	// contextSwitchXid reports a context switch timeout, which graphics programs such as games and browsers can cause
	// on a healthy GPU.
	contextSwitchXid = 109
	// newActionXid reports that a GPU's recommended recovery action has changed.
	newActionXid = 154
)

// JudgeEvent fills in what an event means, based on its kind and Xid. index is the GPU's index in nvidia-smi.
func JudgeEvent(e *gpu.Event, index int) {
	if e.Kind == gpu.EventDoubleBitECC {
		e.Fault = newFault(gpu.ReasonDoubleBitECC, gpu.Broken, index, "double-bit ECC error", adviceReset)
	}
	if e.Kind != gpu.EventError {
		return
	}

	e.HasNewAction = e.Code == newActionXid
	e.IfRepeated = repetitionNotice(e.Code, index)

	programError := programErrors[e.Code]
	if slices.Contains(rareProgramErrors, e.Code) {
		programError = "your process caused a GPU error"
	}
	if programError != "" {
		e.ProgramError = gpu.Fault{Reason: xidReason(e.Code), Text: message.Plain(withXid(programError, e.Code))}
	}

	fault, isFault := xidFaults[e.Code]
	if isFault {
		e.Fault = fault.of(e.Code, index)
		e.MayBeGraphics = e.Code == contextSwitchXid
	}

	notice, isNotice := xidNotices[e.Code]
	if isNotice {
		e.Notice = notice.of(e.Code, index)
	}

	known := programError != "" || isFault || isNotice || slices.Contains(harmlessXids, e.Code)
	if !known {
		e.Notice = xidNotice{"unknown GPU error", "Look it up at docs.nvidia.com/deploy/xid-errors"}.of(e.Code, index)
	}
}

// repetitionNotice returns the notice to raise if several users' programs hit this Xid in a row on one GPU. It returns
// the zero Notice for most Xids.
func repetitionNotice(code uint64, index int) gpu.Notice {
	switch code {
	case 13, 31:
		return gpu.Notice{
			Reason: "xid_13_31_repeated",
			Text: newText(
				"consecutive runs by different users hit Xid 13 or 31, which may point to faulty hardware",
				doDiagnostics, index),
		}
	case CleanupXid:
		return gpu.Notice{
			Reason: "xid_45_repeated",
			Text: message.New("driver killed several users' processes in a row without reporting another error (Xid 45)").
				Advise("If the node has NVSwitches, check Fabric Manager: journalctl -u nvidia-fabricmanager"),
		}
	}
	return gpu.Notice{}
}

// of returns the fault for the given Xid on the GPU with the given index.
func (x xidFault) of(code uint64, index int) gpu.Fault {
	return newFault(xidReason(code), x.severity, index, withXid(x.cause, code), x.remedy)
}

// of returns the notice for the given Xid on the GPU with the given index.
func (x xidNotice) of(code uint64, index int) gpu.Notice {
	return gpu.Notice{Reason: xidReason(code), Text: newText(withXid(x.cause, code), x.remedy, index)}
}

func xidReason(code uint64) string { return gpu.ReasonPrefixGPUError + fmt.Sprint(code) }

func withXid(text string, code uint64) string { return fmt.Sprintf("%s (Xid %d)", text, code) }
